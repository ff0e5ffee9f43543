"""The judge of the drills flags made-up false output, and decides on evidence from the truth alone."""

from __future__ import annotations

import gzip
import socket
import struct
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.commands.exits import INTERNAL_ERROR
from tests.drills import commands
from tests.drills.checks import check_bystanders
from tests.drills.cluster import Answer
from tests.drills.plan import ADDRESS_FAULTS, PRODUCTS, SCENARIOS, draw, vary
from tests.drills.scene import Output, Scene
from tests.drills.score import Judged, passes
from tests.drills.situations import SITUATIONS
from tests.drills.truth import Claim, Fault, Member, Surroundings, Truth, View
from tests.drills.verdict import Verdict, judge
from tests.drills.views import extract

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from tests.drills.scene import Json

BEGIN, FAULT, ELECTED, LATE, END = 1000, 1010, 1015, 1025, 1060
AT_LATE = {"time": "1970-01-01T00:17:05.000000000Z"}
UNKNOWN = {"state": "unknown", "leader": None, "up": [], "missing": [], "may_fail": None}


def host(member: int) -> str:
    return f"10.77.0.{member}"


def fault(kind: str, *victims: int, end: float | None = None) -> Fault:
    return Fault(kind=kind, victims=list(victims), start=FAULT, in_effect=FAULT, end=end)


def leads(member: int, first: float, last: float, voters: Sequence[int] = (1, 2, 3), standby: bool = False) -> Claim:
    standbys = [4] if standby else []
    return Claim(member=member, first=first, last=last, leader=member, voters=list(voters), standbys=standbys)


def drill(*faults: Fault, claims: Sequence[Claim] = ()) -> Truth:
    """By default member 1 leads three voters throughout."""
    return Truth(
        seed=0,
        product="go-tls",
        scenario="",
        loaded=False,
        members=[Member(number=n, host=host(n), port=9000, id=10**18 + n, name=f"node{n}") for n in (1, 2, 3, 4)],
        faults=list(faults),
        claims=list(claims) or [leads(1, BEGIN - 10, END + 3)],
        views=[],
    )


def failover(kind: str) -> Truth:
    return drill(fault(kind, 1), claims=[leads(1, BEGIN - 10, FAULT), leads(2, ELECTED, END + 3)])


def quorum_lost() -> Truth:
    return drill(fault("kill", 2, 3), claims=[leads(1, BEGIN - 10, ELECTED)])


def finding(kind: str, *members: int, severity: str = "warning", text: str = "", effects: Sequence[Json] = ()) -> Json:
    return {"kind": kind, "severity": severity, "text": text, "servers": list(map(host, members)), "effects": effects}


def verdict(
    truth: Truth,
    *findings: Json,
    at: int = 1,
    source: str = "wire",
    begin: float = BEGIN,
    events: Sequence[Json] = (),
    **health: Any,
) -> Verdict:
    view = View(member=at, source=source, window="", file="", begin=begin, end=END)
    return judge(Scene(truth, view), Output(list(findings), UNKNOWN | health, list(events)))


@pytest.mark.parametrize(
    ("kind", "right", "wrong"),
    [
        ("kill", "server_down", "restart_loop"),
        ("stop", "server_down", "server_gone"),
        ("hang", "server_hung", "server_down"),
        ("unplug", "server_gone", "server_hung"),
        ("partition", "partition", "server_down"),
        ("blackhole", "partition", "server_hung"),
        ("drop", "firewall", "server_gone"),
        ("reject", "firewall", "server_down"),
        ("mtu", "large_packets_lost", "firewall"),
        ("loss", "retransmissions", "large_packets_lost"),
        ("crashloop", "restart_loop", "firewall"),
    ],
)
def test_cause_and_server_must_both_be_right(kind: str, right: str, wrong: str) -> None:
    truth = drill(fault(kind, 2))
    assert verdict(truth, finding(right, 2)) == Verdict(holds_evidence=True, missed=[], false=[])
    assert verdict(truth) == Verdict(holds_evidence=True, missed=[f"{kind} of 2"], false=[])
    assert verdict(truth, finding(wrong, 2))[1:] == ([f"{kind} of 2"], [f"report: {wrong} of 2 ({kind})"])
    assert verdict(truth, finding(right, 3))[1:] == ([f"{kind} of 2"], [f"report: {right} of 3 (healthy)"])


