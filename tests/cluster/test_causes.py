"""The causes of elections and leaderless periods, and the detection of restarts and incompatible releases."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.api import analyze
from raft_dissect.report.times import Clock
from raft_dissect.values import Packet
from tests.support.build.elections import beat, elect, milliseconds, reasons, transfer
from tests.support.build.packets import ACK, FIN, MILLISECOND, RST, START, Address, Connection
from tests.support.build.scripts import STANDBY, VOTER, Script, address, change, command
from tests.support.build.transformations import by_time
from tests.support.drive.reports import report_record

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster import ClusterFacts


class Processes(Script):
    """A script in which servers exit as real processes do."""

    def stop(self, server: int) -> Script:
        """Exit a server: the kernel closes its outgoing connections with FIN, and resets the incoming ones."""
        for pair, (connection, offset) in list(self._connections.items()):
            if pair[0] == server:
                self._add(connection.fin(offset))
            elif pair[1] == server:
                self._add(connection.reply(0, b"", RST))
            else:
                continue
            del self._connections[pair]
        return self

    def close(self, sender: int, receiver: int, *, after_other: bool = False) -> Script:
        """Close one outgoing connection, either first or 100 ms after the peer did."""
        connection, offset = self._connections.pop((sender, receiver))
        if after_other:
            self._add(connection.reply(0, b"", FIN | ACK))
            self.wait(100)
        self._add(connection.fin(offset))
        return self


def led_at(facts: ClusterFacts, milliseconds: float) -> tuple[object, int] | None:
    """Return the leader and its term at a time after the start of the script."""
    leadership = facts.acting_leader(START + round(milliseconds * MILLISECOND))
    return None if leadership is None else (leadership.leader, leadership.term)


def led(last: float = 203) -> Script:
    """Server 1 is leader in term 2; its last messages to 2 and 3 are at `last` - 3 and `last` - 2 ms."""
    return beat(beat(elect(Processes(), 1, 2).at(100), 1, 2).at(last - 3), 1, 2)


def silences(facts: ClusterFacts) -> list[tuple[object, ...]]:
    return [(e.candidate, e.pre_vote, e.leader, e.silent_seconds) for e in facts.elections if e.term > 2]


def gaps(facts: ClusterFacts) -> list[tuple[object, ...]]:
    return [(gap.cause, gap.ended_by, gap.elections) for gap in facts.leaderless]


# Elections


def test_election_names_the_leader_and_how_long_it_had_been_silent_to_the_candidate() -> None:
    """The last AppendEntries to 3 is at 201 ms, and 3 asks at 1201."""
    assert silences(led().at(1201).request_vote(3, 2, 3).facts()) == [(3, False, 1, 1.0)]


def test_leader_can_be_silent_towards_only_the_candidate() -> None:
    script = led()
    for step in range(10):
        script.at(300 + 100 * step).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    facts = script.at(1201).request_vote(3, 2, 3, pre=1).vote(2, 3, 3, 0, pre=1).append(1, 2, 2, (1, 1)).facts()
    assert silences(facts) == [(3, True, 1, 1.0)]
    assert gaps(facts) == [("start", "elected", 1)]


def test_repeated_rounds_name_the_same_previous_leader() -> None:
    script = (
        led()
        .at(1201)
        .request_vote(3, 2, 3, pre=1)
        .vote(2, 3, 3, 1, pre=1)
        .request_vote(3, 2, 3)
        .at(2201)
        .request_vote(3, 2, 4)
    )
    assert silences(script.facts()) == [(3, True, 1, 1.0), (3, False, 1, 1.002), (3, False, 1, 2.0)]


def test_election_names_no_previous_leader_if_the_candidate_had_none() -> None:
    facts = Script().request_vote(1, 2, 3).at(2000).request_vote(1, 2, 4).facts()
    assert silences(facts) == [(1, False, None, None), (1, False, None, None)]


def test_election_names_no_previous_leader_if_that_leader_is_the_candidate() -> None:
    assert silences(led().at(2000).request_vote(1, 2, 3).facts()) == [(1, False, None, None)]


# Leaderless periods


LEADERLESS: dict[str, tuple[Callable[[Script], Script], tuple[str, str, int]]] = {
    "heartbeats_absent": (lambda s: elect(s.at(1500), 2, 3, voters=(2, 3)), ("heartbeats_absent", "elected", 1)),
    "connection_lost": (lambda s: elect(s.kill(1).at(1500), 2, 3, voters=(2, 3)), ("connection_lost", "elected", 1)),
    "step_down": (
        lambda s: (
            s.at(300)
            .request_vote(1, 2, 3, pre=1)
            .vote(2, 1, 3, 0, pre=1)
            .at(1500)
            .request_vote(2, 3, 3)
            .append(2, 3, 3, (1, 1))
        ),
        ("step_down", "elected", 1),
    ),
    "transfer": (
        lambda s: (
            s.send(1, 2, "TimeoutNow", {"term": 2, "last_log_index": 1, "last_log_term": 1})
            .request_vote(2, 3, 3, disrupt=1)
            .vote(3, 2, 3, 1)
            .append(2, 3, 3, (1, 1))
        ),
        ("transfer", "elected", 1),
    ),
    "unknown": (lambda s: s.at(3000).append(2, 3, 3, (1, 1)), ("unknown", "elected", 0)),
    "returned": (
        lambda s: beat(s.at(1201).request_vote(3, 2, 3, pre=1).vote(2, 3, 3, 0, pre=1).at(1900), 1, 2),
        ("heartbeats_absent", "returned", 0),
    ),
    "nobody asked": (
        lambda s: s.kill(1).at(3000).vote(2, 3, 2, 0),
        ("connection_lost", "capture_end", 0),
    ),
    "storm": (
        lambda s: (
            s.kill(1)
            .at(1300)
            .request_vote(2, 3, 3)
            .request_vote(3, 2, 3)
            .at(2300)
            .request_vote(2, 3, 4)
            .request_vote(3, 2, 4)
            .at(3300)
            .request_vote(2, 3, 5)
        ),
        ("connection_lost", "capture_end", 5),
    ),
}


@pytest.mark.parametrize("kind", LEADERLESS)
def test_leaderless_period_has_a_cause_and_an_end(kind: str) -> None:
    happens, expected = LEADERLESS[kind]
    facts = happens(led()).facts()
    assert gaps(facts)[1:] == [expected]


def test_leader_that_returns_after_an_election_timeout_did_not_lead_in_between() -> None:
    script = led().at(1201).request_vote(3, 2, 3, pre=1).vote(2, 3, 3, 0, pre=1)
    facts = beat(script.at(1900), 1, 2).facts()
    gap = facts.leaderless[1]
    assert (milliseconds(gap.first), milliseconds(gap.last)) == (201, 1900)
    assert [led_at(facts, ms) for ms in (150, 1000, 1900)] == [
        (1, 2),
        None,
        (1, 2),
    ]


def test_capture_shows_the_cluster_start_only_if_it_has_the_handshakes() -> None:
    assert gaps(elect(Script(), 1, 2).facts())[0] == ("start", "elected", 1)
    assert gaps(elect(Script(handshakes=False), 1, 2).facts())[0] == ("unknown", "elected", 1)


def test_split_votes_and_storms_are_derived_from_the_elections_of_a_leaderless_period() -> None:
    """Terms 3 and 4 are split between 2 and 3 of four servers, and 2 wins term 5."""
    script = elect(Script(), 1, 2, voters=(1, 2, 3, 4)).kill(1)
    for term in (3, 4):
        script.at(1000 * term).request_vote(2, 4, term).request_vote(3, 2, term).request_vote(2, 3, term)
        script.vote(4, 2, term, 1).vote(2, 3, term, 0).vote(3, 2, term, 0)
    facts = elect(script.at(5000), 2, 5, voters=(2, 3, 4)).facts()
    gap = facts.leaderless[-1]
    rounds = [e for e in facts.elections if not e.pre_vote and gap.first <= e.place <= gap.last]
    assert gap.elections == len(rounds) == 5
    assert {e.term for e in rounds if e.outcome == "split"} == {3, 4}


# The leader at a given time


def test_leader_at_a_given_time_is_the_one_that_was_sending() -> None:
    facts = elect(led().kill(1).at(1500), 2, 3, voters=(2, 3)).facts()
    assert [led_at(facts, ms) for ms in (0, 50, 150, 1000, 1502, 9000)] == [
        None,
        (1, 2),
        (1, 2),
        None,
        (2, 3),
        (2, 3),
    ]


def test_the_later_term_wins_when_two_leaders_are_sending() -> None:
    script = led().at(1000).request_vote(2, 3, 3).vote(3, 2, 3, 1).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    for step in range(5):
        script.at(1100 + 100 * step).append(2, 3, 3, (1, 1)).append(1, 3, 2, (1, 1))
    assert led_at(script.facts(), 1350) == (2, 3)


# Refusals explained by the voter's state


def demoted(voter: int) -> Script:
    """Server 1 leads term 2 and demotes a voter to stand-by, which that server persists."""
    roles = {1: VOTER, 2: VOTER, 3: VOTER, voter: STANDBY}
    return led().append(1, voter, 2, (1, 1), change(2, roles)).result(voter, 1, 2, 2)


def test_server_that_persisted_its_demotion_refuses_as_a_non_voter() -> None:
    script = demoted(2).at(400).request_vote(2, 3, 3).at(900).request_vote(3, 2, 4, (2, 9)).vote(2, 3, 4, 0)
    assert reasons(script.facts()) == [("request_vote", 2, 3, "not_a_voter")]


def test_server_uses_its_previous_configuration_until_it_persists_the_new_one() -> None:
    script = led().append(1, 2, 2, (1, 1), change(2, {1: VOTER, 2: STANDBY, 3: VOTER}))
    script.at(400).request_vote(2, 3, 3).at(900).request_vote(3, 2, 4, (2, 9)).vote(2, 3, 4, 0)
    assert reasons(script.facts()) == [("request_vote", 2, 3, "unknown")]


def test_promoted_server_no_longer_refuses_as_a_non_voter() -> None:
    script = demoted(2).append(1, 2, 2, (2, 2), change(2, {1: VOTER, 2: VOTER, 3: VOTER})).result(2, 1, 2, 3)
    script.at(400).request_vote(2, 3, 3).at(900).request_vote(3, 2, 4, (2, 9)).vote(2, 3, 4, 0)
    assert reasons(script.facts()) == [("request_vote", 2, 3, "unknown")]


def test_having_a_leader_takes_precedence_over_being_a_non_voter() -> None:
    script = demoted(2).at(400).request_vote(3, 2, 3, pre=1).vote(2, 3, 3, 0, pre=1)
    assert reasons(script.facts()) == [("pre_vote", 2, 3, "has_leader")]


INSTALL = {"term": 2, "last_term": 2, "last_index": 100, "conf_index": 1}
HANDOVER = {"term": 2, "last_log_index": 100, "last_log_term": 2}


def handed_over_during_a_snapshot() -> Script:
    """Server 1 sends 3 a snapshot, and meanwhile hands over to 2, which requests 3's vote."""
    script = led().send(1, 3, "InstallSnapshot", INSTALL, roles={1: VOTER, 2: VOTER, 3: VOTER}, data=bytes(64))
    return script.send(1, 2, "TimeoutNow", HANDOVER)


