"""Several clusters in one capture: each is reported as if it were alone, even with equal ids, ports or hosts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import wire
from raft_dissect.api import analyze
from raft_dissect.cluster.facts import PathEvent
from raft_dissect.values import Packet, Place
from tests.support.build.elections import beat, elect
from tests.support.build.packets import MILLISECOND, START, Address, Connection
from tests.support.build.relocated import Captured, begun_at, moved
from tests.support.build.scenarios import load
from tests.support.build.scripts import VOTER, Script, change
from tests.support.build.transformations import by_time
from tests.support.captures import packets
from tests.support.drive.runs import InBlocks
from tests.support.effort import EVERY

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster import ClusterFacts


def summary(facts: ClusterFacts) -> Any:
    """Return the whole report, without frame and stream numbers."""
    return _timed(facts._replace(end=None))


def _timed(value: Any) -> Any:
    if isinstance(value, Place):
        return value.time_ns
    if isinstance(value, PathEvent):
        value = value._replace(stream=None)
    if isinstance(value, tuple):
        return tuple(_timed(part) for part in value)
    return value


def alone(capture: Sequence[Packet], end_ns: int) -> Any:
    """Return the report of one cluster, with its capture extended to the end of the other's."""
    quiet = capture[-1]._replace(data=b"\0" * 60, original_length=60, time_ns=end_ns)
    (facts,) = analyze(InBlocks([*capture, quiet])).clusters
    return summary(facts)


def assert_kept_apart(first: Captured, second: Captured) -> None:
    """Assert that two clusters in one capture are reported as if each were alone."""
    both = by_time([*first, *second])
    end = both[-1].time_ns
    assert [summary(facts) for facts in analyze(InBlocks(both)).clusters] == [alone(first, end), alone(second, end)]


@pytest.mark.parametrize("ports", [{}, {9001: 9101}], ids=["other hosts", "other ports"])
def test_two_clusters_with_the_same_ids_are_reported_as_if_each_were_alone(ports: dict[int, int]) -> None:
    """A snapshot, a transfer, a new member and the death of a leader in both."""
    first = load("healthy").packets
    second = moved(first, ("10.0.0.", "10.0.0." if ports else "10.8.8."), ports)
    assert_kept_apart(first, begun_at(second, first[0].time_ns + 1_000_003))


OTHERS = {
    "other hosts": ("s5-canon-0.18.1.pcap", ("10.77.77.", "10.88.88."), {}),
    "other ports": ("s5-canon-0.18.1.pcap", ("10.77.77.", "10.77.77."), {9001: 9101}),
    "restarts": ("s9-upgrade-canon0.9.25-to-0.18.1.pcap", ("10.77.77.", "10.77.77."), {9001: 9101}),
    "members": ("s6-canon-0.18.1.pcap", ("10.77.77.", "10.77.77."), {9001: 9101}),
    "names": ("s1-hostnames-cowsql-0.22.1.pcap", ("10.77.77.", "10.77.88."), {}),
}


@pytest.mark.parametrize("kind", OTHERS if EVERY else ["restarts", "names"])
def test_two_real_clusters_are_reported_as_if_each_were_alone(kind: str) -> None:
    file, hosts, ports = OTHERS[kind]
    first = packets("s2-cowsql-0.22.1.pcap")
    assert_kept_apart(first, begun_at(moved(packets(file), hosts, ports), first[0].time_ns + 1_000_003))


MIDWAY = "s1-mid-cowsql-0.22.1.mid.pcap"


@pytest.mark.parametrize("ports", [{}, {9001: 9101}], ids=["other hosts", "other ports"])
def test_clusters_are_kept_apart_although_no_handshake_was_captured(ports: dict[int, int]) -> None:
    first = packets(MIDWAY) if EVERY else packets(MIDWAY)[:1500]
    hosts = ("10.77.77.", "10.77.77." if ports else "10.88.88.")
    assert_kept_apart(first, begun_at(moved(first, hosts, ports), first[0].time_ns + 7_000_003))


def midway_on_one_host(term: int) -> Captured:
    """Three servers on ports 9001 to 9003 of one host, with heartbeats but without handshakes."""
    script = Script(handshakes=False, host="127.0.0.1")
    for step in range(20):
        beat(script.at(100 * step), 1, term)
    return script.packets()


@pytest.mark.parametrize("term", [2, 5])
def test_clusters_on_one_host_are_separated_by_matching_responses(term: int) -> None:
    """Without handshakes the senders are unknown. The second cluster may even have the same term and the same log."""
    first = midway_on_one_host(2)
    ports = {9001: 9101, 9002: 9102, 9003: 9103}
    second = begun_at(moved(midway_on_one_host(term), ("127.", "127."), ports), START + 37 * MILLISECOND)
    clusters = analyze(by_time([*first, *second])).clusters
    assert [{change.new for change in facts.term_changes} for facts in clusters] == [{2}, {term}]
    names = [{str(server.name) for server in facts.servers} for facts in clusters]
    for number, found in enumerate(names):
        listening = {name for name in found if "sender" not in name}
        assert listening == {f"127.0.0.1:{9001 + 100 * number + server}" for server in range(3)}


