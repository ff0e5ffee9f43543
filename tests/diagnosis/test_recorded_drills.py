"""Faults on real clusters, as seen from one member: the cause is named, and nothing false is reported."""

import random
from datetime import datetime

import pytest

from tests.drills.commands import COMMANDS
from tests.drills.judging import judge_view
from tests.drills.stored import Diagnosed
from tests.drills.truth import Truth
from tests.support.drive.command import run
from tests.support.effort import EVERY
from tests.support.paths import TEST_DATA

TRUTHS = {folder: Truth.load(folder) for folder in sorted((TEST_DATA / "drills").iterdir())}
VIEWS = {f"{folder.name}.{view.name}": (folder, view) for folder, truth in TRUTHS.items() for view in truth.views}
EVENTS_SHARE = 0.1
LONG_SECONDS = 90


@pytest.mark.parametrize("name", VIEWS)
def test_report_health_and_events_agree_with_the_injected_fault(name):
    """`events` takes three quarters of the time, so only thorough runs have it for every view, and for long ones."""
    folder, view = VIEWS[name]
    is_sampled = EVERY or (view.end - view.begin < LONG_SECONDS and random.Random(name).random() < EVENTS_SHARE)
    _, failure = judge_view(folder, TRUTHS[folder], view, commands=COMMANDS if is_sampled else ("report", "health"))
    assert failure == ""


@pytest.mark.parametrize("view", ["at1.wire.late", "at2.wire.late"])
def test_the_search_for_a_killed_sole_voter_confirms_the_member_list(view):
    assert Diagnosed(28243, view).health["state"] == "no_leader"


def test_a_quorum_that_was_lost_for_less_than_a_slow_election_timeout_is_reported():
    """A firewall dropped the responses to the leader for 16 s. The election timeout is 30 s."""
    assert "no_quorum" in [finding["kind"] for finding in Diagnosed(26045, "at3.process.whole").alarms]


def test_a_member_has_no_address_conflict_with_itself():
    """10.77.0.1 has moved to another host. The member's host keeps its second address, 10.77.0.101."""
    (conflict,) = Diagnosed(25002, "at1.wire.whole").alarms
    assert "10.77.0.101" not in conflict["text"]


def test_a_candidate_without_responses_is_not_told_to_capture_both_directions():
    """Another host has its address. The capture holds the peers' ACKs."""
    assert "capture on another server" in str(Diagnosed(35137, "at1.process+wire.late").health)


def test_the_early_vote_requests_of_a_long_outage_never_count_as_a_return():
    """A firewall drops the packets to server 2 throughout. It requests votes seven times."""
    events = [event["event"] for event in Diagnosed(46409, "at1.process+wire.late").events]
    assert (events.count("server_missing"), events.count("server_back")) == (1, 0)


def test_the_mac_address_of_a_router_shows_no_address_conflict():
    """Each member sends through a NAT router, and gets the responses directly. The leader is killed."""
    assert "address_conflict" not in [event.get("kind") for event in Diagnosed(47008, "at2.wire.whole").events]


def test_the_responses_of_others_behind_nat_do_not_bring_a_hung_leader_back():
    assert "server_back" not in [event["event"] for event in Diagnosed(47002, "at3.wire.whole").events]


def test_a_hung_server_is_not_excused_by_a_backlog_that_no_leader_was_seen_to_send():
    """The capture is at a follower, and begins after the former leader hung."""
    events = Diagnosed(46109, "at3.wire.late").events
    assert [event["kind"] for event in events if event["event"] == "server_missing"] == ["hung"]


@pytest.mark.parametrize(("seed", "view"), [(46637, "at2.process.late"), (46757, "at3.process+wire.late")])
def test_a_member_whose_own_outage_has_just_ended_blames_no_peer(seed, view):
    """The capture begins as its link recovers. Some peers are still in TCP's backoff, while others respond."""
    output = Diagnosed(seed, view)
    assert "server_missing" not in [event["event"] for event in output.events]
    assert [finding["kind"] for finding in output.alarms] == ["peers_down"]


def test_a_firewall_is_named_although_nat_hides_whom_it_rejects():
    """The three followers send through 10.77.0.254, which is not a fifth member."""
    output = Diagnosed(47213, "at2.wire.whole")
    (finding,) = output.alarms
    assert "has rejected traffic from 10.77.0.254 to server 10.77.0.2" in finding["text"]
    assert "10.77.0.254" not in str(output.health)