def test_server_that_installs_a_snapshot_is_busy() -> None:
    script = handed_over_during_a_snapshot().request_vote(2, 3, 3, (2, 100), disrupt=1).vote(3, 2, 3, 0)
    assert reasons(script.wait(50).result(3, 1, 2, 100).facts()) == [("request_vote", 3, 2, "busy")]


def test_server_that_has_installed_its_snapshot_is_not_busy() -> None:
    script = (
        handed_over_during_a_snapshot().result(3, 1, 2, 100).request_vote(2, 3, 3, (2, 100), disrupt=1).vote(3, 2, 3, 0)
    )
    assert reasons(script.facts()) == [("request_vote", 3, 2, "unknown")]


def test_refusal_after_a_lost_response_matches_the_later_request() -> None:
    """The connection that would have carried server 2's first response has ended."""
    script = processes()
    script.request_vote(1, 2, 3)
    script.close(2, 1)
    facts = script.at(1500).request_vote(1, 2, 4).vote(2, 1, 4, 0).facts()
    assert [(e.term, [r.voter for r in e.refused]) for e in facts.elections if e.candidate == 1][-2:] == [
        (3, []),
        (4, [2]),
    ]


# Servers


def restarts(facts: ClusterFacts) -> list[tuple[object, ...]]:
    return [(server.name, milliseconds(place)) for server in facts.servers for place in server.restarts]


