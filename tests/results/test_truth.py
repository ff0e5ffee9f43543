"""The report for real clusters, compared with what their servers logged during the capture."""

from __future__ import annotations

from collections import Counter
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from raft_dissect.api import analyze
from raft_dissect.wire import table
from tests.support.captures import run_of
from tests.support.drive.runs import COMPLETE, load
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Rejection, ServerName
    from raft_dissect.values import Message, Place
    from tests.support.drive.runs import Log, Run

OTHER_FILES = {
    "nodes merged": tuple(f"s1-5n-cowsql-0.22.1.node{number}.pcap" for number in range(1, 6)),
    "pcapng": ("s5-canon-0.18.1.pcapng",),
}
"""Captures that contain everything that the main capture of their run contains."""
PARTIAL_FILES = {
    "midway": ("s1-mid-cowsql-0.22.1.mid.pcap",),
    "any": ("s1-hostnames-cowsql-0.22.1.any1.pcap",),
    "node": ("s1-5n-cowsql-0.22.1.node3.pcap",),
    "behind TLS": ("tls13-cowsql-0.22.1.plain1.pcap",),
    "snaplen": ("s1-snaplen96-canon-0.18.1.pcap",),
}
"""Captures that contain only part of the traffic."""
FROM_LEADERS = ("AppendEntries", "InstallSnapshot", "TimeoutNow")
IN_ORDER = 0.001
"""Seconds by which a packet can precede its log line: they share a clock, but not a thread."""


@pytest.fixture(params=COMPLETE)
def run(request: pytest.FixtureRequest) -> Run:
    return load(f"{request.param}.pcap")


def seconds(place: Place) -> float:
    return place.time_ns / 1e9


def in_order(message: Message) -> tuple[Place, int]:
    assert message.offset is not None
    return message.place, message.offset


def is_within(some: Counter[Any], least: Iterable[Any], most: Iterable[Any]) -> bool:
    """Whether a multiset lies between two others, such as the received and the sent messages."""
    return not Counter(least) - some and not some - Counter(most)


# Terms and leaders


def test_term_changes_are_those_that_packets_carry_and_servers_logged(run: Run) -> None:
    changes = run.facts.term_changes
    assert {(change.server, change.new): change.place for change in changes} == run.carried
    assert set(run.carried) <= run.terms
    assert [change.place for change in changes] == sorted(change.place for change in changes)
    for server in run.ids.values():
        own = sorted((change.new, change.old) for change in changes if change.server == server)
        assert [old for _, old in own] == [None, *(new for new, _ in own)][: len(own)]


def test_leaders_are_those_that_servers_logged(run: Run) -> None:
    found = {(leadership.term, leadership.leader): leadership for leadership in run.facts.leaders}
    assert set(found) == set(run.leaders)
    assert len(found) == len(run.facts.leaders)
    others = min((event["t"] for event in run.truth["orchestrator_events"] if event.get("what") == "client"), default=0)
    impaired = 0.1 if run.truth.get("impair") else 0
    for key, logged in run.leaders.items():
        late = seconds(found[key].first) - max(logged, others)
        # dqlite's first server leads alone until a client has added others, up to a second after its first request.
        alone = 2 if logged < others else 0
        assert seconds(found[key].first) > logged - IN_ORDER
        assert late < 0.01 + impaired + alone


def test_leadership_spans_the_leaders_first_to_last_message(run: Run) -> None:
    """Messages that were queued for a lost connection come after a second or more of silence, and do not count."""
    impaired = 0.1 if run.truth.get("impair") else 0
    for leadership in run.facts.leaders:
        own = [m for m in run.messages if m.stream.handshake is not None and m.stream.handshake.id == leadership.leader]
        later = [m for m in own if m.fields["term"] > leadership.term and m.name != "RequestVoteResult"]
        later += [m for m in own if m.fields["term"] > leadership.term and m.fields.get("pre_vote") is False]
        over = min(map(in_order, later), default=None)
        led = [m for m in own if m.name in FROM_LEADERS and m.fields["term"] == leadership.term]
        assert leadership.first == min(m.place for m in led)
        late = [m.place for m in led if m.place > leadership.last and (over is None or in_order(m) < over)]
        assert all(seconds(place) - seconds(leadership.last) > 1 for place in late)
        left = [
            change["t"]
            for change in run.logged("state_changes")
            if change["server"] == leadership.leader and change["t"] > seconds(leadership.first) + IN_ORDER
        ]
        assert seconds(leadership.last) < min(left, default=inf) + IN_ORDER + impaired


