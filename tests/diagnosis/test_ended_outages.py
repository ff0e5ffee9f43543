"""An outage that is reported while it lasts is still reported after it has ended."""

import pytest

from raft_dissect import analyze
from raft_dissect.results.condition import conditions
from raft_dissect.wire.table import SPARE, STANDBY, VOTER
from tests.drills.stored import Diagnosed
from tests.support.build.absences import facts as facts_of
from tests.support.build.absences import missing, refused, without_server_2
from tests.support.build.heartbeats import beat, ms
from tests.support.build.scripts import Script, change
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def test_a_firewall_that_was_opened_after_the_operator_arrived():
    (finding,) = Diagnosed(27126, "at1.wire.arrival9").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("firewall", "fd77::5", True)


def test_a_stopped_follower_that_another_follower_tried_only_twice():
    (finding,) = Diagnosed(29131, "at1.wire.whole").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("server_down", "fd77::3", True)


def test_a_follower_that_was_away_for_the_first_seconds_of_the_capture():
    findings = Diagnosed(31156, "at1.wire.late").findings
    assert [bool(found["ended"]) for found in findings if found["kind"] == "server_unresponsive"] == [True]


def test_a_spare_that_refused_twice_and_accepted_half_a_minute_later():
    stem = TEST_DATA / "reported" / "spare-refused-twice"
    arguments = "--members", f"{stem}.yaml", f"{stem}.pcap.xz"
    assert "Server fd77::1 was down for up to 30.1 s" in run("report", *arguments).out
    assert run("health", *arguments).out.count("server fd77::1 was down") == 1


def test_an_unplugged_member_whose_own_capture_was_empty_meanwhile():
    (finding,) = Diagnosed(35314, "at5.wire.whole").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("peers_down", "fd77::5", True)


def test_a_firewall_that_shows_in_only_two_retransmissions():
    """The capture at the leader began 9 s after the follower's port was blocked, and 14 s before it was opened."""
    (finding,) = _alarms("ends-in-backoff")
    assert (finding.kind, finding.servers[0], bool(finding.ended)) == ("server_unresponsive", "f52b::b", True)


def test_a_former_leader_that_hung_before_the_capture_began():
    (finding,) = _alarms("hung-before-capture")
    assert (finding.kind, finding.servers[0], bool(finding.ended)) == ("silent_follower", "f185::a", True)


def test_a_follower_that_had_no_route_to_its_leader():
    (finding,) = Diagnosed(35411, "at2.wire.whole").alarms
    assert (finding["kind"], bool(finding["ended"])) == ("peers_down", True)


def test_a_host_that_was_switched_off_before_the_observer_got_a_firewall():
    """At the leader. Its own port is blocked 13 s after 10.77.1.1 went off, so it cannot tell whether that is back."""
    (finding,) = _findings("gone-then-own-firewall", "server_gone")
    assert (finding.servers[0], finding.may_continue) == ("10.77.1.1", True)


def test_a_slow_follower_whose_leader_was_then_paused_and_replaced():
    """At the leader, 10.77.0.3. Each write of 10.77.0.2 is delayed by 900 ms, and 10.77.0.1 completes the quorum."""
    report = analyze(TEST_DATA / "services/slow-follower.leader-paused.pcapng.xz")
    (finding,) = (found for found in report.findings if found.kind in ("slow_follower", "slow_disks"))
    assert (finding.kind, bool(finding.ended), finding.may_continue) == ("slow_follower", True, True)
    assert report.clusters[0].server(finding.servers[0]).host == "10.77.0.2"


def test_no_leader_between_a_crashed_one_and_that_of_the_next_term():
    """At one of seven members, which sees too few vote requests to rule out another leader by them."""
    alarms = Diagnosed(23103, "at6.wire.whole").alarms
    assert [bool(found["ended"]) for found in alarms if found["kind"] == "no_leader"] == [True]


def test_a_follower_whose_own_capture_has_so_many_slow_writes_that_they_are_usual():
    """Each write of 10.77.0.3 is delayed by 900 ms. It sees no other follower with which to compare its median."""
    assert [found.servers[0] for found in _findings("slow-follower.own", "slow_follower")] == ["10.77.0.3"]


def test_a_stalled_commit_after_a_promotion_and_a_fault_between_two_followers():
    """At a follower. The writes of the leader fail with EIO, a stand-by is killed, and fd77::1 gets a firewall."""
    assert [found.ended for found in _findings("stalled-commit.promotion", "commits_stalled")] == [None]


def test_a_client_that_waited_for_an_unplugged_leader_and_has_reconnected():
    """At a follower, which sees the new leader's commits, but not the writes of its clients."""
    (finding,) = _findings("clients-reconnect.follower", "stale_clients")
    assert finding.ended is not None
    assert "[fd77::2]:" in finding.text


