"""A host that fails to connect to a working cluster. Without a member list, it may be a member that is cut off."""

import pytest

from raft_dissect import analyze
from raft_dissect.results.condition import conditions
from tests.support.build.heartbeats import beat
from tests.support.build.packets import Address, Connection
from tests.support.build.scripts import VOTER, Script, change
from tests.support.build.tcp_fields import sent_at
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.build.transformations import by_time, numbered


def condition(script, seconds, *, is_encrypted=False):
    """Servers 2 and 3 follow server 1 for 30 s, which leaves a SYN from 10.0.0.9 unanswered at each of `seconds`."""
    packets = beat(script, 0, 30_000, 2, 3).packets()
    packets = sealed(packets, None, Sealing(TLS_1_3)) if is_encrypted else packets
    attempts = [Connection(Address("10.0.0.9", 40000 + second), Address("10.0.0.1", 9001)) for second in seconds]
    syns = sent_at(*((1000 * second, attempt.syn()) for second, attempt in zip(seconds, attempts, strict=True)))
    return conditions(analyze(numbered(by_time([*packets, *syns])), ports=[9001]))[0]


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_cluster_is_not_healthy_while_a_possible_member_keeps_failing_to_connect(is_encrypted):
    found = condition(Script(), range(15, 30), is_encrypted=is_encrypted)
    assert found.state == "unknown"
    assert "host 10.0.0.9, which may be a member, cannot connect" in found.reason


@pytest.mark.parametrize("seconds", [range(25, 28), range(10)], ids=["a port scan", "attempts that have stopped"])
def test_few_or_old_attempts_leave_it_healthy(seconds):
    assert condition(Script(), seconds).state == "healthy"


def test_a_host_that_the_configuration_lacks_leaves_it_healthy():
    script, voters = Script(), change(2, dict.fromkeys((1, 2, 3), VOTER))
    for follower in (2, 3):
        script.append(1, follower, 2, (0, 0), voters).result(follower, 1, 2, 1)
    assert condition(script, range(15, 30)).state == "healthy"


@pytest.mark.parametrize(("second", "state"), [(20, "unknown"), (2, "healthy")], ids=["recently", "long ago"])
def test_a_running_host_that_ignores_the_leaders_syns_may_be_a_voter(second, state):
    attempt = Connection(Address("10.0.0.1", 40000), Address("10.0.0.9", 9001))
    syns = sent_at((1000 * second, attempt.syn()), (1000 * second + 1000, attempt.syn()))
    clients = {
        at: Connection(Address("10.0.0.9", 30000 + at), Address("10.0.0.1", 9001)) for at in range(0, 30_000, 900)
    }
    openings = sent_at(*((at, packet) for at, client in clients.items() for packet in client.opening()))
    packets = by_time([*beat(Script(), 0, 30_000, 2, 3).packets(), *syns, *openings])
    assert conditions(analyze(numbered(packets), ports=[9001]))[0].state == state