def test_a_leaders_connections_closed_if_and_only_if_it_ended(run: Run) -> None:
    impaired = 0.1 if run.truth.get("impair") else 0
    for leadership in run.facts.leaders:
        successors = [other.first for other in run.facts.leaders if other.term > leadership.term]
        stepped = [
            change["t"]
            for change in run.logged("state_changes")
            if change["server"] == leadership.leader
            and change["state"] != "leader"
            and change["why"] != "start"
            and change["t"] > seconds(leadership.first)
        ]
        replaced = min([seconds(place) for place in successors] + stepped, default=float("inf"))
        ends = [
            t
            for t, server in run.ends()
            if server == leadership.leader and seconds(leadership.last) - IN_ORDER - impaired <= t < replaced
        ]
        assert (leadership.ended_by == "connection_lost") == bool(ends), leadership
        if leadership.ended_by == "step_down":
            assert stepped


def test_no_leader_is_seen_during_leaderless_periods(run: Run) -> None:
    from_leaders = [message.place for message in run.messages if message.name in FROM_LEADERS]
    for gap in run.facts.leaderless:
        assert gap.first <= gap.last
        inside = [place for place in from_leaders if gap.first < place < gap.last]
        # Only messages that a former leader still had in its queue.
        terms = {leadership.term for leadership in run.facts.leaders if leadership.first < gap.first}
        late = [m for m in run.messages if m.place in inside and m.fields["term"] not in terms]
        assert not [message for message in late if message.name in FROM_LEADERS]


def test_term_changes_have_the_cause_that_the_server_logged(run: Run) -> None:
    named = {
        "request_votes_received": "vote_request",
        "vote_results_received": "result",
        "rejections_received": "result",
        "install_snapshot_received": "snapshot",
    }
    received = [(record, cause) for key, cause in named.items() for record in run.logged(key)]
    campaigns = {(r["server"], r["term"]) for r in run.logged("request_votes_sent") if not r["prevote"]}
    changed = {(r["server"], r["term"]): r["t"] for r in run.logged("term_changes")}
    for change in run.facts.term_changes:
        key = (change.server, change.new)
        possible = {
            cause
            for record, cause in received
            if (record["server"], record["term"]) == key
            and record.get("prevote") != 1
            and record["t"] <= changed.get(key, 0)
        }
        if key in campaigns:
            possible = {"election"}
        elif any(term == change.new for term, _ in run.leaders):
            possible.add("append_entries")
        assert change.cause == "unknown" or change.cause in possible, change
    known = [change for change in run.facts.term_changes if change.old is not None and change.cause != "unknown"]
    assert len(known) >= 0.8 * sum(change.old is not None for change in run.facts.term_changes)


# Elections and votes


def flagged(run: Run) -> bool:
    """Whether the vote results in this run's releases have the pre-vote flag."""
    return not any(f"raft v0.{minor}" in text for text in run.truth["software"].values() for minor in ("9.", "10."))


def test_refused_votes_are_those_that_servers_logged(run: Run) -> None:
    def bag(key: str, sent: bool) -> Counter[Any]:
        return Counter(
            (
                record["server"] if sent else record["peer"],
                record["peer"] if sent else record["server"],
                record["term"],
                record.get("prevote") == 1 if flagged(run) else None,
            )
            for record in run.logged(key)
            if not record["granted"]
        )

    found = Counter(
        (r.by, r.of, r.term, r.kind == "pre_vote" if flagged(run) else None)
        for r in run.facts.rejections
        if r.kind in ("pre_vote", "request_vote")
    )
    assert is_within(found, bag("vote_results_received", False), bag("vote_results_sent", True))


def test_elections_are_those_that_candidates_logged(run: Run) -> None:
    sent = {(r["server"], r["peer"], r["term"], bool(r["prevote"])) for r in run.logged("request_votes_sent")}
    asked = {
        (election.candidate, voter, election.term, election.pre_vote)
        for election in run.facts.elections
        for voter in election.requests
    }
    received = {(r["peer"], r["server"], r["term"], bool(r["prevote"])) for r in run.logged("request_votes_received")}
    assert received <= asked <= sent
    granted = {
        (election.candidate, voter, election.term) for election in run.facts.elections for voter in election.granted
    }
    logged = {(r["peer"], r["server"], r["term"]) for r in run.logged("vote_results_sent") if r["granted"]}
    got = {(r["server"], r["peer"], r["term"]) for r in run.logged("vote_results_received") if r["granted"]}
    assert granted <= logged
    # A finished round may have been forgotten, but every real vote that was granted had been requested.
    assert {key for key in got if (key[2], key[0]) in run.leaders} <= granted