def processes() -> Processes:
    script = Processes()
    elect(script, 1, 2)
    script.at(100).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    return script


def test_closing_all_connections_and_opening_a_new_one_is_a_restart() -> None:
    script = processes().stop(3).at(700)
    assert restarts(script.result(3, 1, 2, 1).result(3, 1, 2, 1).facts()) == [(3, 700)]


def test_restart_is_detected_when_the_server_reconnects_to_a_different_peer() -> None:
    assert restarts(processes().stop(3).at(700).request_vote(3, 2, 3).facts()) == [(3, 700)]


def test_restart_of_the_leader_is_no_restart_of_its_followers() -> None:
    script = (
        processes().stop(1).at(900).request_vote(2, 3, 3).vote(3, 2, 3, 1).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    )
    script.at(1500).append(2, 1, 3, (1, 1)).result(1, 2, 3, 1)
    assert restarts(script.facts()) == [(1, 1501)]


def test_connections_that_were_reset_prove_no_restart() -> None:
    script = processes().kill(3).at(2500)
    assert restarts(script.result(3, 1, 2, 1).facts()) == []


def test_closing_connections_after_the_peers_did_is_no_restart() -> None:
    """Its only peer, server 1, exited first."""
    script = processes()
    script.close(1, 3)
    script.close(3, 1, after_other=True)
    assert restarts(script.at(900).result(3, 1, 2, 1).facts()) == []