def test_an_encrypted_catch_up_stays_in_the_report_once_it_has_finished():
    """The follower's link was throttled until 13 s into the capture."""
    (finding,) = Diagnosed(47105, "at1.wire.late").alarms
    assert (finding["kind"], finding["servers"][0]) == ("slow_catch_up", "10.77.0.1")
    assert finding["ended"]


def test_a_series_of_vote_requests_stays_in_the_report_although_the_leader_responded_to_one():
    """The capture begins as a partition ends. Server 3 requests votes three times in 8 s, and then follows."""
    (finding,) = Diagnosed(47526, "at2.process.late").alarms
    assert finding["kind"] == "server_unresponsive"
    assert finding["ended"]


def test_flooded_keep_alives_do_not_make_an_unplugged_leader_the_capture_point():
    """Its link would then seem to work in one direction. With slow timers, no other packet is due for 30 s."""
    assert "lost_one_way" not in [event.get("kind") for event in Diagnosed(47638, "at1.wire.whole").events]


def test_a_candidate_that_is_receiving_a_snapshot_is_not_cut_off():
    assert [finding["kind"] for finding in Diagnosed(47110, "at3.health.late").alarms] == ["lagging_follower"]


def test_a_follower_mentions_the_peer_whose_certificate_it_rejects():
    """The certificate of server 1 has expired. Server 3 follows server 2."""
    (capture,) = (TEST_DATA / "drills").glob("47120-*/at3.health.late.*")
    assert (
        "TLS handshakes between server 10.77.0.3 and server 10.77.0.1 keep failing" in run("health", str(capture)).out
    )


def test_three_members_with_two_voters_are_not_healthy_at_a_follower():
    """The third member never catches up, which only the leader sees."""
    health = Diagnosed(47106, "at3.health.late").health
    assert health["state"] == "unknown"
    assert "only 2 of the 3 members are voters" in health["reason"]


def test_a_follower_that_waits_for_its_snapshot_claims_no_outage_of_the_cluster():
    """Server 1 leads throughout. Its heartbeats wait behind one snapshot after another, so server 3 requests votes."""
    output = Diagnosed(47422, "at3.probe.late")
    assert [finding["kind"] for finding in output.alarms] == ["slow_catch_up"]
    assert "is still receiving a large transfer from server 10.77.0.1" in output.health["reason"]


def test_a_member_whose_handshakes_fail_is_not_said_to_get_no_connections():
    assert [finding["kind"] for finding in Diagnosed(47426, "at2.probe.late").alarms] == ["handshakes_aborted"]


@pytest.mark.parametrize(
    ("seed", "view", "seconds"),
    [(47424, "at1.wire.whole", 8.8), (47424, "at3.wire.whole", 8.8), (48206, "at3.wire.whole", 17)],
)
def test_the_tls_proxy_of_a_blocked_leader_does_not_end_its_hang(seed, view, seconds):
    """The client's log shows how long a statement blocks the leader. Its proxy still opens and closes connections."""
    (back,) = (event for event in Diagnosed(seed, view).events if event["event"] == "server_back")
    begun, ended = (datetime.strptime(back[key][11:26], "%H:%M:%S.%f") for key in ("from", "ended"))
    assert (ended - begun).total_seconds() == pytest.approx(seconds, abs=1)


def test_a_moved_server_that_sees_one_peer_claims_no_lost_quorum():
    """The capture may be from either of the two. Server 3 leads throughout."""
    assert "no_leader" not in [event.get("kind") for event in Diagnosed(48831, "at1.wire.late").events]


def test_an_only_voter_that_is_back_needs_no_election():
    """At the stand-by of two LXD members, which restart one after the other. The voter is down for 4 s."""
    stem = TEST_DATA / "reported" / "sole-voter-restarted"
    report = run("report", "--members", f"{stem}.csv", f"{stem}.pcapng.xz").out
    assert ("node2 restarted" in report, "No leader for" in report) == (True, False)


def test_a_non_voter_does_not_take_a_firewalled_former_leader_for_a_vanished_host():
    """Server 6 requests votes, but not from server 3. Its host responds to ARP."""
    kinds = [finding["kind"] for finding in Diagnosed(55448, "at3.wire.late").alarms]
    assert kinds == ["stale_clients", "server_unresponsive"]