def test_elections_are_won_by_the_leaders_that_servers_logged(run: Run) -> None:
    real = [election for election in run.facts.elections if not election.pre_vote]
    won = Counter((election.term, election.candidate) for election in real if election.outcome == "won")
    alone = {(1, run.ids[1])} if "raft_ids" in run.truth else set()  # dqlite's first server needs no votes
    assert won == Counter(set(run.leaders) - alone)
    for election in real:
        if election.outcome in ("split", "lost"):
            assert (election.term, election.candidate) not in run.leaders
        if election.outcome == "split":
            assert not any(term == election.term for term, _ in run.leaders)
    disrupting = {(r["server"], r["term"]) for r in run.logged("request_votes_sent") if r["disrupt"]}
    transferred = {(e.candidate, e.term) for e in run.facts.elections if e.cause == "transfer"}
    assert transferred == disrupting


def test_election_causes_match_the_injected_faults(run: Run) -> None:
    events = run.truth["orchestrator_events"]
    disturbed = [e["t"] for e in events if e["what"] in ("link_down", "cut", "sigstop") or "remove" in e.get("cmd", "")]
    for election in run.facts.elections:
        time = seconds(election.place)
        ended = [t for t, server in run.ends() if t < time and server != election.candidate]
        if election.cause == "start":
            assert not [t for t in run.leaders.values() if t < time]
        elif election.cause == "connection_lost":
            assert ended
        elif election.cause == "heartbeats_absent":
            assert ended or min(disturbed) < time


class Voter(NamedTuple):
    """A voter's state when a request arrived."""

    state: str
    term: int
    leader: int
    voted: tuple[int, int] | None


def refusals(run: Run) -> dict[tuple[int, int], list[tuple[Log, Log, Voter]]]:
    """By voter and candidate: refusals in the order in which they were sent, with their requests."""
    keys = ("state_changes", "term_changes", "votes_persisted", "request_votes_received", "vote_results_sent")
    records = sorted(((record["t"], key, record) for key in keys for record in run.logged(key)), key=lambda r: r[0])
    voters: dict[int, Voter] = {}
    waiting: dict[tuple[int, int], list[tuple[Log, Voter]]] = {}
    found: dict[tuple[int, int], list[tuple[Log, Log, Voter]]] = {}
    for _, key, record in records:
        server = record["server"]
        voter = voters.get(server, Voter("", 0, 0, None))
        if key == "state_changes":
            voters[server] = Voter(record["state"], record["term"], record["leader"], voter.voted)
        elif key == "term_changes":
            voters[server] = voter._replace(term=record["term"], leader=0)
        elif key == "votes_persisted":
            voters[server] = voter._replace(voted=(record["term"], record["id"]))
        elif key == "request_votes_received":
            waiting.setdefault((server, record["peer"]), []).append((record, voter))
        else:
            request, knew = waiting[server, record["peer"]].pop(0)
            if not record["granted"]:
                found.setdefault((server, record["peer"]), []).append((record, request, knew))
    return found


def holds(reason: str, request: Log, voter: Voter) -> bool:
    """Whether the reported reason for a refusal was true."""
    if reason == "stale_term":
        return voter.term > int(request["term"])
    if reason == "has_leader":
        leads = voter.state == "leader" or (voter.state == "follower" and voter.leader != 0)
        return leads and not request["disrupt"]
    if reason == "already_voted":
        return voter.voted is not None and voter.voted[0] == request["term"] and voter.voted[1] != request["cand"]
    return reason in ("log_behind", "unknown")


def test_refusal_reasons_held_when_the_vote_was_requested(run: Run) -> None:
    logged = refusals(run)
    found: dict[tuple[ServerName, ServerName], list[Rejection]] = {}
    for rejection in run.facts.rejections:
        if rejection.kind in ("pre_vote", "request_vote"):
            found.setdefault((rejection.by, rejection.of), []).append(rejection)
    for pair, rejections in found.items():
        sent = iter(logged[pair])  # type: ignore[index]  # all have ids here
        for rejection in rejections:
            # Some that were sent never got on the wire.
            match = next(
                (request, voter)
                for answer, request, voter in sent
                if answer["term"] == rejection.term and bool(request["prevote"]) == (rejection.kind == "pre_vote")
            )
            assert holds(rejection.reason, *match), (rejection, match)


# Replication


def test_rejections_are_those_that_servers_logged(run: Run) -> None:
    found = [r for r in run.facts.rejections if r.kind in ("append_entries", "install_snapshot")]
    assert run.truth["n_rejections_received"] <= len(found) <= run.truth["n_rejections_sent"]
    # A canonical receiver of cowsql's answers logs other features, but the same indexes.
    received = [(r["peer"], r["server"], r["rejected"], r["last"]) for r in run.logged("rejections_received")]
    sent = [(r["server"], r["peer"], r["rejected"], r["last"]) for r in run.logged("rejections_sent")]
    assert is_within(Counter((r.by, r.of, r.rejected, r.last_log_index) for r in found), received, sent)
    for rejection in found:
        stale = (rejection.term, rejection.of) not in run.leaders
        assert (rejection.reason == "stale_term") == stale
        if rejection.reason == "term_mismatch" and rejection.last_log_index is not None and rejection.rejected:
            assert rejection.last_log_index >= rejection.rejected - 1
        if rejection.reason == "no_such_entry" and rejection.last_log_index is not None and rejection.rejected:
            assert rejection.last_log_index < rejection.rejected


