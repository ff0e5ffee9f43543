"""The live `health` judges all the packets that `--write` saves."""

from math import inf
from types import SimpleNamespace

import pytest

from raft_dissect.commands import health
from raft_dissect.dissection import Dissection
from raft_dissect.results.condition import conditions
from tests.support.paths import SITUATIONS


@pytest.mark.parametrize(("write", "state"), [(None, "healthy"), ("saved.pcapng", "degraded")])
def test_packets_that_are_still_buffered_count_if_they_are_saved(monkeypatch, write, state):
    """The rest of the file stands for the buffer. A server stops in it, after the cluster was found healthy."""
    monkeypatch.setattr(health, "_DRAIN_SECONDS", inf)
    flags = dict.fromkeys(("local", "probe", "nagios"), False)
    options = SimpleNamespace(write=write, port=None, servers=3, seconds=None, wait=None, **flags)
    stop, capture = health._StopRule(0, inf, inf, ("healthy",)), SimpleNamespace(stop=lambda: None)
    report = health._watch(Dissection(SITUATIONS / "handover.pcap"), capture, stop, options, None)
    assert conditions(report)[0].state == state
