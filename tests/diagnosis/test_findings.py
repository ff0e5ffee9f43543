"""Each finding from hand-written facts, and the findings for real captures."""

from __future__ import annotations

import pytest

from raft_dissect import analyze, wire
from raft_dissect.cluster.facts import (
    Absence,
    CatchUp,
    ClusterFacts,
    ConfigurationFact,
    Election,
    ElectionOutcome,
    Incompatibility,
    Leaderless,
    Leadership,
    LeaderUnknown,
    LinkFault,
    PathEvent,
    PathFact,
    Rebinding,
    Refusal,
    Rejection,
    ReplicationFact,
    ServerFact,
    Snapshot,
    Traffic,
    Transfer,
    Truncation,
    Unreached,
)
from raft_dissect.cluster.facts.hosts import ListedServer
from raft_dissect.diagnosis import Finding
from raft_dissect.diagnosis import diagnose as diagnose_all
from raft_dissect.diagnosis.causes import flattened, nest_effects
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.util.percentiles import Spread
from raft_dissect.values import CaptureProblem, Member, Place
from raft_dissect.wire import table
from tests.support.build.absences import facts as with_packets
from tests.support.build.absences import refused, without_server_2
from tests.support.build.empty_facts import NOTHING, SEEN, at
from tests.support.build.heartbeats import beat
from tests.support.build.scripts import VOTER, Script, change, command, configuration
from tests.support.captures import packets
from tests.support.drive.command import run
from tests.support.drive.runs import InBlocks, facts_of
from tests.support.paths import SITUATIONS


def diagnose(facts: ClusterFacts) -> tuple[Finding, ...]:
    return diagnose_all([facts])


def only(facts: ClusterFacts) -> Finding:
    (finding,) = diagnose(facts)
    return finding


def test_a_missing_server_has_one_finding_with_the_impact_on_the_quorum() -> None:
    script = without_server_2(beat(Script(), 0, 500, 2, 3).at(500).kill(2), 600, 5500)
    finding = only(with_packets(script, *refused(1000, 2000, 3000)))
    assert (finding.kind, finding.servers) == ("server_down", (2, 1))
    assert (
        finding.text == "Server 2 has been down for 4.9 s: its host refuses connections. One more failure loses quorum."
    )


MOVED = ConfigurationFact(
    5, 2, tuple(configuration({1: VOTER, 2: VOTER}, {2: "10.0.0.2:9002"})), None, at(1), True, at(1)
)


@pytest.mark.parametrize(
    ("configurations", "advice"),
    [
        ((), "Restore the old address of server 2. If you cannot"),
        ((MOVED,), "Stop server 3. It was removed from the cluster"),
    ],
)
def test_a_server_that_dials_an_old_address_is_reported_with_both_addresses(
    configurations: tuple[ConfigurationFact, ...], advice: str
) -> None:
    lost = Unreached(3, 2, "refused", "10.0.0.2:9001", 9, at(10), at(20), None, True, None, None, None, None)
    places = SEEN[1]._replace(addresses=("10.0.0.2:9001", "10.0.0.2:9002"))
    finding = only(
        NOTHING._replace(
            servers=(SEEN[0], places, SEEN[2]),
            leaders=(leadership(1, 2, 0, 100),),
            rebindings=(Rebinding(2, "10.0.0.2", "raft", at(10), at(20), is_proven=True, successor=2, lost=lost),),
            configurations=configurations,
        )
    )
    assert (finding.kind, finding.severity) == ("server_moved", "warning")
    assert "Server 2 is now at 10.0.0.2:9002, but server 3 still connects to 10.0.0.2:9001" in finding.text
    assert finding.advice.startswith(advice)


@pytest.mark.parametrize("is_over", [False, True])
def test_only_an_ongoing_address_fault_explains_a_lost_peer(is_over: bool) -> None:
    conflict = Rebinding(2, "10.0.0.2", "new_mac", at(10), at(20), is_proven=True, is_over=is_over)
    absence = Absence(2, "unresponsive", at(50), at(50), None, None, "isolated")
    facts = NOTHING._replace(servers=SEEN, rebindings=(conflict,), absences=(absence,), vantage=1, end=at(100))
    assert len(list(KINDS["peers_down"].detector(facts))) == is_over