def test_snapshots_are_those_that_servers_logged(run: Run) -> None:
    snapshots = run.facts.snapshots
    totals = run.truth["message_totals"].get("InstallSnapshot", {"received": 0, "write_ok": 0})
    finished = [snapshot for snapshot in snapshots if snapshot.finished is not None]
    assert totals["received"] <= len(finished) <= totals["write_ok"]

    def logged(key: str, sender: str, receiver: str) -> list[Any]:
        return [(r[sender], r[receiver], r["last_idx"], r["last_term"], r["data"]) for r in run.logged(key)]

    whole = Counter((s.leader, s.follower, s.last_index, s.last_term, s.bytes) for s in finished)
    sent = logged("install_snapshot_sent", "server", "peer")
    assert is_within(whole, logged("install_snapshot_received", "peer", "server"), sent)
    installed = Counter((s.follower, s.last_index) for s in snapshots if s.outcome == "installed")
    if any("kind" in record for record in run.logged("snapshot_put")):
        put = [(r["server"], r["index"]) for r in run.logged("snapshot_put") if r["kind"] == "install"]
        assert installed == Counter(put)
    elif snapshots:  # canonical 0.9.0 logs only that it restored one, not the kind
        assert sum(installed.values()) == len(run.logged("fsm_restore"))


def test_a_kill_during_entries_does_not_cut_a_snapshot() -> None:
    """Server 3 was killed while it sent entries, not a snapshot: that AppendEntries is unfinished."""
    run = load("s8-reorder10-canon-0.18.1.pcap")
    unfinished = [d for d in run.report.capture.diagnostics if d.kind == "unfinished"]
    assert [d.message.name for d in unfinished if d.message is not None] == ["AppendEntries"]
    assert [snapshot.outcome for snapshot in run.facts.snapshots] == ["installed", "installed"]


def test_transfers_are_those_that_servers_logged(run: Run) -> None:
    transfers = run.facts.transfers
    found = [(t.leader, t.target, t.term) for t in transfers]
    sent = [(r["server"], r["peer"], r["term"]) for r in run.logged("timeout_now_sent")]
    received = [(r["peer"], r["server"], r["term"]) for r in run.logged("timeout_now_received")]
    assert is_within(Counter(found), received, sent)
    done = [r for r in run.logged("control") if r["ev"] == "transfer_done"]
    assert len(done) == len(transfers)
    for transfer, record in zip(transfers, done, strict=True):
        assert (record["server"], record["leader"]) == (transfer.leader, transfer.target)
        assert transfer.outcome == "done"
        assert transfer.seconds is not None
        assert abs(seconds(transfer.place) + transfer.seconds - record["t"]) < 0.01


def test_configurations_are_those_that_servers_logged(run: Run) -> None:
    snapshots = [record for key in ("sent", "received") for record in run.logged(f"install_snapshot_{key}")]
    in_snapshots = {(r["conf_idx"], tuple(map(tuple, r["conf"]))) for r in snapshots}
    in_entries = {
        (record["prev_idx"] + 1, record["l1"])
        for key in ("sent", "received")
        for record in run.logged(f"config_entries_{key}")
        if record["ty1"] == 3
    }
    commands = [e.get("cmd", "").split() for e in run.truth["orchestrator_events"] if e["what"] in ("ctl", "client")]
    changes = [words[0] for words in commands if words and words[0] in ("add", "assign", "remove")]
    found = {fact.conf_index: fact for fact in run.facts.configurations}
    assert len(found) == len(run.facts.configurations)
    for index, servers in in_snapshots:
        if index in found:
            assert tuple(map(tuple, found[index].servers)) == servers
    assert {index for index, _ in in_entries} <= set(found)
    assert set(found) <= {index for index, _ in in_entries | in_snapshots} | {
        index for index, fact in found.items() if fact.term is not None and in_entries
    }
    words = {"add": {"added"}, "assign": {"promoted", "demoted"}, "remove": {"removed"}}
    named = [fact for _, fact in sorted(found.items()) if fact.change not in (None, "bootstrap")]
    assert len(named) == len(changes)
    for fact, change in zip(named, changes, strict=True):
        assert fact.change in words[change]


def test_traffic_matches_the_servers_counters(run: Run) -> None:
    found = {(traffic.sender, traffic.receiver): traffic.messages for traffic in run.facts.traffic}
    for pair, counts in run.truth["message_counts"].items():
        sender, receiver = (run.ids[int(number)] for number in pair.split("->"))
        messages = found.pop((sender, receiver), {})
        for name, count in counts.items():
            assert count["received"] <= messages.get(name, 0) <= count["write_ok"], (pair, name)
        assert set(messages) <= set(counts)
    assert not found