@pytest.mark.parametrize("name", [host(3), f"{host(3)}:9000", 10**18 + 3, "node3"])
def test_servers_are_recognised_by_any_name(name: object) -> None:
    assert verdict(drill(fault("kill", 2)), finding("server_down") | {"servers": [name]}).false


@pytest.mark.parametrize(
    ("kind", "end", "is_false"), [("kill", None, True), ("kill", LATE, False), ("crashloop", None, False)]
)
def test_a_server_is_not_back_while_its_fault_lasts(kind: str, end: float | None, is_false: bool) -> None:
    back = {"event": "server_back", "server": host(2), "kind": "down", "time_ns": LATE * 10**9}
    found = verdict(drill(fault(kind, 2, end=end)), events=[back]).false
    assert found == ["events: down of 2 ended before the fault"] * is_false


def test_a_finding_that_ends_before_its_fault_must_say_that_it_may_continue() -> None:
    truth = drill(fault("crashloop", 2))
    loop = finding("restart_loop", 2) | {"ended": AT_LATE}
    assert verdict(truth, loop).false == ["report: restart_loop of 2 ended before the fault"]
    assert verdict(truth, loop | {"may_continue": True}).false == []


def test_the_report_must_keep_an_outage_that_was_an_event() -> None:
    truth = drill(fault("kill", 2, end=LATE))
    events = [{"event": "server_missing", "server": host(2), "kind": "down", "time_ns": FAULT * 10**9}]
    assert verdict(truth, events=events).false == ["report: down of 2 vanished"]
    assert verdict(truth, finding("server_restarted", 2, severity="note"), events=events).false == []


def test_the_report_must_keep_a_loss_of_contact_whichever_end_was_faulty() -> None:
    events = [finding("peers_down", 1, 2) | {"event": "finding_begun", "time_ns": FAULT * 10**9}]
    assert "report: peers_down of 1 vanished" in verdict(drill(fault("unplug", 2, end=LATE)), events=events).false


def test_only_the_first_two_alarms_name_a_cause() -> None:
    truth, cause, other = drill(fault("kill", 2)), finding("server_down", 2), finding("failed_connections", 2)
    assert verdict(truth, finding("begun_midway", severity="note"), other, cause).is_named
    assert not verdict(truth, other, other, cause).is_named
    assert not verdict(truth, cause | {"severity": "note"}).is_named
    assert not verdict(truth, other, cause | {"caused_by": 0}).is_named


def test_two_faults_must_both_be_named() -> None:
    truth = drill(fault("kill", 2), fault("hang", 4), claims=[leads(1, BEGIN - 10, END + 3, standby=True)])
    assert verdict(truth, finding("server_down", 2)).missed == ["hang of 4"]
    assert verdict(truth, finding("server_down", 2), finding("server_hung", 4)).is_named


def test_a_lost_quorum_must_be_named_and_not_denied() -> None:
    down = finding("server_down", 2)
    assert verdict(quorum_lost(), down).missed == ["the lost quorum"]
    assert verdict(quorum_lost(), finding("no_leader", 1), down) == Verdict(True, [], [])
    assert verdict(quorum_lost(), down | {"text": "One more failure loses quorum."}).false
    assert verdict(quorum_lost(), leader=host(1)).false == ["health: leader 1"]


@pytest.mark.parametrize("kind", ["hang", "unplug", "partition"])
def test_the_process_alone_shows_only_that_a_peer_is_unresponsive(kind: str) -> None:
    truth = drill(fault(kind, 2))
    assert verdict(truth, finding("server_unresponsive", 2), source="process") == Verdict(True, [], [])
    assert not verdict(truth, finding("server_unresponsive", 2), source="process+wire").is_named
    for claim in ("server_hung", "server_gone", "firewall"):
        assert verdict(truth, finding(claim, 2), source="process").false


def test_the_exit_of_the_watched_process_proves_nothing_about_its_peers() -> None:
    truth, watched = drill(fault("kill", 2)), {"at": 2, "source": "process"}
    assert verdict(truth, finding("process_exited", 2), **watched) == Verdict(True, [], [])
    assert verdict(truth, finding("server_down", 1), **watched).false == ["report: server_down of 1 (healthy)"]
    assert verdict(truth, state="no_leader", **watched).false == ["health: no leader"]
    assert verdict(truth, finding("process_exited", 1), source="process").false


