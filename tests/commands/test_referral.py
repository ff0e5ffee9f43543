"""`health` on a follower names the host of the leader."""

from types import SimpleNamespace

import pytest

from raft_dissect import analyze
from raft_dissect.commands.referral import leader_to_ask
from raft_dissect.results.condition import conditions
from tests.support.build.client_scripts import timed
from tests.support.build.packets import Address
from tests.support.build.workloads import heartbeats


@pytest.mark.parametrize("network", ["10.0.0.", "fd66::"])
def test_the_leader_is_named_by_its_whole_address(network: str) -> None:
    frames = heartbeats(9000, leader=Address(f"{network}11", 9001), followers=[Address(f"{network}12", 9001)])
    report = analyze(timed(*((ms, frame) for ms, frame in frames if ms > 100)))  # without the handshakes
    follower = SimpleNamespace(server=SimpleNamespace(sockets=()))
    assert leader_to_ask(report, conditions(report, (), 3), follower) == f"{network}11"