def test_requests_and_results_match_the_servers_counters(run: Run) -> None:
    """Every result on the wire answers an AppendEntries or a snapshot, and never the wrong request."""
    found = {(fact.leader, fact.follower): fact for fact in run.facts.replication}
    installs = Counter((s.leader, s.follower) for s in run.facts.snapshots if s.answered is not None)
    results = {(t.receiver, t.sender): t.messages.get("AppendEntriesResult", 0) for t in run.facts.traffic}
    for pair, counts in run.truth["message_counts"].items():
        leader, follower = (run.ids[int(number)] for number in pair.split("->"))
        if "AppendEntries" in counts and counts["AppendEntries"]["received"]:
            fact = found[leader, follower]
            assert counts["AppendEntries"]["received"] <= fact.requests <= counts["AppendEntries"]["write_ok"]
            assert fact.answered == results.get((leader, follower), 0) - installs[leader, follower]
            assert fact.unanswered == 0


def test_truncations_are_those_that_servers_logged(run: Run) -> None:
    """Except for releases that also truncate their log where it does not conflict."""
    if "canon-0.1" in run.name and "+" not in run.name:
        logged = Counter((record["node"], record["index"]) for record in run.truth.get("truncates", []))
        assert Counter((truncation.follower, truncation.first_index) for truncation in run.facts.truncations) == logged


def test_catch_ups_have_no_more_rejections_than_servers_logged(run: Run) -> None:
    rejections = [r for r in run.facts.rejections if r.reason in ("no_such_entry", "term_mismatch")]
    found: Counter[object] = Counter()
    for catch_up in run.facts.catch_ups:
        found[catch_up.leader, catch_up.follower] += catch_up.rejections
    assert found == Counter((r.of, r.by) for r in rejections)
    assert found.total() <= run.truth["n_rejections_sent"]


def test_commits_of_a_single_leader_match_its_messages() -> None:
    """Recomputed from all messages of a capture with one leader: the first message that proves each commit."""
    run = load("s6-canon-0.18.1.pcap")
    seen: dict[int, int] = {}
    summary: dict[int, int] = {}
    reported = 0
    for message in run.messages:
        if message.name == "AppendEntries":
            fields = message.fields
            for number, entry in enumerate(message.entries, fields["prev_log_index"] + 1):
                if entry.type == table.CHANGE:
                    seen.setdefault(number, message.place.frame)
            reported = max(reported, fields["leader_commit"])
            for index in seen:
                if index <= reported:
                    summary.setdefault(index, message.place.frame)
    found = {
        configuration.conf_index: configuration.decided_at and configuration.decided_at.frame
        for configuration in run.facts.configurations
    }
    assert found == {index: summary.get(index) for index in seen}
    assert [configuration.committed for configuration in run.facts.configurations] == [True] * 10 + [
        None
    ]  # the last one at the end


# Order and time


class Kind(NamedTuple):
    """One kind of event, as the report has it and as the servers logged it."""

    found: list[tuple[Any, Place]]
    """Each event with its evidence, in report order."""
    logged: list[tuple[Any, ServerName, float]]
    """Each event, the server that logged it, and its time."""
    proves: Callable[[Message, ServerName | None], list[Any]]
    """The events that messages between servers prove."""


def of_leaders(run: Run) -> Kind:
    found = [((fact.term, fact.leader), fact.first) for fact in run.facts.leaders]

    def proves(message: Message, _: object) -> list[Any]:
        return [(message.fields["term"], sender(message))] if message.name in FROM_LEADERS else []

    return Kind(found, [(key, key[1], t) for key, t in run.leaders.items()], proves)


def of_term_changes(run: Run) -> Kind:
    found = [((fact.server, fact.new), fact.place) for fact in run.facts.term_changes]
    records = [*run.logged("term_changes"), *run.logged("state_changes")]
    first: dict[Any, tuple[Any, ServerName, float]] = {}
    for record in sorted(records, key=lambda record: record["t"]):
        key = (record["server"], record["term"])
        first.setdefault(key, (key, record["server"], record["t"]))

    def proves(message: Message, _: object) -> list[Any]:
        return [] if message.fields.get("pre_vote") else [(sender(message), message.fields["term"])]

    return Kind(found, list(first.values()), proves)