def test_a_reconnection_of_the_leader_does_not_pass_for_its_response_to_a_vote_request():
    """Server 3 loses large packets. The leader reconnects a second after one of its unanswered requests."""
    (finding,) = Diagnosed(56001, "at1.process.late").alarms
    assert (finding["kind"], finding["ended"]) == ("server_unresponsive", None)


def test_failed_connection_attempts_stay_reported_once_the_timers_turn_out_to_be_slow():
    """Server 1 has no routes for the first 3 s of the capture. The election timeout is 30 s."""
    assert [finding["kind"] for finding in Diagnosed(55603, "at1.process.late").alarms] == ["peers_down"]


def test_a_connection_from_the_new_address_of_a_moved_server_does_not_end_its_outage():
    """The leader keeps connecting to the old address."""
    assert [finding["kind"] for finding in Diagnosed(55605, "at2.process+wire.late").alarms if finding["ended"]] == []


def test_a_restarted_spare_whose_first_rounds_get_no_response_is_not_cut_off():
    """Server 5 was demoted while it was stopped. The leader refuses its vote requests from the third round on."""
    assert "server_missing" not in [event["event"] for event in Diagnosed(35426, "at6.wire.late").events]


def test_an_address_that_another_member_took_over_does_not_suggest_a_cloned_host():
    (remark, *_) = Diagnosed(57201, "at3.probe.late").health["remarks"]
    assert remark.startswith("the address of server")


def test_a_restarted_stand_by_is_mentioned_once():
    (remark,) = Diagnosed(57222, "at2.probe.late").health["remarks"]
    assert "restarted 2 times" in remark


def test_an_isolated_leader_whose_probes_all_fail_suspects_its_own_link_and_no_peer():
    """Its election timeout is 30 s, so it has not stepped down yet."""
    output = Diagnosed(57416, "at7.probe.late")
    assert (output.health["state"], "is unresponsive" in str(output.health)) == ("unknown", False)
    assert not any("not a voter" in finding["text"] for finding in output.alarms)


def test_resets_from_a_new_mac_address_prove_no_firewall_at_a_peer_without_raft_traffic():
    """The two followers share only API connections, and the old host's keep-alives continue."""
    (finding,) = Diagnosed(57540, "at3.wire.whole").alarms
    assert "Another host may have that address" in finding["advice"]


def test_frequent_vote_requests_do_not_end_an_mtu_fault_while_tcp_waits_to_retransmit():
    """The election timeout is 750 ms. The traced leader keeps writing to its blocked socket."""
    events = [event["event"] for event in Diagnosed(57650, "at1.process+wire.whole").events]
    assert ("server_missing" in events, "server_back" in events) == (True, False)


def test_the_vote_requests_of_a_spare_stay_explained_after_more_changes_of_membership():
    (folder,) = (TEST_DATA / "drills").glob("57835-*")
    assert not judge_view(folder, TRUTHS[folder], TRUTHS[folder].views[0], commands=COMMANDS)[0].false


def test_a_capture_of_two_minutes_is_not_told_to_capture_for_two_minutes():
    step = Diagnosed(26045, "at6.wire.whole").health["next_step"]
    assert "2 minutes" not in step
    assert "--members" in step


def missing(output):
    return {event["server"] for event in output.events if event["event"] == "server_missing"}


def test_one_heartbeat_that_a_switch_floods_does_not_make_its_receiver_unreachable():
    """The capture is at a follower. Leader 10.77.0.3 keeps reaching 10.77.0.5, which is on the same side."""
    assert missing(Diagnosed(59611, "at2.wire.whole")) == {"10.77.0.1", "10.77.0.4"}


def test_attempts_that_a_switch_floods_until_the_leader_is_back_show_no_lasting_firewall():
    """The capture is at fd77::6. It does not show that fd77::3 and fd77::5 reach the leader again."""
    output = Diagnosed(59908, "at6.wire.late")
    assert missing(output) == {"fd77::1"}
    assert output.health["state"] == "unknown"


def test_a_server_that_ignored_connections_for_five_seconds_stays_reported():
    findings = Diagnosed(59903, "at2.wire.late").findings
    assert "10.77.0.7" in [finding["servers"][0] for finding in findings if finding["ended"]]


def test_a_replaced_voter_behind_a_firewall_is_not_suspected_of_a_slow_disk():
    """Server 4 gets no entries, and keeps requesting votes. Another member has become a voter in its place."""
    assert "check the disk" not in str(Diagnosed(27125, "at2.process.whole").health)