def test_two_halves_of_one_cluster_are_merged() -> None:
    """Servers 1 and 2 exchange messages, and so do 3 and 4, before the two pairs make contact."""
    script = Script().request_vote(1, 2, 2).request_vote(3, 4, 2).vote(2, 1, 2, 1).vote(4, 3, 2, 1).at(500)
    facts = elect(script, 1, 3, voters=(1, 2, 3, 4)).facts()
    assert [server.name for server in facts.servers] == [1, 2, 3, 4]
    assert [(e.term, e.candidate, e.outcome) for e in facts.elections] == [
        (2, 1, "split"),
        (2, 3, "split"),
        (3, 1, "won"),
    ]
    assert [(c.server, c.old, c.new) for c in facts.term_changes if c.server == 4] == [(4, None, 2), (4, 2, 3)]
    sent = {(traffic.sender, traffic.receiver): traffic.messages for traffic in facts.traffic}
    assert sent[1, 2] == {"RequestVote": 2, "AppendEntries": 1}
    assert sent[4, 3] == {"RequestVoteResult": 1}


def test_a_configuration_merges_its_members_into_one_cluster() -> None:
    """Two pairs never make contact in the capture, but one has a configuration with all four servers."""
    everybody = dict.fromkeys((1, 2, 3, 4), VOTER)
    script = Script().append(3, 4, 2, (1, 1)).result(4, 3, 2, 1)
    script.append(1, 2, 2, (1, 1), change(2, everybody)).result(2, 1, 2, 2)
    assert [server.name for server in script.facts().servers] == [1, 2, 3, 4]


def test_unconnected_pairs_are_two_clusters() -> None:
    script = Script().append(3, 4, 2, (1, 1)).result(4, 3, 2, 1).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    clusters = analyze(script.packets()).clusters
    assert [[server.name for server in facts.servers] for facts in clusters] == [[3, 4], [1, 2]]


def test_server_keeps_its_identity_and_cluster_when_it_returns_at_another_address() -> None:
    script = elect(Script(), 1, 2).at(400).kill(3)
    moved_to = Connection(Address("10.0.0.33", 41234), Address("10.0.0.1", 9001))
    data = wire.encode_handshake("raft", 3, "10.0.0.33:9001") + wire.encode_message(
        wire.table.APPEND_ENTRIES_RESULT, {"term": 2, "last_log_index": 1}, layout="w-0.22.1"
    )
    opened = [Packet(p, START + 900 * MILLISECOND, 1, len(p), 0) for p in (*moved_to.opening(), moved_to.data(0, data))]
    (facts,) = analyze(by_time([*script.packets(), *opened])).clusters
    assert [server.name for server in facts.servers] == [1, 2, 3]
    assert facts.servers[2].addresses == ("10.0.0.3:9001", "10.0.0.33:9001")


@pytest.mark.parametrize(
    ("sends_again", "peer", "clones"),
    [(False, "10.0.0.1", []), (True, "10.0.0.1", [("10.0.0.3", "10.0.0.33")]), (True, "10.0.0.2", [])],
)
def test_a_server_is_on_two_hosts_only_if_its_old_connection_to_the_same_peer_carries_new_data(
    sends_again: bool, peer: str, clones: list[tuple[str, str]]
) -> None:
    """The connection from the old host stays open for seconds, as after a change of address.

    A host with two interfaces can reach each peer from a different address.
    """
    script = elect(Script(), 1, 2).at(4000)
    script = (script.result(3, 1, 2, 1) if sends_again else script).at(5000).kill(3)
    second = Connection(Address("10.0.0.33", 41234), Address(peer, 9001))
    frames = *second.opening(), second.data(0, wire.encode_handshake("raft", 3, "10.0.0.3:9001"))
    opened = [Packet(frame, START + 900 * MILLISECOND, 1, len(frame), 0) for frame in frames]
    (facts,) = analyze(by_time([*script.packets(), *opened])).clusters
    assert [found.hosts for found in facts.two_hosts] == clones


def test_server_whose_name_is_in_utf8_is_one_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.support.build.scripts.address", lambda server: f"b\u00fcro-{server}:9001")
    everybody = change(2, dict.fromkeys((1, 2, 3), VOTER))
    servers = elect(Script(), 1, 2).append(1, 2, 2, (1, 1), everybody).result(2, 1, 2, 2).facts().servers
    assert [(server.name, *server.addresses) for server in servers] == [
        (number, f"b\u00fcro-{number}:9001") for number in (1, 2, 3)
    ]


def test_long_running_clusters_are_no_longer_merged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Their early events can no longer be replayed, and a merge would leave gaps in one of them."""
    monkeypatch.setattr("raft_dissect.cluster.clusters._MAX_EVENTS", 100)
    script = Script()
    for step in range(75):
        script.at(10 * step).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1).append(3, 4, 5, (1, 1)).result(4, 3, 5, 1)
    clusters = analyze(script.append(1, 3, 2, (1, 1)).packets()).clusters
    assert [[server.name for server in facts.servers] for facts in clusters] == [[1, 2, "10.0.0.3"], [3, 4]]
    assert [facts.traffic[0].messages for facts in clusters] == [{"AppendEntries": 75}, {"AppendEntries": 75}]