def of_elections(run: Run) -> Kind:
    """Each first request of a candidate in a term."""
    found: dict[Any, Place] = {}
    for fact in run.facts.elections:
        found.setdefault((fact.candidate, fact.term, fact.pre_vote), fact.place)
    logged: dict[Any, float] = {}
    for record in run.logged("request_votes_sent"):
        key = (record["server"], record["term"], bool(record["prevote"]))
        logged[key] = min(float(record["t"]), logged.get(key, inf))

    def proves(message: Message, _: object) -> list[Any]:
        fields = message.fields
        asks = message.name == "RequestVote"
        return [(sender(message), fields["term"], bool(fields.get("pre_vote")))] if asks else []

    return Kind(list(found.items()), [(key, key[0], t) for key, t in logged.items()], proves)


def of_refused_votes(run: Run) -> Kind:
    kinds = ("request_vote", "pre_vote")
    found = [((r.by, r.of, r.term), r.place) for r in run.facts.rejections if r.kind in kinds]
    logged = [
        ((r["server"], r["peer"], r["term"]), r["server"], r["t"])
        for r in run.logged("vote_results_sent")
        if not r["granted"]
    ]

    def proves(message: Message, receiver: ServerName | None) -> list[Any]:
        refuses = message.name == "RequestVoteResult" and not message.fields["vote_granted"]
        return [(sender(message), receiver, message.fields["term"])] if refuses else []

    return Kind(found, logged, proves)


def of_rejections(run: Run) -> Kind:
    kinds = ("append_entries", "install_snapshot")
    found = [((r.by, r.of, r.rejected, r.last_log_index), r.place) for r in run.facts.rejections if r.kind in kinds]
    logged = [
        ((r["server"], r["peer"], r["rejected"], r["last"]), r["server"], r["t"]) for r in run.logged("rejections_sent")
    ]

    def proves(message: Message, receiver: ServerName | None) -> list[Any]:
        fields = message.fields
        rejects = message.name == "AppendEntriesResult" and fields["rejected"]
        return [(sender(message), receiver, fields["rejected"], fields["last_log_index"])] if rejects else []

    return Kind(found, logged, proves)


def of_snapshots(run: Run) -> Kind:
    found = [((s.leader, s.follower, s.last_index, s.last_term), s.started) for s in run.facts.snapshots]
    logged = [
        ((r["server"], r["peer"], r["last_idx"], r["last_term"]), r["server"], r["t"])
        for r in run.logged("install_snapshot_sent")
    ]

    def proves(message: Message, receiver: ServerName | None) -> list[Any]:
        fields = message.fields
        installs = message.name == "InstallSnapshot"
        return [(sender(message), receiver, fields["last_index"], fields["last_term"])] if installs else []

    return Kind(found, logged, proves)


def of_transfers(run: Run) -> Kind:
    found = [((t.leader, t.target, t.term), t.place) for t in run.facts.transfers]
    logged = [((r["server"], r["peer"], r["term"]), r["server"], r["t"]) for r in run.logged("timeout_now_sent")]

    def proves(message: Message, receiver: ServerName | None) -> list[Any]:
        hands_over = message.name == "TimeoutNow"
        return [(sender(message), receiver, message.fields["term"])] if hands_over else []

    return Kind(found, logged, proves)


def of_configurations(run: Run) -> Kind:
    """Each configuration by its index, from the first message that holds it."""
    found = [(fact.conf_index, fact.place) for fact in sorted(run.facts.configurations, key=lambda fact: fact.place)]
    logged: dict[int, tuple[int, ServerName, float]] = {}
    records = [(r["conf_idx"], r) for r in run.logged("install_snapshot_sent")]
    for record in run.logged("config_entries_sent"):
        # The log has the index range of a message with changes, but the type of only its first entry.
        first = record["prev_idx"] + 1
        records += [(index, record) for index, _ in found if first <= index <= record["prev_idx"] + record["n"]]
    for index, record in sorted(records, key=lambda item: item[1]["t"]):
        logged.setdefault(index, (index, record["server"], record["t"]))

    def proves(message: Message, _: object) -> list[Any]:
        if message.name == "InstallSnapshot":
            return [message.fields["conf_index"]]
        return [message.fields["prev_log_index"] + 1 + number for number in message.changes]

    return Kind(found, list(logged.values()), proves)


KINDS: dict[str, Callable[[Run], Kind]] = {
    "leaders": of_leaders,
    "term changes": of_term_changes,
    "elections": of_elections,
    "refused votes": of_refused_votes,
    "rejections": of_rejections,
    "snapshots": of_snapshots,
    "transfers": of_transfers,
    "configurations": of_configurations,
}
SOON = 0.05
"""Maximum seconds from a log line to its packet, if the server sends one of that kind."""