def test_reconnecting_to_a_moved_peer_is_no_restart() -> None:
    """Server 1 comes back at 10.0.0.11, so 2 closes its connection to the old address and opens one to the new."""
    script = processes()
    script.close(2, 1)
    there, back = Address("10.0.0.11", 41000), Address("10.0.0.2", 41001)
    opened = []
    for server, connection in (
        (1, Connection(there, Address("10.0.0.2", 9001))),
        (2, Connection(back, Address("10.0.0.11", 9001))),
    ):
        advertised = "10.0.0.11:9001" if server == 1 else address(2)
        opened += [*connection.opening(), connection.data(0, wire.encode_handshake("raft", server, advertised))]
    late = [Packet(data, START + 500 * MILLISECOND, 1, len(data), 0) for data in opened]
    (facts,) = analyze(by_time([*script.packets(), *late])).clusters
    assert facts.servers[0].addresses == (address(1), "10.0.0.11:9001")
    assert restarts(facts) == []


def test_server_with_an_open_incoming_connection_has_not_restarted() -> None:
    """It knows two addresses of a peer, closes its connection to one, and connects to the other."""
    script = processes()
    script.append(1, 3, 2, (1, 1))
    script.close(3, 1)
    assert restarts(script.at(700).result(3, 1, 2, 1).facts()) == []


def test_an_incoming_connection_from_before_the_capture_rules_out_a_restart_too() -> None:
    script = Processes(handshakes=False)
    for time in range(0, 5000, 500):  # a connection without a handshake is recognized only after several messages
        script.at(time).append(1, 3, 2, (1, 1)).with_handshakes().result(3, 1, 2, 1)
    script.close(3, 1)
    assert restarts(script.at(5000).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1).facts()) == []


def test_connection_requested_before_the_exit_is_no_restart() -> None:
    """It sent the SYN at 300 ms and exited at 400 ms. The handshake follows when the connection is accepted."""
    script = processes()
    script.at(400)
    script.stop(3)
    connection = Connection(Address("10.0.0.3", 41000), Address("10.0.0.2", 9001))
    opening = [*connection.opening(), connection.data(0, wire.encode_handshake("raft", 3, address(3)))]
    times = (300, 900, 900, 900)
    packets = [
        Packet(data, START + time * MILLISECOND, 1, len(data), 0) for data, time in zip(opening, times, strict=True)
    ]
    (facts,) = analyze(by_time([*script.packets(), *packets])).clusters
    assert restarts(facts) == []


def test_server_that_keeps_one_connection_has_not_restarted() -> None:
    script = processes()
    script.request_vote(3, 2, 3)
    script.close(3, 1)
    assert restarts(script.at(700).result(3, 1, 2, 1).facts()) == []


def test_server_that_closes_its_other_connection_later_has_not_restarted() -> None:
    script = processes()
    script.request_vote(3, 2, 3)
    script.close(3, 1)
    script.close(1, 3)
    script.at(700).result(3, 1, 2, 1).at(900)
    script.close(3, 2)
    assert restarts(script.at(1500).append(1, 2, 2, (1, 1)).facts()) == []


def test_exit_without_a_return_is_not_a_restart() -> None:
    assert restarts(processes().stop(3).at(900).append(1, 2, 2, (1, 1)).facts()) == []


def test_term_that_no_peer_sent_is_attributed_to_the_restart() -> None:
    """Server 3 exited in term 2. It then responds in term 4, which it had persisted without the capture showing it."""
    script = processes().stop(3).at(700)
    facts = script.append(1, 3, 2, (1, 1)).result(3, 1, 4, 1, rejected=1).facts()
    assert [(c.old, c.new, c.cause) for c in facts.term_changes if c.server == 3] == [
        (None, 2, "unknown"),
        (2, 4, "restart"),
    ]


def test_term_sent_to_a_restarted_server_keeps_its_usual_cause() -> None:
    script = processes().stop(3).at(700)
    facts = script.request_vote(2, 3, 4).vote(3, 2, 4, 1).facts()
    assert [(c.old, c.new, c.cause) for c in facts.term_changes if c.server == 3][1:] == [(2, 4, "vote_request")]


