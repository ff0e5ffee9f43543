"""The gate emits the differences between successive diagnoses, which these tests script second by second."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from raft_dissect.cluster.facts import Absence, Leaderless, Leadership, Rebinding
from raft_dissect.events import gate
from raft_dissect.events.certain import Horizon
from tests.support.build.facts import FINDING, NOTHING, at

DOWN = FINDING._replace(kind="server_down")
UNRESPONSIVE = FINDING._replace(kind="server_unresponsive")
SLOW_TIMERS = NOTHING._replace(election_timeout_seconds=30.0)
"""With dqlite's network latency set to 2 s, heartbeats are 3 s apart."""


@pytest.fixture
def findings(monkeypatch: pytest.MonkeyPatch):
    """Each letter is the diagnosis of one second: `d`own, `u`nresponsive, or `-` for nothing."""
    monkeypatch.setattr(gate, "is_blind", lambda _: False)
    monkeypatch.setattr(gate, "diagnose_cluster", lambda _, evidence: evidence.found)

    def emitted(script: str, facts=NOTHING) -> list[tuple[object, ...]]:
        own, found = gate.Gate(), []
        for second, letter in enumerate(script):
            evidence = SimpleNamespace(end=at(second), found={"d": [DOWN], "u": [UNRESPONSIVE], "-": []}[letter])
            events = own.findings(facts, evidence, 0, is_last=False)
            found += [(second, event.kind, event.fact.kind, event.superseded_by) for event in events]
        return found

    return emitted


def outages(own: gate.Gate, facts, second: float, *absences: Absence) -> list[tuple[str, object]]:
    facts = facts._replace(absences=absences)
    own.follow(facts, ())
    events = own.outages(facts, Horizon(at(second).time_ns, 0), 0)
    return [(event.kind, getattr(event.fact, "server", None)) for event in events]


def absent(server, kind: str, begun: float, ended: float | None = None) -> Absence:
    return Absence(server, kind, at(begun), at(begun), ended and at(ended))


def test_a_finding_that_flickers_is_not_emitted(findings) -> None:
    assert findings("ddd-ddd-ddd-") == []


def test_a_finding_that_vanishes_for_a_moment_is_neither_ended_nor_repeated(findings) -> None:
    assert findings("dddd--dddd----") == [
        (3, "finding_begun", "server_down", None),
        (13, "finding_ended", "server_down", None),
    ]


@pytest.mark.parametrize("news", [{}, {"evidence": (at(1), at(12))}, {"summary": "it was down for up to 14 s"}])
def test_a_finding_whose_end_moves_is_repeated_only_if_it_says_more(monkeypatch, news) -> None:
    """A late retransmission can postpone the end of an outage."""
    past = DOWN._replace(evidence=(at(1),), ended=at(5))
    moved = past._replace(ended=at(15), **news)
    monkeypatch.setattr(gate, "is_blind", lambda _: False)
    monkeypatch.setattr(gate, "diagnose_cluster", lambda _, evidence: [past if evidence.end < at(15) else moved])
    own = gate.Gate()
    polls = (own.findings(NOTHING, SimpleNamespace(end=at(second)), 0, is_last=False) for second in range(5, 25))
    assert [event.kind for events in polls for event in events].count("finding_begun") == 1 + bool(news)


def test_a_vague_finding_stays_open_until_its_cause_is_confirmed(findings) -> None:
    assert findings("uuuu--dddd") == [
        (3, "finding_begun", "server_unresponsive", None),
        (9, "finding_begun", "server_down", None),
        (9, "finding_ended", "server_unresponsive", "server_down"),
    ]