def test_a_member_that_is_cut_off_may_suspect_the_links_to_its_peers_but_not_their_processes() -> None:
    truth = drill(fault("partition", 2))
    assert verdict(truth, finding("server_gone", 1), at=2, state="unknown") == Verdict(True, [], [])
    assert verdict(truth, finding("server_down", 1), at=2).false


def test_a_member_that_is_cut_off_may_not_claim_that_the_others_have_no_leader() -> None:
    truth = drill(fault("partition", 2))
    assert verdict(truth, finding("server_gone", 1), at=2, state="no_leader").false == ["health: no leader"]


@pytest.mark.parametrize(
    "false",
    [
        finding("slow_follower", 3),
        finding("no_leader", 1, 2),
        finding("server_restarted", 3, severity="note"),
        finding("server_down", 2, effects=[finding("restart_loop", 3)]),
    ],
)
def test_false_findings_beside_the_right_one(false: Json) -> None:
    assert verdict(drill(fault("kill", 2)), finding("server_down", 2), false).false


def test_a_healthy_cluster_gets_no_warning() -> None:
    assert verdict(drill(), finding("begun_midway", 1, severity="note"), state="healthy") == Verdict(True, [], [])
    assert verdict(drill(), finding("slow_disks"), state="healthy").false == ["report: slow_disks in a healthy cluster"]
    assert verdict(drill(), state="degraded")[1:] == (["healthy"], ["health: degraded in a healthy cluster"])


@pytest.mark.parametrize(
    ("health", "false"),
    [
        ({"state": "degraded", "leader": host(2), "may_fail": 0, "up": [host(2), host(3)]}, []),
        ({"missing": [{"server": host(1), "kind": "down"}]}, []),
        ({"state": "healthy"}, ["health: healthy"]),
        ({"state": "no_leader"}, ["health: no leader"]),
        ({"leader": host(1)}, ["health: leader 1"]),
        ({"may_fail": 1}, ["health: 1 may fail"]),
        ({"up": [host(1)]}, ["health: 1 is up"]),
        ({"missing": [{"server": host(1), "kind": "hung"}]}, ["health: server_hung of 1 (kill)"]),
        ({"missing": [{"server": host(2), "kind": "down"}]}, ["health: server_down of 2 (healthy)"]),
    ],
)
def test_health_after_a_failover(health: Json, false: list[str]) -> None:
    assert verdict(failover("kill"), at=3, **health).false == false


@pytest.mark.parametrize(
    ("event", "is_false"),
    [
        ({"event": "leader", "leader": host(2)}, False),
        ({"event": "leader", "leader": host(3)}, True),
        ({"event": "server_missing", "server": host(1), "kind": "down"}, False),
        ({"event": "server_missing", "server": host(1), "kind": "down", "time_ns": BEGIN * 10**9}, True),
        ({"event": "server_missing", "server": host(2), "kind": "gone"}, True),
        ({"event": "follower_silent", "follower": host(3), "leader": host(2)}, True),
        ({"event": "restart", "server": host(1)}, True),
        ({"event": "quorum_lost"}, True),
        ({"event": "finding_begun", **finding("server_down", 1)}, False),
        ({"event": "finding_begun", **finding("restart_loop", 2)}, True),
    ],
)
def test_events_after_a_failover(event: Json, is_false: bool) -> None:
    events = [{"time_ns": LATE * 10**9} | event]
    assert bool(verdict(failover("kill"), finding("server_down", 1), at=2, events=events).false) == is_false


@pytest.mark.parametrize(
    ("truth", "view", "holds_evidence"),
    [
        (drill(fault("kill", 2)), {"at": 1, "begin": LATE}, True),
        (drill(fault("kill", 2)), {"at": 3}, False),
        (drill(fault("kill", 2)), {"at": 2}, False),
        (failover("kill"), {"at": 3}, True),
        (failover("kill"), {"at": 3, "begin": LATE}, False),
        (failover("kill"), {"at": 2, "begin": LATE}, True),
        (drill(fault("drop", 2)), {"at": 2, "begin": LATE}, True),
        (drill(fault("loss", 2)), {"source": "process"}, False),
        (drill(fault("hang", 2, end=LATE)), {}, True),
        (drill(fault("hang", 2, end=LATE)), {"begin": LATE}, False),
        (drill(), {"at": 2}, False),
    ],
)
def test_evidence_depends_on_the_vantage_point(truth: Truth, view: Json, holds_evidence: bool) -> None:
    assert verdict(truth, **view).holds_evidence == holds_evidence