def test_a_fault_may_continue_although_another_finding_explains_it() -> None:
    cause = Finding("problem", "no_leader", "", "", (2,), (at(10),), ended=at(20))
    _, effect = flattened(nest_effects([cause, cause._replace(kind="server_down", may_continue=True)]))
    assert (effect.caused_by, effect.may_continue) == (0, True)


def kinds(facts: ClusterFacts) -> list[str]:
    return [finding.kind for finding in diagnose(facts)]


def leadership(leader: int, term: int, first: float, last: float) -> Leadership:
    return Leadership(term, leader, at(first), at(last), "unknown")


def vote(candidate: int, term: int, when: float, *, won: bool = False, reason: bool = False) -> Election:
    refused = (Refusal(9, "log_behind"),) if reason else ()
    outcome: ElectionOutcome = "won" if won else "lost" if reason else "split"
    return Election(term, candidate, False, (8, 9), (), refused, (), outcome, 0.1, "unknown", at(when))


def test_a_cluster_without_trouble_has_no_findings() -> None:
    assert diagnose(NOTHING._replace(leaders=(leadership(1, 2, 0, 100),))) == ()


@pytest.mark.parametrize(
    ("evidence", "text"),
    [
        ("refused", "Server 1 restarted 2 times (down for up to 2 s)."),
        ("closed", "Server 1 lost all its connections 2 times, and reconnected after up to 2 s."),
    ],
)
def test_a_server_that_lost_all_connections_restarted_only_if_its_port_was_closed(evidence: str, text: str) -> None:
    times = tuple(Absence(1, "down", at(t), at(t), at(end), evidence=evidence) for t, end in ((10, 11), (20, 22)))
    seen_later = tuple(known._replace(last_seen=at(30)) for known in NOTHING.servers)
    assert only(NOTHING._replace(absences=times, servers=seen_later)).text == text


def test_a_leaderless_period_names_its_duration_and_the_leaders_before_and_after() -> None:
    facts = NOTHING._replace(
        leaders=(leadership(1, 2, 0, 10), leadership(3, 5, 12.5, 60)),
        leaderless=(Leaderless(at(10), at(12.5), "connection_lost", "elected", 3),),
        elections=(vote(2, 3, 11), vote(2, 4, 11.5), vote(3, 5, 12, won=True)),
    )
    finding = only(facts)
    assert (finding.severity, finding.kind, finding.servers) == ("warning", "no_leader", (1, 3))
    assert finding.text == (
        "No leader for 2.5 s: server 1, leader of term 2, lost its connections. 3 election rounds followed, "
        "2 with a split vote. Server 3 then became leader in term 5."
    )
    assert finding.evidence == (at(10), at(12.5))


@pytest.mark.parametrize(
    ("last", "ended", "severity"), [(12, True, "warning"), (16, True, "problem"), (12, False, "problem")]
)
def test_no_leader_is_a_problem_when_it_lasts_or_does_not_end(last: float, ended: bool, severity: str) -> None:
    later = (leadership(3, 5, last, 60),) if ended else ()
    facts = NOTHING._replace(leaders=(leadership(1, 2, 0, 10), *later), leaderless=(Leaderless(at(10), at(last)),))
    assert only(facts).severity == severity


def test_the_usual_pause_between_two_leaders_is_no_finding() -> None:
    facts = NOTHING._replace(
        leaders=(leadership(1, 2, 0, 10), leadership(3, 5, 10.6, 60)), leaderless=(Leaderless(at(10), at(10.6)),)
    )
    assert diagnose(facts) == ()


def test_repeated_reelection_of_one_leader_is_reported() -> None:
    finding = only(NOTHING._replace(leaders=tuple(leadership(1, 2 + n, 10 * n, 10 * n + 9) for n in range(5))))
    assert (finding.kind, finding.text) == ("restless_leadership", "Server 1 was re-elected 4 times in 39 s.")


def test_two_leaders_of_one_term_are_a_problem() -> None:
    finding = only(NOTHING._replace(leaders=(leadership(1, 7, 0, 10), leadership(2, 7, 3, 12))))
    assert (finding.severity, finding.kind) == ("problem", "two_leaders")
    assert finding.text.startswith("Split brain: servers 1 and 2 each acted as leader in term 7.")