def test_a_peer_that_rejected_connections_before_the_observer_began_to_drop_them():
    """At the leader. fd77::1 rejects them with ICMPv6, until 12 s later no attempt leaves the leader's host."""
    (finding,) = _findings("rejected-then-own-firewall", "firewall")
    assert (bool(finding.ended), finding.may_continue) == (True, True)
    assert "ICMP errors from fd77::1" in finding.text


@pytest.mark.parametrize(
    ("name", "outage"),
    [
        ("gone", "server 10.77.1.1 was unreachable"),
        ("rejected", "rejected traffic from server fd77::3 to server fd77::1"),
    ],
)
def test_the_observers_own_firewall_does_not_hide_the_earlier_outage_of_a_peer(name, outage):
    line = run("health", str(TEST_DATA / f"services/{name}-then-own-firewall.pcapng.xz")).out
    assert any(outage in clause and "no recovery was seen" in clause for clause in line.split(";"))


def _findings(name, kind):
    return [found for found in analyze(TEST_DATA / f"services/{name}.pcapng.xz").findings if found.kind == kind]


def _alarms(name):
    findings = analyze(TEST_DATA / "reported" / f"{name}.pcap.xz").findings
    return [finding for finding in findings if finding.severity != "note"]


def _encrypted(script):
    (facts,) = analyze(sealed(script.packets(), None, Sealing(TLS_1_3))).all_clusters
    return facts


def test_a_capture_that_paused_shows_no_outage():
    packets = sealed(beat(Script(), 0, 26_000, 2, 3).packets(), None, Sealing(TLS_1_3))
    (facts,) = analyze([packet for packet in packets if not 3000 <= ms(packet.time_ns) < 23_000]).all_clusters
    assert missing(facts) == []


def test_a_clock_that_jumps_forward_by_a_minute_shows_no_outage():
    script = beat(beat(Script(), 0, 3000, 2, 3), 63_000, 66_000, 2, 3)
    assert missing(_encrypted(script)) == []


def test_an_encrypted_follower_to_which_the_leader_had_no_route():
    script = without_server_2(beat(Script(), 0, 3000, 2, 3), 3000, 23_000)
    assert missing(_encrypted(beat(script, 23_000, 26_000, 2, 3))) == [("10.0.0.2", "unresponsive", 2902, 23_002)]


@pytest.mark.parametrize("later_role", [VOTER, STANDBY])
def test_a_voter_to_which_the_leader_had_no_route_whatever_its_later_role(later_role):
    script = Script().append(1, 3, 2, (0, 0), change(2, dict.fromkeys((1, 2, 3), VOTER)))
    beat(without_server_2(beat(script, 0, 3000, 2, 3), 3000, 23_000), 23_000, 26_000, 2, 3)
    script.append(1, 3, 2, (1, 2), change(2, {1: VOTER, 2: later_role, 3: VOTER}))
    assert missing(script.facts()) == [(2, "unresponsive", 2902, 23_002)]


def test_a_voter_that_was_demoted_after_a_silence_stays_reported_under_the_next_leader():
    script = Script().append(1, 3, 2, (0, 0), change(2, dict.fromkeys((1, 2, 3), VOTER)))
    without_server_2(beat(script, 0, 3000, 2, 3), 3000, 13_000)
    script.append(1, 3, 2, (1, 2), change(2, {1: VOTER, 2: SPARE, 3: VOTER}))
    without_server_2(script, 13_000, 15_000)
    for time in range(15_000, 17_000, 100):
        script.at(time).append(3, 1, 3, (2, 2)).wait(2).result(1, 3, 3, 2)
    assert missing(script.facts()) == [(2, "unresponsive", 2902, None)]


def test_each_period_in_which_a_follower_requested_votes_instead():
    script = beat(Script(), 0, 3000, 2, 3)
    for start in (3000, 23_000):
        for time in range(start, start + 8000, 2000):
            without_server_2(script.at(time).request_vote(2, 1, 3, pre=1), time, time + 2000)
        beat(script, start + 8000, start + 20_000, 2, 3)
    assert missing(script.facts()) == [(2, "cut_off", 3000, 11_000), (2, "cut_off", 23_000, 31_000)]


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_later_exit_does_not_turn_the_first_write_of_a_new_replica_into_an_outage(is_killed):
    """Server 2 is promoted after 5 s, responds once, and needs 8 s to persist the log."""
    script = beat(without_server_2(Script(), 0, 5000), 5000, 5100, 2, 3)
    beat(beat(script, 5100, 13_000, 3), 13_000, 20_000, 2, 3)
    if is_killed:
        without_server_2(script.at(20_000).kill(2), 20_000, 25_000)
    found = facts_of(script, *(refused(21_000, 22_000, 23_000, 24_000) if is_killed else ()))
    assert [kind for _, kind, *_ in missing(found)] == ["down"] * is_killed