def test_a_leader_counts_from_before_its_first_answer_unless_a_member_denied_it() -> None:
    slow = [leads(1, BEGIN - 10, FAULT), leads(2, END - 10, END + 3)]
    denial = Claim(member=2, first=FAULT, last=END - 11, leader=None, voters=[1, 2, 3], standbys=[])
    events = [{"event": "leader", "leader": host(2), "time_ns": ELECTED * 10**9}]
    assert not verdict(drill(fault("kill", 1), claims=slow), at=3, events=events).false
    assert verdict(drill(fault("kill", 1), claims=[*slow, denial]), at=3, events=events).false


def test_events_may_be_provisional_but_findings_may_not() -> None:
    truth, time = drill(fault("drop", 2)), {"time_ns": ELECTED * 10**9}
    final, missing = finding("firewall", 2), {"event": "server_missing", "server": host(2), "kind": "gone"}
    assert not verdict(truth, final, events=[missing | time]).false
    assert verdict(truth, final, events=[{"event": "finding_begun", **finding("server_gone", 2), **time}]).false


@pytest.mark.parametrize(("seen", "is_false"), [(LATE + 1, False), (ELECTED, True)])
def test_an_effect_is_dated_by_its_own_evidence(seen: float, is_false: bool) -> None:
    """A second server stops long after the cluster has lost its leader."""
    truth = drill(fault("kill", 1), replace(fault("kill", 3), start=LATE, in_effect=LATE))
    effect = finding("server_down", 3) | {"evidence": [{"time": datetime.fromtimestamp(seen, UTC).isoformat()}]}
    event = finding("server_down", 1, effects=[effect]) | {"event": "finding_begun", "time_ns": FAULT * 10**9}
    assert bool(verdict(truth, finding("server_down", 1), at=2, events=[event]).false) == is_false


def test_a_server_that_is_back_is_not_missing() -> None:
    follows = Claim(member=2, first=LATE + 1, last=END + 3, leader=1, voters=[1, 2, 3], standbys=[])
    truth = drill(fault("kill", 2, end=LATE), claims=[leads(1, BEGIN - 10, END + 3), follows])
    assert verdict(truth, finding("server_down", 2), state="healthy") == Verdict(True, [], [])
    assert verdict(truth, missing=[{"server": host(2), "kind": "down"}]).false == ["health: 2 is still missing"]


def test_roles_are_those_of_the_time() -> None:
    replaced = [leads(1, BEGIN - 10, LATE - 1, standby=True), leads(1, LATE, END + 3, voters=(1, 3, 4))]
    truth = drill(fault("hang", 2), claims=replaced)
    assert verdict(truth).holds_evidence
    assert verdict(truth, begin=LATE, state="healthy", may_fail=1) == Verdict(False, [], [])