@pytest.mark.parametrize(("times", "found"), [(2, []), (3, ["unsteady_voter"])])
def test_a_voter_that_is_demoted_three_times_is_reported(times: int, found: list[str]) -> None:
    """An upgrade can demote and promote a server once or twice."""
    with_vote, without = (
        tuple(wire.ConfigurationServer(id_, f"10.0.0.{id_}:9001", role) for id_, role in roles)
        for roles in (((1, 1), (2, 1), (3, 1)), ((1, 1), (2, 1), (3, 2)))
    )
    configurations = tuple(
        ConfigurationFact(2 + number, 2, servers, None, at(number))
        for number, servers in enumerate([with_vote, without] * times + [with_vote])
    )
    findings = diagnose(NOTHING._replace(configurations=configurations))
    assert [finding.kind for finding in findings] == found
    for finding in findings:
        assert finding.text == "Server 3 was demoted from voter 3 times in 4 s, and promoted again in between."


def test_two_leaders_of_many_terms_are_one_problem() -> None:
    leaders = [leadership(leader, term, 3 * term, 3 * term + 2) for term in (7, 8, 9) for leader in (2, 1)]
    finding = only(NOTHING._replace(leaders=tuple(leaders)))
    assert finding.text.startswith("Split brain: servers 1 and 2 each acted as leader in 3 terms, from 7 to 9.")


@pytest.mark.parametrize("followers", [2, 6])
def test_servers_on_one_host_without_handshakes_cause_only_notes(followers: int) -> None:
    """Without handshakes, the sender of a connection on a shared host is unknown."""
    script = Script(handshakes=False, host="127.0.0.1")
    for turn in range(5):
        script.at(600 * turn)
        for follower in range(2, 2 + followers):
            script.append(1, follower, 2, (2, turn), command(2)).result(follower, 1, 2, turn + 1)
    assert {finding.severity for finding in diagnose(script.facts())} == {"note"}


@pytest.mark.parametrize(("rounds", "found"), [(7, []), (8, ["election_storm"])])
def test_eight_consecutive_failed_rounds_are_a_storm(rounds: int, found: list[str]) -> None:
    assert kinds(NOTHING._replace(elections=tuple(vote(1, 2 + n, n) for n in range(rounds)))) == found


def test_lost_elections_ten_seconds_apart_are_no_storm() -> None:
    assert kinds(NOTHING._replace(elections=tuple(vote(1, 2 + n, 10 * n) for n in range(20)))) == []


def test_the_end_of_the_capture_is_not_listed_as_evidence() -> None:
    end = Place(round(13e9), 0)
    facts = NOTHING._replace(leaders=(leadership(1, 2, 0, 10),), leaderless=(Leaderless(at(10), end),))
    assert only(facts).evidence == (at(10),)


def test_a_candidate_rejected_while_another_server_leads_is_reported_with_the_reason() -> None:
    elections = tuple(vote(4, 3 + n, 1 + 100 * n, reason=True) for n in range(3))
    finding = only(NOTHING._replace(leaders=(leadership(1, 2, 0, 1000),), elections=elections))
    assert (finding.kind, finding.servers) == ("vain_candidate", (4,))
    assert "3 times" in finding.text
    assert "the candidate's log is behind" in finding.text


def test_frequent_leader_changes_are_reported_and_transfers_explain_them() -> None:
    leaders = tuple(leadership(1 + n % 2, 2 + n, 10 * n, 10 * n + 9.9) for n in range(5))
    assert only(NOTHING._replace(leaders=leaders)).severity == "warning"
    transfers = tuple(Transfer(1 + n % 2, 1 + (n + 1) % 2, 2 + n, "done", 0.1, at(10 * n + 9.9)) for n in range(4))
    asked = only(NOTHING._replace(leaders=leaders, transfers=transfers))
    assert (asked.severity, asked.advice) == ("note", "No action is needed if the transfers were planned.")
    one_was_lost = only(NOTHING._replace(leaders=leaders, transfers=transfers[:3]))
    assert (one_was_lost.severity, one_was_lost.advice) == (asked.severity, asked.advice)
    assert only(NOTHING._replace(leaders=leaders, transfers=transfers[:1])).severity == "warning"