def test_a_lone_earlier_record_does_not_deny_a_new_encrypted_replica_the_time_to_persist_its_log():
    """An API request of LXD can look like a Raft message. The promotion follows 9 s later."""
    script = without_server_2(Script(), 0, 4000).at(4000).append(1, 2, 2, (1, 1))
    beat(without_server_2(script, 4000, 13_000), 13_000, 15_000, 2, 3)
    beat(beat(script, 15_000, 23_000, 3), 23_000, 30_000, 2, 3)
    assert missing(_encrypted(script)) == []


def test_an_exit_that_only_two_refusals_show_stays_after_the_restart():
    """The former leader is in a restart loop. The capturing member tries it during two of its outages."""
    findings = analyze(TEST_DATA / "reported" / "exit-refused-twice.pcap.xz").findings
    assert [len(finding.evidence) for finding in findings if finding.kind == "server_restarted"] == [2]


def test_a_follower_that_never_responds_stays_unresponsive_when_it_requests_votes():
    """Large packets do not reach it. Its vote requests are 16 s apart, and the traced leader reconnects after 30 s."""
    (finding,) = Diagnosed(46559, "at3.process.late").alarms
    assert (finding["kind"], finding["ended"]) == ("server_unresponsive", None)


def test_a_vote_response_to_a_vacant_address_ends_no_outage():
    """The follower has moved to fd77::101. The traced leader writes its response to the socket for fd77::1."""
    findings = Diagnosed(46457, "at2.process+wire.whole").findings
    assert [finding["ended"] for finding in findings if finding["kind"] == "server_unresponsive"] == [None]


@pytest.mark.parametrize("successor", [1, 2])
def test_a_series_of_vote_requests_outlasts_the_leader_that_it_was_against(successor):
    """For 12 s leader 1 sends nothing to server 3, which requests votes. The successor leads from 70 s on."""
    script = Script()
    for step in range(160):
        leader, term = (1, 2) if step < 140 or successor == 1 else (2, 3)
        script.at(500 * step).append(leader, 3 - leader, term, (2, 1)).result(3 - leader, leader, term, 1)
        if step not in range(10, 34):
            script.append(leader, 3, term, (2, 1)).result(3, leader, term, 1)
        elif step % 6 == 4 and step > 10:
            script.request_vote(3, 1, 3, (2, 1), pre=1)
    (absence,) = analyze(script.packets()).clusters[0].absences
    assert (absence.server, absence.evidence, bool(absence.ended)) == (3, "campaign", True)


@pytest.mark.parametrize(
    ("name", "outage"),
    [
        pytest.param("leader-replaced.follower", "no leader for 4.", id="the leader lost its address"),
        pytest.param("late-vote-refusal", "no leader for 6.", id="it refused its successor after it was back"),
    ],
)
def test_the_replacement_of_a_briefly_isolated_leader_is_no_fault_of_the_observer(name, outage):
    found = run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out
    assert outage in found
    assert "listening address" not in found


def test_exits_that_reset_every_connection_do_not_interrupt_a_restart_loop():
    """LXD's server 2 is killed every 6 s. Three of five times, all its sockets have unread data."""
    findings = analyze(TEST_DATA / "reported/exits-with-resets.pcapng.xz").root_causes
    assert [(found.kind, found.ended) for found in findings if found.severity != "note"] == [("restart_loop", None)]


def test_the_search_for_the_leader_at_each_start_does_not_hide_a_restart_loop():
    """10.77.0.3 is killed every 6 s. After one start, a brief connection precedes its session by 250 ms."""
    line = run("health", str(TEST_DATA / "reported/restart-loop-at-follower.pcap.xz")).out
    assert "server 10.77.0.3 is in a restart loop" in line


@pytest.mark.parametrize(("seconds_since", "is_mentioned"), [(30, True), (150, False)])
def test_a_healthy_cluster_mentions_an_outage_for_two_minutes(seconds_since, is_mentioned):
    script = without_server_2(beat(Script(), 0, 3000, 2, 3), 3000, 23_000)
    (found,) = conditions(analyze(beat(script, 23_000, 23_000 + 1000 * seconds_since, 2, 3).packets()))
    assert found.state == "healthy"
    assert any(remark.startswith("server 2 was unresponsive for 20") for remark in found.remarks) == is_mentioned


def test_short_outages_stay_reported_although_only_flooded_packets_show_them():
    """At a stand-by of seven LXD members. fd77::1 loses its link for 4 s in every 6 s; nothing shows its replies."""
    report = analyze(TEST_DATA / "services/flapping-voter.at-standby.pcapng.xz")
    assert [(found.server, found.kind) for found in report.all_clusters[0].absences] == [("fd77::1", "gone")] * 2