@pytest.mark.parametrize("name", KINDS)
def test_report_has_every_event_in_order_and_at_its_logged_time(run: Run, name: str) -> None:
    kind = KINDS[name](run)
    impaired = 0.1 if run.truth.get("impair") else 0
    places = [place for _, place in kind.found]
    assert places == sorted(places)
    seen: dict[Any, list[float]] = {}
    for key, place in kind.found:
        seen.setdefault(key, []).append(seconds(place))
    logged: dict[Any, list[float]] = {}
    for key, _, t in sorted(kind.logged, key=lambda item: item[2]):
        logged.setdefault(key, []).append(t)
    unlogged = [(key, times) for key, times in seen.items() if len(times) > len(logged.get(key, []))]
    assert not unlogged, f"in the report, but not in the log: {unlogged}"
    # Equal events are matched in order. Some logged ones were never written to the wire.
    early = [
        (key, at, t)
        for key, times in seen.items()
        for at, t in zip(times, logged[key], strict=False)
        if at < t - IN_ORDER
    ]
    assert not early, f"emitted before the server logged it (what, emitted, logged): {early}"
    written: dict[Any, list[float]] = {}
    for message in run.messages:
        stream = message.stream
        for key in kind.proves(message, run.at(stream.destination.host, stream.destination.port)):
            place = message.first if name == "snapshots" else message.place
            written.setdefault((sender(message), key), []).append(seconds(place))
    missing = [
        (key, t, seen.get(key, []))
        for key, server, t in kind.logged
        if any(t - IN_ORDER <= at <= t + SOON for at in written.get((server, key), ()))
        and not any(t - IN_ORDER <= at <= t + SOON + impaired for at in seen.get(key, []))
    ]
    assert not missing, f"not emitted within {SOON} s (what, logged, emitted): {missing}"


def sender(message: Message) -> ServerName:
    assert message.stream.handshake is not None
    return message.stream.handshake.id


# Servers


def test_restarts_match_the_processes(run: Run) -> None:
    """A proxy between the servers closes connections itself, so nothing is proven there."""
    started: dict[ServerName, list[float]] = {}
    for event in run.truth["orchestrator_events"]:
        if event["what"] == "start":
            started.setdefault(run.ids[event["node"]], []).append(event["t"])
    for server in run.facts.servers:
        begun = [seconds(place) for place in server.restarts]
        again = [] if "ipv6" in run.name else started[server.name][1:]
        assert len(begun) == len(again), (server.name, begun, again)
        for place, start in zip(begun, again, strict=True):
            assert start < place < start + 2


def test_leader_at_a_time_is_correct(run: Run) -> None:
    """Checked in the middle of each leadership. After a leader is killed there is none until the next election."""
    for leadership in run.facts.leaders:
        middle = (leadership.first.time_ns + leadership.last.time_ns) // 2
        later = [t for (term, _), t in run.leaders.items() if term > leadership.term and t < middle / 1e9]
        if not later:
            gone = any(gap.first.time_ns < middle < gap.last.time_ns for gap in run.facts.leaderless)
            assert run.facts.acting_leader(middle) == (None if gone else leadership)
    for t, server in run.ends():
        soon = round((t + 0.2) * 1e9)
        leader = run.facts.acting_leader(soon)
        assert leader is None or leader.leader != server


def test_leader_silence_counts_from_its_last_message_to_the_candidate(run: Run) -> None:
    """Recomputed from all messages. No server requests votes before its election timeout, except in a transfer."""
    for election in run.facts.elections:
        assert (election.leader is None) == (election.silent_seconds is None)
        if election.leader is None or election.silent_seconds is None:
            continue
        last = max(
            message.place.time_ns
            for message in run.messages
            if message.name in FROM_LEADERS
            and sender(message) == election.leader
            and run.at(message.stream.destination.host, message.stream.destination.port) == election.candidate
            and message.place < election.place
        )
        assert election.silent_seconds == (election.place.time_ns - last) / 1e9


def version_of(text: str) -> tuple[int, ...]:
    return (10**6,) if text == "main" else tuple(map(int, text.removeprefix("v").split(".")))


def includes(releases: str, software: str) -> bool:
    """Whether ranges such as "canonical/raft v0.9.0..v0.11.2, dqlite v1.16.3..main" hold a release."""
    name, version = software.split(" (")[0].split(" v")
    name = name.removeprefix("canonical/") if "dqlite" in name else name
    wanted = version_of(version)
    for part in releases.split(", "):
        label, _, span = part.rpartition(" ")
        first, _, last = span.partition("..")
        low, high = version_of(first), version_of(last or first)
        if label == name and low <= wanted <= high:
            return True
    return False


def test_servers_are_those_of_the_cluster(run: Run) -> None:
    spoke = {run.ids[int(pair.split("->")[0])] for pair in run.truth["message_counts"]}
    assert {server.name for server in run.facts.servers} == spoke
    for server in run.facts.servers:
        number = next(str(number) for number, id_ in run.ids.items() if id_ == server.name)
        software = run.truth["software"][number]
        assert server.addresses == (run.truth["nodes"][number],)
        assert server.family in (software.split("/")[0], "dqlite" if "dqlite" in software else "unknown", "unknown")
        assert includes(server.releases, software), server
        own = [m.place for m in run.messages if m.stream.handshake and m.stream.handshake.id == server.name]
        assert (server.first_seen, server.last_seen) == (min(own), max(own))