REPLICATION = ReplicationFact(
    leader=1,
    follower=2,
    requests=100,
    heartbeats=50,
    answered=100,
    unanswered=0,
    entries=50,
    bytes=5000,
    again=0,
    types={"command": 50},
    sizes=None,
    heartbeat_seconds=None,
    ack_seconds=Spread(100, 0.001, 0.001, 0.002, 0.003, 0.004),
    network_seconds=None,
    follower_seconds=None,
    store_seconds=None,
    commit_seconds=None,
    commit_at_least_seconds=None,
    commit_at_most_seconds=None,
    lag=(),
    place=at(0),
    last=at(10),
)

PATH = PathFact(1, 2, 1, 0, 0, 0, 0, 1000, 0, 0, None, (), at(0))
ACKNOWLEDGED = PATH._replace(receiver=3, round_trip_seconds=Spread(1, 0.01, 0.01, 0.01, 0.01, 0.01))


@pytest.mark.parametrize(
    ("ended", "start"), [(at(16), "Server 3 was hung for 6 s: "), (None, "Server 3 has been hung for 24 s: ")]
)
def test_a_hung_follower_is_named_with_the_duration(ended: Place | None, start: str) -> None:
    finding = only(NOTHING._replace(absences=(Absence(3, "hung", at(12), at(10), ended),), end=at(34)))
    assert (finding.kind, finding.severity, finding.ended) == ("silent_follower", "warning", ended)
    assert finding.text.startswith(start)


def test_responses_that_the_capture_may_have_missed_cause_no_finding() -> None:
    """Either the follower's TCP packets or all responses to the leader are missing."""
    unknown = REPLICATION._replace(follower=3, answered=0, ack_seconds=None)
    assert kinds(NOTHING._replace(replication=(REPLICATION, unknown))) == ["one_sided"]
    assert kinds(NOTHING._replace(replication=(unknown,), paths=(ACKNOWLEDGED,))) == ["one_sided"]


def test_a_follower_that_never_catches_up_is_a_problem_and_one_that_took_long_a_warning() -> None:
    never = CatchUp(1, 2, 3, 40, None, 900, True, None, at(1), None)
    late = CatchUp(1, 2, 3, 40, 7, 900, False, 11.0, at(1), at(12))
    facts = NOTHING._replace(replication=(REPLICATION,), end=at(20))
    assert only(facts._replace(catch_ups=(never,))).severity == "problem"
    assert only(facts._replace(catch_ups=(late,))).severity == "warning"
    assert diagnose(facts._replace(catch_ups=(never,), end=at(2))) == ()
    assert diagnose(NOTHING._replace(catch_ups=(never,), end=at(20))) == ()  # no request is in the capture


def test_a_follower_need_not_catch_up_with_a_deposed_leader() -> None:
    """Server 1 hung, and its successor rejects the one request that it sends when it resumes."""
    rejected = CatchUp(1, 2, 3, 1, None, None, False, None, at(4), None)
    leaders = (leadership(2, 3, 0, 20), leadership(1, 2, 4, 4))
    assert (
        diagnose(NOTHING._replace(leaders=leaders, replication=(REPLICATION,), catch_ups=(rejected,), end=at(20))) == ()
    )


def test_unpersisted_entries_are_reported_with_their_outcome() -> None:
    failed = Rejection("append_entries", 3, 1, 2, "write_failed", 8, 7, at(4))
    finding = only(NOTHING._replace(rejections=(failed, failed)))
    assert (finding.severity, finding.kind, finding.servers) == ("problem", "write_failed", (3,))
    assert finding.text == "Server 3 failed to persist the entries of 2 requests."
    taken = CatchUp(1, 3, 2, 1, 7, 1, False, 0.4, at(4), at(4.4))
    finding = only(NOTHING._replace(rejections=(failed, failed), catch_ups=(taken,)))
    assert finding.severity == "warning"
    assert finding.text == "Server 3 failed to persist the entries of 2 requests, and persisted them 400 ms later."


