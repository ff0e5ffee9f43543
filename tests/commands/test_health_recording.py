"""When the live `health` stops, and which packets it judges. A file stands for the capture."""

from itertools import chain, repeat
from math import inf
from types import SimpleNamespace

import pytest

from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.commands import watch
from raft_dissect.commands.watch_limits import Limits
from raft_dissect.dissection import Dissection
from raft_dissect.results.condition import conditions
from tests.support.build.hosts import LEADING, RUNNING, SECOND, THREE, host, inspected, write_inspected
from tests.support.build.packets import START
from tests.support.build.scripts import address
from tests.support.paths import SITUATIONS


def _options(write=None):
    flags = dict.fromkeys(("local", "probe", "nagios"), False)
    return SimpleNamespace(write=write, port=None, servers=3, seconds=None, wait=None, **flags)


@pytest.mark.parametrize(("write", "state"), [(None, "healthy"), ("saved.pcapng", "degraded")])
def test_packets_that_are_still_buffered_count_if_they_are_saved(monkeypatch, write, state):
    """The rest of the file stands for the buffer. A server stops in it, after the cluster was found healthy."""
    monkeypatch.setattr(watch, "DRAIN_SECONDS", inf)
    stop, capture = Limits(0, inf, inf, ("healthy",)), SimpleNamespace(stop=lambda: None)
    report = watch.Watch(Dissection(SITUATIONS / "handover.pcap"), stop, _options(write), None).run(capture)
    assert conditions(report)[0].state == state


def _with_brief_doubt(folder):
    """The server leaves a connection waiting until the inspection at 3.5 s."""
    items = [inspected(host(1, process=RUNNING._replace(listen_queue=1))), inspected(host(1), 3.5), *LEADING]
    path = folder / "check.pcapng"
    path.write_bytes(b"".join(pcapng_file(sorted(items, key=lambda item: getattr(item, "place", item).time_ns), 1)))
    return Dissection(path)


def test_a_watch_does_not_end_just_after_a_doubt_that_could_return(tmp_path, monkeypatch):
    """The clock shows 44 s of at most 45 until the doubt has vanished, and then the time is up."""
    clock = chain([0], repeat(44, 8), repeat(45))
    monkeypatch.setattr(watch, "time", SimpleNamespace(monotonic=lambda: next(clock)))
    report = watch.Watch(_with_brief_doubt(tmp_path), Limits(4, 12, 45, ("healthy",)), _options(), None).run(None)
    assert conditions(report)[0].has_doubts


def test_a_doubt_must_stay_away_for_seconds_before_the_cluster_counts_as_healthy(tmp_path):
    options = _options()
    options.wait = 60
    report = watch.Watch(_with_brief_doubt(tmp_path), Limits(0, inf, inf, ("healthy",)), options, None).run(None)
    assert conditions(report)[0].state == "healthy"
    assert 5.5 * SECOND < report.all_clusters[0].end.time_ns - START < 7 * SECOND


@pytest.mark.parametrize(("peers", "is_prolonged"), [((2, 3), True), ((2, 3, 4), False)])
def test_the_usual_time_limit_does_not_end_the_wait_for_an_unconnected_spare(tmp_path, peers, is_prolonged):
    facts = host(1, (*THREE, "spare"), process=RUNNING._replace(peers=tuple(map(address, peers))))
    dissection = Dissection(write_inspected(tmp_path, facts, LEADING))
    report = watch.Watch(dissection, Limits(0, 0, inf, ("healthy",)), _options(), None).run(None)
    assert (report.all_clusters[0].end.time_ns - START > 5 * SECOND) == is_prolonged


@pytest.mark.parametrize(("ticks", "has_doubts"), [(8, True), (14, False)])
def test_a_short_time_limit_does_not_turn_a_recent_doubt_into_healthy(tmp_path, monkeypatch, ticks, has_doubts):
    """The limits are those of `--nagios`. The time is up either just after the doubt has vanished, or seconds later."""
    clock = chain([0], repeat(11, ticks), repeat(12))
    monkeypatch.setattr(watch, "time", SimpleNamespace(monotonic=lambda: next(clock)))
    report = watch.Watch(_with_brief_doubt(tmp_path), Limits(4, 12, 12, ()), _options(), None).run(None)
    assert conditions(report)[0].has_doubts == has_doubts