@pytest.mark.parametrize("main", [lambda _: 1 // 0, lambda _: INTERNAL_ERROR])
def test_a_crash_of_a_command_counts_as_a_false_statement(
    main: object, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(commands, "main", main)
    view = View(member=2, source="wire", window="", file="", begin=BEGIN, end=END)
    assert len(judge(Scene(drill(), view), commands.diagnose(tmp_path)).false) == 3


def test_a_late_view_is_cut_by_time(tmp_path: Path) -> None:
    header, packets = bytes(24), [struct.pack("<IIII", second, 0, 1, 1) + b"x" for second in (BEGIN, LATE + 1, END + 1)]
    (tmp_path / "at1.pcap.gz").write_bytes(gzip.compress(header + b"".join(packets)))
    view = View(member=1, source="wire", window="late", file="at1.pcap.gz", begin=LATE, end=END)
    path, last_packet = extract(tmp_path, view, tmp_path)
    assert (path.read_bytes(), last_packet) == (header + packets[1], LATE + 1)


def test_seeds_are_reproducible_and_cover_everything() -> None:
    plans = [draw(seed) for seed in range(1, 101)]
    assert plans == [draw(seed) for seed in range(1, 101)]
    assert {plan.scenario for plan in plans} == {*SCENARIOS, *ADDRESS_FAULTS}
    assert Counter(plan.product for plan in plans) == dict(zip(PRODUCTS, (50, 20, 20, 10), strict=True))
    assert {plan.members for plan in plans} == {3, 4, 5}


def test_truth_round_trips_through_its_file(tmp_path: Path) -> None:
    failover("kill").save(tmp_path)
    assert Truth.load(tmp_path) == failover("kill")


def test_a_situation_is_named_by_its_own_kinds_and_other_warnings_are_false() -> None:
    truth = drill(fault("slow-link", 2))
    assert verdict(truth, finding("lagging_follower", 2)) == Verdict(True, [], [])
    assert verdict(truth, finding("write_failed", 2)).false == ["report: write_failed of 2 (not true of slow-link)"]
    assert verdict(truth, finding("lagging_follower", 3))[1:] == (
        ["slow-link of 2"],
        ["report: lagging_follower of 3 (healthy)"],
    )
    assert verdict(truth, state="healthy", may_fail=1).false == ["health: healthy", "health: 1 may fail"]


def test_a_held_lock_rules_out_healthy_only_where_clients_are_readable() -> None:
    truth, health = drill(fault("lock-held", 2)), {"state": "healthy", "may_fail": 1, "writes_succeed": True}
    assert verdict(truth, source="process", **health).false == ["health: healthy", "health: writes succeed"]
    assert verdict(truth, source="wire", **health) == Verdict(False, [], [])


def test_a_catch_up_that_ends_is_no_disk_fault() -> None:
    truth = drill(fault("catch-up", 2, end=LATE), claims=[leads(1, BEGIN - 10, END + 3)])
    assert verdict(truth, finding("slow_catch_up", 2), state="healthy").false == []
    assert verdict(truth, finding("slow_catch_up", 2, text="Its disk is slow.")).false


def test_noise_is_judged_as_a_healthy_cluster() -> None:
    truth = drill(fault("probes", 2))
    assert verdict(truth, state="healthy", may_fail=1) == Verdict(True, [], [])
    assert verdict(truth, finding("handshakes_aborted", 2)).false == ["report: handshakes_aborted in a healthy cluster"]


def test_a_situations_cause_is_false_for_another_fault() -> None:
    false = verdict(drill(fault("hang", 2)), finding("handshakes_aborted", 2)).false
    assert false == ["report: handshakes_aborted as the cause of hang"]


@pytest.mark.parametrize("kind", ["stale_clients", "writes_failing"])
def test_client_impact_is_accepted_only_while_clients_were_affected(kind: str) -> None:
    truth, still = failover("unplug"), finding(kind, 1)
    truth.failed_writes = {"3": [ELECTED]}
    assert verdict(truth, still, at=2).false
    assert not verdict(truth, still | {"ended": AT_LATE}, at=2).false
    truth.failed_writes = {"3": [ELECTED, END - 1]}
    assert not verdict(truth, still, at=2).false


def test_other_situations_than_address_faults_are_drawn_only_on_request() -> None:
    seeds = range(1, len(SITUATIONS) + 1)
    faults = {name for name, situation in SITUATIONS.items() if situation.naming}
    assert {draw(seed, scenario="situation").scenario for seed in seeds} == faults
    assert {draw(seed, scenario="healthy").scenario for seed in seeds} == {"none", "overload", *SITUATIONS} - faults
    assert {draw(seed).scenario for seed in seeds} <= {*SCENARIOS, *ADDRESS_FAULTS}


def test_each_fault_meets_all_surroundings() -> None:
    plans = [vary(draw(seed, product="go-tls")) for seed in range(1, 2001)]
    assert {plan.members for plan in plans} == set(range(1, 8))
    for scenario in (*SCENARIOS, *ADDRESS_FAULTS):
        drawn = [plan.surroundings for plan in plans if plan.scenario == scenario]
        assert {each.addressing for each in drawn} == {"ipv4", "ipv6", "names-ipv4", "names-ipv6"}
        assert {each.latency_ms for each in drawn} >= {None, 20, 2000}
        assert {each.has_member_list for each in drawn} == {False, True}
        assert {each.arrival_seconds for each in drawn} >= {3, 130}


def test_a_small_cluster_has_the_victims_of_its_plan() -> None:
    roles = {1: {"leader", "all"}, 2: {"leader", "non-voter", "all"}}
    for plan in (vary(draw(seed)) for seed in range(1, 1001)):
        victims = [step.whom for step in plan.steps]
        assert len(set(victims)) == len(victims)
        assert set(victims) <= roles.get(plan.members, set(victims))
        assert "standby" not in victims or plan.roles[1] > 0


@pytest.mark.parametrize("name", ["fd77::3", "[fd77::3]:9000", "fd77::103", "node3.lab.test", "node3.lab.test:9000"])
def test_servers_are_recognised_by_ipv6_address_and_dns_name(name: str) -> None:
    truth = drill(fault("kill", 2))
    truth.members[2] = replace(truth.members[2], host="fd77::3", dns_name="node3.lab.test")
    assert verdict(truth, finding("server_down") | {"servers": [name]}).blames_healthy
    assert verdict(truth, finding("slow_follower", text=f"Server {name} is slow.")).blames_healthy


def test_a_follower_holds_evidence_only_after_its_election_timeout() -> None:
    truth = drill(fault("hang", 1, end=FAULT + 20))
    assert verdict(truth, at=3).holds_evidence
    assert not verdict(replace(truth, surroundings=Surroundings(latency_ms=1000)), at=3).holds_evidence


def test_a_spare_neither_leaves_nor_sees_evidence() -> None:
    assert not verdict(drill(fault("kill", 4))).holds_evidence
    assert not verdict(failover("kill"), at=4).holds_evidence
    assert verdict(drill(fault("kill", 4)), finding("server_down", 2)).blames_healthy


def test_a_member_whose_address_changed_must_not_blame_its_peers() -> None:
    truth = drill(fault("address-changed", 2))
    assert verdict(truth, finding("server_unresponsive", 1), at=2).blames_healthy
    assert verdict(truth, at=2, state="no_leader").false == ["health: no leader"]
    assert not verdict(truth, finding("server_moved", 2), at=2).false


@pytest.mark.parametrize(
    ("missed", "false", "reason", "expected"),
    [(30, 5, "health: healthy", True), (31, 0, "", False), (0, 6, "x", False), (0, 1, "x of 2 (healthy)", False)],
)
def test_thresholds(missed: int, false: int, reason: str, expected: bool) -> None:
    verdicts = [Verdict(True, ["kill"] * (n < missed), [reason] * (n < false)) for n in range(1000)]
    assert passes([Judged("", drill(), None, each) for each in verdicts]) == expected


@pytest.mark.parametrize(
    ("stall", "leader", "victims", "reason"),
    [(0, 1, [2], None), (3, 1, [2], "stalled"), (0, 3, [2], "lost its leadership"), (0, None, [2, 3], None)],
)
def test_a_recording_with_a_fault_of_its_own_is_discarded(
    stall: int, leader: int | None, victims: list[int], reason: str | None
) -> None:
    times = [time for time in range(BEGIN, END + 1) if not LATE < time <= LATE + stall]
    answers = [Answer(time, 1 if time < LATE else leader, (1, 2, 3), ()) for time in times]
    cluster = SimpleNamespace(network=SimpleNamespace(hosts=(1, 2, 3)), answers=lambda _: answers)
    with pytest.raises(OSError, match=reason) if reason else nullcontext():
        check_bystanders(draw(1, product="go-tls", scenario="kill"), cluster, [fault("kill", *victims)], BEGIN, END)


def test_the_judge_resolves_only_the_names_of_the_recording() -> None:
    with commands.resolving({"node1.lab.test": "fd77::1"}):
        assert socket.getaddrinfo("node1.lab.test", 9000)[0][4][0] == "fd77::1"
        with pytest.raises(socket.gaierror):
            socket.getaddrinfo("localhost", 9000)


def test_a_lost_quorum_and_a_silent_leader_need_a_fault_that_explains_them() -> None:
    assert not verdict(quorum_lost(), finding("no_quorum", 2, 3)).false
    assert verdict(failover("kill"), finding("no_quorum", 1), at=2).false
    assert not verdict(drill(fault("hang", 2)), finding("leader_silent", 1), at=2).false
    assert verdict(drill(fault("hang", 2)), finding("leader_silent", 1), at=3).blames_healthy


def test_writes_fail_during_an_election_that_is_shorter_than_the_slack() -> None:
    electing = Claim(member=2, first=END - 5, last=END - 4, leader=None, voters=[1, 2, 3], standbys=[])
    claims = [leads(1, BEGIN - 10, END - 6), leads(2, END - 3, END + 3)]
    assert verdict(drill(fault("crashloop", 1), claims=claims), writes_succeed=False).false
    assert not verdict(drill(fault("crashloop", 1), claims=[*claims, electing]), writes_succeed=False).false