SNAPSHOT = Snapshot(1, 3, 2, 10, 2, 1 << 20, at(1), at(2), at(3), "installed")


def test_repeated_snapshots_are_reported_with_their_size() -> None:
    sent = tuple(SNAPSHOT._replace(started=at(10 * number), answered=at(10 * number + 2)) for number in range(3))
    finding = only(NOTHING._replace(snapshots=sent))
    assert finding.kind == "repeated_snapshots"
    assert finding.text == "Server 1 repeatedly sent snapshots to server 3. Snapshots sent: 3 (3 MiB), installed: 3."
    assert diagnose(NOTHING._replace(snapshots=(SNAPSHOT,) * 2)) == ()


def test_simultaneous_duplicates_of_a_snapshot_are_only_a_note() -> None:
    """A server that comes back refuses several requests, and gets a snapshot for each of them."""
    copies = [SNAPSHOT._replace(started=at(1 + n / 1000), finished=at(1 + n / 1000), answered=None) for n in range(4)]
    sent = (copies[0]._replace(answered=at(1.01)), *(copy._replace(outcome="unanswered") for copy in copies[1:]))
    finding = only(NOTHING._replace(snapshots=sent))
    assert (finding.severity, finding.effects) == ("note", ())
    assert (
        finding.text == "Server 1 sent duplicates of a snapshot to server 3. Snapshots sent: 4 (4 MiB), installed: 1."
    )


def test_a_follower_that_answers_everything_except_snapshots_is_slow_to_persist_them() -> None:
    sent = tuple(
        SNAPSHOT._replace(started=at(n), finished=at(n + 0.1), answered=None, outcome="unanswered") for n in range(4)
    )
    refusal = Rejection("append_entries", 3, 1, 2, "no_such_entry", 14, 0, at(3.5))
    slow = "Server 3 did not acknowledge a snapshot within 3 s, but the leader (server 1) resends it after 1 s"
    assert diagnose(NOTHING._replace(snapshots=sent, rejections=(refusal,)))[0].text.startswith(slow)
    silent = diagnose(NOTHING._replace(snapshots=sent))[0]
    assert "Check the log and the disk of server 3" in silent.advice


def test_a_snapshot_too_large_for_some_releases_is_reported_unless_it_was_accepted() -> None:
    """Dqlite closes the connection for a payload of more than 500 MiB in releases after v1.17.3 and v1.18.6."""
    cut = SNAPSHOT._replace(bytes=612 << 20, outcome="cut", finished=None, answered=None)
    finding = only(NOTHING._replace(snapshots=(cut, cut, cut)))
    assert (finding.severity, finding.kind, finding.servers) == ("problem", "snapshot_too_large", (3, 1))
    assert "A snapshot of 612 MiB" in finding.text
    assert "at most 500 MiB" in finding.text
    assert [effect.kind for effect in finding.effects] == ["repeated_snapshots", "failed_snapshots"]
    taken = SNAPSHOT._replace(bytes=612 << 20)
    smaller = cut._replace(bytes=500 << 20)
    cowsql = tuple(server._replace(releases="cowsql/raft v0.20.0..main") for server in NOTHING.servers)
    for others in (
        NOTHING._replace(snapshots=(cut, taken)),
        NOTHING._replace(snapshots=(smaller,)),
        NOTHING._replace(snapshots=(cut,), servers=cowsql),
    ):
        assert only(others).kind == "failed_snapshots"


def test_failed_snapshots_are_reported_and_those_in_progress_are_not() -> None:
    cut = SNAPSHOT._replace(outcome="cut", finished=None, answered=None)
    assert only(NOTHING._replace(snapshots=(SNAPSHOT, cut))).text == (
        "1 of 2 snapshots from server 1 to server 3 failed (1 interrupted)."
    )
    assert diagnose(NOTHING._replace(snapshots=(SNAPSHOT._replace(outcome="in_progress"),))) == ()


def test_a_log_truncation_is_a_note() -> None:
    finding = only(NOTHING._replace(truncations=(Truncation(3, 1, 5, 12, 2, at(1)),)))
    assert (finding.severity, finding.kind) == ("note", "log_truncated")