@pytest.mark.parametrize("is_over", [False, True])
def test_a_move_that_loses_its_proof_is_resolved_only_if_the_address_works_again(monkeypatch, is_over: bool) -> None:
    moved = FINDING._replace(kind="server_moved")
    doubt = Rebinding(2, "10.0.0.2", "new_host", at(0), at(20), is_proven=False, is_over=is_over)
    facts = NOTHING._replace(leaders=(Leadership(1, 1, at(0), at(20), "capture_end"),), rebindings=(doubt,), end=at(20))
    monkeypatch.setattr(gate, "is_blind", lambda _: False)
    monkeypatch.setattr(gate, "diagnose_cluster", lambda _, evidence: [moved] if evidence.end < at(5) else [])
    own = gate.Gate()
    polls = [own.findings(facts, SimpleNamespace(end=at(second)), 0, is_last=False) for second in range(12)]
    ends = [event.fact.may_continue for events in polls for event in events if event.kind == "finding_ended"]
    assert ends == [not is_over]


def test_with_slow_timers_a_finding_must_outlast_four_heartbeats(findings) -> None:
    assert findings("u" * 15, SLOW_TIMERS) == [(13, "finding_begun", "server_unresponsive", None)]


@pytest.mark.parametrize(
    ("facts", "kind", "seconds"),
    [(NOTHING, "down", 2), (NOTHING, "unresponsive", 4), (SLOW_TIMERS, "down", 7), (SLOW_TIMERS, "unresponsive", 14)],
)
def test_the_delay_of_a_missing_server_follows_the_timers(facts, kind: str, seconds: int) -> None:
    own = gate.Gate()
    assert outages(own, facts, 30 + seconds - 0.1, absent(2, kind, 30)) == []
    assert outages(own, facts, 30 + seconds, absent(2, kind, 30)) == [("server_missing", 2)]


def test_an_outage_whose_cause_changes_is_emitted_once() -> None:
    own, hung = gate.Gate(), absent(2, "hung", 30, 40)
    assert outages(own, NOTHING, 35, absent(2, "hung", 30)) == [("server_missing", 2)]
    assert outages(own, NOTHING, 45, hung, absent(2, "down", 40)) == []
    assert outages(own, NOTHING, 50, hung, absent(2, "down", 40, 49)) == [("server_back", 2)]
    assert outages(own, NOTHING, 51, hung, absent(2, "down", 40, 49)) == []


def test_an_unresponsive_server_is_not_back_because_of_a_single_message() -> None:
    own, first = gate.Gate(), absent(2, "unresponsive", 30, 40)
    assert outages(own, NOTHING, 35, absent(2, "unresponsive", 30)) == [("server_missing", 2)]
    assert outages(own, NOTHING, 41, first) == []
    assert outages(own, NOTHING, 45, first, absent(2, "unresponsive", 41)) == []
    assert outages(own, NOTHING, 57, first, absent(2, "unresponsive", 41, 50)) == [("server_back", 2)]


def test_an_outage_that_began_in_encrypted_traffic_ends_under_the_id_of_its_server() -> None:
    by_host = tuple(server._replace(name=f"10.0.0.{server.name}") for server in NOTHING.servers)
    by_id = NOTHING._replace(servers=tuple(server._replace(host=f"10.0.0.{server.name}") for server in NOTHING.servers))
    estimated, readable = gate.Gate(), gate.Gate()
    assert outages(estimated, NOTHING._replace(servers=by_host), 35, absent("10.0.0.2", "down", 30))
    assert readable.follow(by_id, [estimated]) == []
    assert outages(readable, by_id, 40, absent(2, "down", 30)) == []
    assert outages(readable, by_id, 45, absent(2, "down", 30, 44)) == [("server_back", 2)]


def test_quorum_is_lost_only_when_the_diagnosis_finds_no_leader() -> None:
    own, both = gate.Gate(), (absent(2, "down", 30), absent(3, "down", 30))
    assert outages(own, NOTHING, 33, *both) == [("server_missing", 2), ("server_missing", 3)]
    leaderless = NOTHING._replace(leaderless=(Leaderless(at(30), at(34), "unknown", "capture_end"),))
    assert outages(own, leaderless, 34, *both) == [("quorum_lost", None)]