def test_clean_capture_has_no_diagnostics(run: Run) -> None:
    capture = run.report.capture
    kinds = {diagnostic.kind for diagnostic in capture.diagnostics}
    assert kinds <= ({"unfinished"} if run.name.startswith("s8") else set())
    assert (capture.partial, capture.cut_packets) == (0, 0)
    (wire,) = (record for file, record in run.truth["wire"].items() if file == f"{run.name}.pcap")
    assert capture.packets - sum(capture.skipped.values()) == wire["packets"]


# Other captures of the same runs


@pytest.mark.parametrize("files", OTHER_FILES.values(), ids=OTHER_FILES)
def test_another_capture_of_the_same_traffic_gives_the_same_report(files: tuple[str, ...]) -> None:
    main, other = load(f"{run_of(files[0])}.pcap").facts, load(*files).facts

    def summary(facts: ClusterFacts) -> list[object]:
        return [
            [(server.name, server.addresses, server.family, server.releases) for server in facts.servers],
            [(leadership.term, leadership.leader, leadership.ended_by) for leadership in facts.leaders],
            sorted((change.server, change.old or 0, change.new, change.cause) for change in facts.term_changes),
            sorted((e.term, e.candidate, e.pre_vote, sorted(e.granted), e.outcome, e.cause) for e in facts.elections),
            Counter((r.kind, r.by, r.of, r.term, r.reason, r.rejected) for r in facts.rejections),
            [(t.leader, t.target, t.outcome) for t in facts.transfers],
            {(traffic.sender, traffic.receiver, traffic.bytes): traffic.messages for traffic in facts.traffic},
        ]

    assert summary(other) == summary(main)


@pytest.mark.parametrize("files", PARTIAL_FILES.values(), ids=PARTIAL_FILES)
def test_partial_capture_reports_a_subset_and_nothing_false(files: tuple[str, ...]) -> None:
    run = load(*files)
    facts = run.facts
    hosts = {run.truth["nodes"][str(number)].rpartition(":")[0]: id_ for number, id_ in run.ids.items()}

    def id_of(server: ServerName) -> ServerName:
        return hosts.get(server, server) if isinstance(server, str) else server

    assert {id_of(server.name) for server in facts.servers} <= set(run.ids.values())
    assert {(leadership.term, id_of(leadership.leader)) for leadership in facts.leaders} <= set(run.leaders)
    assert {(id_of(change.server), change.new) for change in facts.term_changes} <= run.terms
    for leadership in facts.leaders:
        assert seconds(leadership.first) > run.leaders[leadership.term, id_of(leadership.leader)] - IN_ORDER
    for server in facts.servers:
        number = next(str(number) for number, id_ in run.ids.items() if id_ == id_of(server.name))
        assert not server.releases or includes(server.releases, run.truth["software"][number])
    won = {(e.term, id_of(e.candidate)) for e in facts.elections if e.outcome == "won" and not e.pre_vote}
    assert won <= set(run.leaders)
    sent = [(r["server"], r["peer"], r["rejected"], r["last"]) for r in run.logged("rejections_sent")]
    found = [r for r in facts.rejections if r.kind in ("append_entries", "install_snapshot")]
    assert is_within(Counter((id_of(r.by), id_of(r.of), r.rejected, r.last_log_index) for r in found), (), sent)
    assert sum(snapshot.outcome == "installed" for snapshot in facts.snapshots) <= len(run.logged("fsm_restore"))


def test_midway_capture_reports_everything_since_its_start() -> None:
    run = load("s1-mid-cowsql-0.22.1.mid.pcap")
    begin = (run.report.capture.first_ns or 0) / 1e9
    later = {key for key, t in run.leaders.items() if t > begin}
    assert later
    assert later < {(leadership.term, leadership.leader) for leadership in run.facts.leaders}
    elected = {(e.term, e.candidate) for e in run.facts.elections if e.outcome == "won"}
    assert elected == later
    logged = {(r["server"], r["term"]) for r in run.logged("term_changes") if r["t"] > begin}
    assert {(c.server, c.new) for c in run.facts.term_changes if c.old is not None} <= logged


def test_capture_without_raft_has_no_cluster() -> None:
    for file in ("dq1-dqlite-1.18.6.node4.pcap", "tls13-cowsql-0.22.1.pcap"):
        report = analyze(str(PCAPS / file))
        assert report.clusters == ()
        assert report.capture.messages == 0