def test_repeatedly_refused_connections_are_reported() -> None:
    events = (PathEvent("refused", 5, at(3), at(8), 4),)
    finding = only(NOTHING._replace(paths=(PATH._replace(refused=5, opened=0, segments=0, events=events),)))
    assert finding.text == "Server 1 could not connect to server 2: 5 attempts refused. No attempt succeeded."
    assert finding.evidence == (at(3),)
    assert diagnose(NOTHING._replace(paths=(PATH._replace(refused=2),))) == ()


@pytest.mark.parametrize(("ends", "found"), [(4, []), (5, ["broken_connections"])])
def test_repeated_disconnects_between_running_servers_are_reported(ends: int, found: list[str]) -> None:
    lives = [(at(2 * number), at(2 * number + 1), number) for number in range(ends)]
    events = tuple(
        PathEvent(kind, 1, place, place, stream)
        for begun, ended, stream in lives
        for kind, place in (("opened", begun), ("reset", ended))
    )
    facts = NOTHING._replace(paths=(PATH._replace(opened=ends, resets=ends, events=events), ACKNOWLEDGED))
    assert kinds(facts) == found
    if found:
        assert "Both servers were up" in only(facts).text
        one_way = only(facts._replace(paths=facts.paths[:1]))
        assert "does not show whether either server was down" in one_way.text
        assert "firewall" not in one_way.advice


def test_packet_loss_on_several_links_of_one_host_is_one_finding_about_that_host() -> None:
    lossy = tuple(LinkFault(peer, 1, "loss", at(1), at(9), None, 10, loss_rate=0.25) for peer in (2, 3))
    finding = only(NOTHING._replace(link_faults=lossy))
    assert (finding.kind, finding.servers) == ("retransmissions", (1, 2, 3))
    assert finding.text.startswith("Packet loss of about 25 % at server 1")


@pytest.mark.parametrize(("retransmissions", "segments", "found"), [(10, 1000, ["note"]), (10, 1001, []), (9, 100, [])])
def test_frequent_retransmissions_without_a_lossy_link_are_a_note(
    retransmissions: int, segments: int, found: list[str]
) -> None:
    facts = NOTHING._replace(paths=(PATH._replace(retransmissions=retransmissions, segments=segments),))
    assert [finding.severity for finding in diagnose(facts) if finding.kind == "retransmissions"] == found


def test_retransmissions_during_a_partition_are_its_effect_and_not_packet_loss() -> None:
    findings = analyze(packets("s7-canon-0.18.1-pv.pcap")).findings
    causes = [finding.caused_by for finding in findings if finding.kind == "retransmissions"]
    assert {None if cause is None else findings[cause].kind for cause in causes} == {"partition"}


@pytest.mark.parametrize(("outage", "is_reported"), [("down", True), ("gone", False)])
def test_late_acks_are_explained_by_an_unreachable_host_but_not_by_a_stopped_process(
    outage: str, is_reported: bool
) -> None:
    path = PATH._replace(round_trip_seconds=Spread(100, 0.01, 0.04, 0.3, 0.3, 0.3))
    facts = NOTHING._replace(paths=(path,), absences=(Absence(2, outage, at(10), at(10), at(16)),))
    parts = [part for finding in diagnose(facts) for part in (finding, *finding.effects)]
    assert any(part.kind == "slow_network" for part in parts) == is_reported


@pytest.mark.parametrize(
    ("outcome", "words"), [("ignored", "did not start an election"), ("failed", "lost the election")]
)
def test_a_failed_transfer_is_reported(outcome: str, words: str) -> None:
    transfer = Transfer(1, 2, 3, "failed" if outcome == "failed" else "ignored", None, at(1))
    assert words in only(NOTHING._replace(transfers=(transfer,))).text
    assert diagnose(NOTHING._replace(transfers=(transfer._replace(outcome="done"),))) == ()


def test_voters_that_sent_nothing_are_only_a_note() -> None:
    """A capture at a follower never shows the other followers."""
    voters = tuple(wire.ConfigurationServer(id_, f"10.0.0.{id_}:9001", table.VOTER) for id_ in (1, 2, 3))
    seen = ServerFact(1, (), (), "unknown", "", at(0), at(1), "handshake")
    never = ServerFact(3, (), (), "unknown", "", None, None)
    configuration = ConfigurationFact(1, 1, voters, "bootstrap", at(0))
    facts = NOTHING._replace(configurations=(configuration,), servers=(seen, seen._replace(name=2), never))
    assert (only(facts).severity, only(facts).servers) == ("note", (3,))