def test_the_most_direct_source_of_an_id_is_reported() -> None:
    """Servers 1 and 2 are known from their handshakes, and server 3 only from a configuration."""
    script = Script().append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    script.append(1, 2, 2, (1, 1), change(2, {1: VOTER, 2: VOTER, 3: VOTER}))
    assert [(server.name, server.known_by) for server in script.facts().servers] == [
        (1, "handshake"),
        (2, "handshake"),
        (3, "configuration"),
    ]
    midway = Script(handshakes=False)
    for term in (2, 3, 4):
        midway.request_vote(2, 1, term).vote(1, 2, term, 1)
    assert [(server.name, server.known_by) for server in midway.facts().servers] == [
        (2, "inferred"),
        ("10.0.0.1", None),
    ]


# Incompatible servers


def mixed(cowsql: str, canonical: str) -> Script:
    """Server 1 requests server 2's vote. They use different wire formats, and both send enough to identify them."""
    script = (
        Script(cowsql).request_vote(1, 2, 2).append(1, 2, 2, (1, 1), command(2)).vote(1, 3, 2, 1).result(1, 3, 2, 1)
    )
    script.layout = canonical
    return script.request_vote(2, 3, 2).vote(2, 3, 2, 1).result(2, 3, 2, 1).append(2, 3, 2, (1, 1), command(2))


REFUSED = ("RequestVote",)
PAIRS = [
    ("w-0.22.1", "c-0.9.15", ("refused", True)),
    ("w-0.22.1", "c-0.9.21", ("refused", True)),
    ("w-0.20.0", "c-0.9.21", ("refused", True)),
    ("w-0.22.1", "c-0.11.3", ("refused", False)),
    ("w-0.22.1", "c-0.18.0", None),
    ("w-0.17.4", "c-0.9.21", None),
    ("c-0.9.0", "w-0.22.1", ("read_beyond_end", False)),  # its format also fits v0.20.0, which can read it
    ("c-0.9.0", "c-0.18.0", None),
]


@pytest.mark.parametrize(("writer", "reader", "expected"), PAIRS)
def test_incompatible_pair_is_reported(writer: str, reader: str, expected: tuple[str, bool] | None) -> None:
    """The expected results were measured with the decoder of each release."""
    found = [pair for pair in mixed(writer, reader).facts().incompatible if pair.writer == 1 and pair.reader == 2]
    if expected is None:
        assert found == []
    else:
        ((_, _, messages, consequence, certain, place),) = found
        assert (messages, consequence, certain, milliseconds(place)) == (REFUSED, *expected, 0)


def test_every_kind_of_message_that_a_release_cannot_decode_is_named() -> None:
    script = mixed("w-0.22.1", "c-0.9.21")
    script.layout = "w-0.22.1"
    (pair,) = script.vote(1, 2, 2, 1).result(1, 2, 2, 1).facts().incompatible
    assert pair.messages == ("RequestVote", "RequestVoteResult", "AppendEntriesResult")
    script = mixed("c-0.18.0", "c-0.9.0")
    script.layout = "c-0.18.0"
    (pair,) = script.send(1, 2, "TimeoutNow", {"term": 2}).facts().incompatible
    assert pair[:5] == (1, 2, ("TimeoutNow",), "refused", True)


# JSON


def test_json_has_the_causes_and_restarts() -> None:
    script = led().at(1201).request_vote(3, 2, 3)
    report = analyze(script.packets())
    (cluster,) = report_record(report, Clock())["clusters"]
    election = cluster["elections"][-1]
    assert (election["leader"], election["silent_seconds"], election["retransmissions"]) == (1, 1.0, 0)
    gap = cluster["leaderless"][0]
    assert (gap["cause"], gap["ended_by"], gap["elections"]) == ("start", "elected", 1)
    assert [(server["known_by"], server["restarts"]) for server in cluster["servers"]] == [("handshake", [])] * 3
    assert cluster["incompatible"] == []
    (pair,) = report_record(analyze(mixed("w-0.22.1", "c-0.9.21").packets()), Clock())["clusters"][0]["incompatible"]
    assert (pair["writer"], pair["reader"], pair["messages"]) == (1, 2, ["RequestVote"])
    assert (pair["consequence"], pair["certain"], pair["frame"]) == ("refused", True, 5)


def test_transfer_election_names_the_leader_that_handed_over() -> None:
    facts = transfer(Script()).request_vote(2, 3, 3, disrupt=1).vote(3, 2, 3, 1).append(2, 3, 3, (1, 1)).facts()
    assert silences(facts) == [(2, False, 1, 0.001)]