@pytest.mark.parametrize(("host", "named"), [(None, [(1,)]), ("10.0.0.1", [])])
def test_a_server_with_a_loopback_address_is_named_unless_all_are_on_one_machine(
    host: str | None, named: list[tuple[int]]
) -> None:
    members = change(2, {1: table.VOTER, 2: table.VOTER}, {1: "127.0.0.1:9001"})
    script = Script(host=host).append(1, 2, 2, (1, 1), members).result(2, 1, 2, 2)
    assert [finding.servers for finding in diagnose(script.facts()) if finding.kind == "own_address"] == named


def test_servers_whose_handshakes_are_not_in_the_capture_are_named() -> None:
    known = ServerFact(1, (), (), "unknown", "", at(0), at(1), "handshake")
    inferred = known._replace(name=2, known_by="inferred")
    unknown = known._replace(name="10.0.0.3", known_by=None)
    never_seen = unknown._replace(name=4, first_seen=None, last_seen=None)
    facts = NOTHING._replace(servers=(known, never_seen))
    assert diagnose(facts) == ()
    text = only(facts._replace(servers=(known, inferred))).text
    assert text == "The capture started mid-connection, so server 2 is identified by inference."
    text = only(facts._replace(servers=(known, inferred, unknown))).text
    assert text == "The capture started mid-connection, so server 10.0.0.3 is shown by address instead of id."
    listed = (ListedServer("10.0.0.3", Member("10.0.0.3:9001", "voter", 3)),)
    assert "instead of id" not in only(facts._replace(servers=(known, unknown), listed=listed)).text


def test_responses_missing_from_the_capture_are_reported() -> None:
    missing = REPLICATION._replace(answered=0, unanswered=0, ack_seconds=None)
    finding = only(NOTHING._replace(replication=(missing,)))
    assert (finding.severity, finding.kind, finding.servers) == ("note", "one_sided", (2, 1))


def test_findings_are_sorted_by_severity_and_then_by_time() -> None:
    facts = NOTHING._replace(
        truncations=(Truncation(3, 1, 5, 12, 2, at(1)),),
        transfers=(Transfer(1, 2, 3, "ignored", None, at(9)), Transfer(1, 3, 3, "ignored", None, at(5))),
        rejections=(Rejection("append_entries", 3, 1, 2, "write_failed", 8, 7, at(20)),),
    )
    found = [(finding.severity, finding.evidence[0]) for finding in diagnose(facts)]
    assert found == [("problem", at(20)), ("warning", at(5)), ("warning", at(9)), ("note", at(1))]


def test_servers_whose_releases_cannot_decode_each_other_are_named() -> None:
    pair = Incompatibility(2, 3, ("RequestVote",), "refused", True, at(4))
    finding = only(NOTHING._replace(incompatible=(pair,)))
    assert (finding.severity, finding.servers) == ("problem", (3, 2))
    assert finding.text.startswith("Server 3 cannot decode RequestVote from server 2")
    assert only(NOTHING._replace(incompatible=(pair._replace(certain=False),))).severity == "warning"


@pytest.mark.parametrize("host", [1, 2, 3])
@pytest.mark.parametrize("sent", [True, False])
def test_half_of_a_capture_produces_no_false_positive(host: int, sent: bool) -> None:
    """The packets that one server sends, or those that it gets: of a healthy cluster, until it was stopped."""
    address = bytes((10, 77, 77, host))
    place = slice(26, 30) if sent else slice(30, 34)
    half = [packet for packet in packets("s1-canon-0.18.1.pcap") if packet.data[place] == address]
    report = analyze(InBlocks(half))
    assert report.capture.messages > 80
    assert {finding.severity for finding in report.findings} == {"note"}


def test_leaders_whose_messages_are_not_captured_are_reported() -> None:
    traffic = (Traffic(2, 1, {"AppendEntriesResult": 9}, 400, at(3)),)
    facts = NOTHING._replace(traffic=traffic, leader_unknown=(LeaderUnknown(at(10), at(40), "unseen_leader"),))
    finding = only(facts)
    assert (finding.severity, finding.kind, finding.servers, finding.evidence) == (
        "note",
        "unseen_leader",
        (1,),
        (at(3),),
    )


def test_a_cause_takes_the_severity_of_its_effects() -> None:
    """A partition is a warning while there is a leader, and a problem otherwise."""
    links = ((1, 2), (2, 1), (1, 3), (3, 1))
    lost = tuple(LinkFault(*link, "blocked", at(2), at(12), None, 5) for link in links)
    led = NOTHING._replace(leaders=(leadership(1, 2, 0, 20),), link_faults=lost, end=at(20))
    assert [(finding.severity, finding.ended) for finding in diagnose(led) if finding.kind == "partition"] == [
        ("warning", None)
    ]
    left = led._replace(leaders=(leadership(1, 2, 0, 2),), leaderless=(Leaderless(at(2), at(20)),))
    (found,) = (finding for finding in diagnose(left) if finding.kind == "partition")
    assert (found.severity, [effect.kind for effect in found.effects]) == ("problem", ["no_leader"])


def test_an_effect_is_attributed_to_the_nearer_cause() -> None:
    """The first one began much earlier, and its end is nearer."""
    first = Finding("warning", "partition", "", "", (1, 2), (at(0),), ended=at(10))
    second = first._replace(evidence=(at(12.5),), ended=None)
    leaderless = Finding("warning", "no_leader", "", "", (1,), (at(11),), ended=at(12))
    assert [len(cause.effects) for cause in nest_effects([first, second, leaderless])] == [1, 0]


def test_each_finding_names_its_cluster() -> None:
    silent = NOTHING._replace(truncations=(Truncation(3, 1, 5, 12, 2, at(1)),))
    assert [finding.cluster for finding in diagnose_all([silent, NOTHING, silent])] == [0, 2]


@pytest.mark.parametrize("name", ["s1-canon-0.18.1", "s1-5n-cowsql-0.22.1", "s1-canon-0.9.0"])
def test_healthy_clusters_have_only_notes(name: str) -> None:
    """Nothing but bootstrap, an election, heartbeats and appends happens in these runs."""
    assert [finding for finding in diagnose(facts_of(f"{name}.pcap")) if finding.severity != "note"] == []


def test_no_kind_of_finding_explains_itself() -> None:
    def explained(kind: str) -> set[str]:
        return {kind}.union(*(explained(other) for other in KINDS[kind].effects))

    for kind in KINDS:
        assert not any(kind in explained(other) for other in KINDS[kind].effects)


def test_health_gives_the_recurring_fault_as_its_reason_and_not_one_that_is_over() -> None:
    """The capture's leaders are killed one after another, up to its end."""
    line = run("health", "s2-cowsql-0.22.1.pcap").out
    assert "leadership changed 3 times" in line
    assert "no leader for" not in line


def test_a_leaderless_period_ends_although_packets_were_dropped_just_before_the_new_leader() -> None:
    """Leader 1 is killed at once. Server 2 requests votes every second, and leads from 20 s."""
    script = Script().append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1)).result(2, 1, 2, 1).result(3, 1, 2, 1).kill(1)
    for term in range(3, 20):
        script.at(1000 * term).request_vote(2, 3, term).vote(3, 2, term, term == 19)
    last = script.packets()[-1]
    script.at(20_000).append(2, 3, 19, (1, 1)).result(3, 2, 19, 1)
    items = script.packets()
    drop = CaptureProblem("dropped", 0, last.frame, 0, "dropped", 9, last.time_ns)
    findings = analyze([*items[: last.frame], drop, *items[last.frame :]]).findings
    assert [finding.ended is not None for finding in findings if finding.kind == "no_leader"] == [True]


def test_the_old_address_of_a_moved_server_is_no_follower_with_uncaptured_responses() -> None:
    findings = analyze(SITUATIONS / "member-moved.moved.pcap").findings
    assert [finding.kind for finding in findings] == ["server_moved", "peers_down"]
