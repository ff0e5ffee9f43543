"""One fault must not hide another. Unless noted, captures are from `health --write` at a real leader of three."""

import pytest

from raft_dissect.api import analyze
from raft_dissect.cluster.facts import WriteDoubt
from raft_dissect.commands.expectations import awaits_catch_up, may_have_second_fault, needs_more_time
from raft_dissect.results.condition import condition, conditions
from tests.support.build import rewriting
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def path(name):
    return str(TEST_DATA / f"services/{name}.pcapng.xz")


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        # Member 3 is killed, and each write of member 1 is delayed by 1.5 s.
        ("down-and-slow.early", "server 10.77.0.1 takes 1.5 s per write"),
        # Member 2 is killed, and member 1 is stopped for 1.8 s every 6 s.
        ("down-and-pausing", "several recent writes stalled"),
        # Member 2 is killed, and the writes of member 3 fail with EIO.
        ("down-and-unwritable", "server 10.77.0.3 is not up to date"),
        # Member 2 is killed, and a UDP flood fills the uplink of member 1.
        ("down-and-saturated", "server 10.77.0.1 sent no response"),
        # LXD's node1 is killed, and node2 drops a quarter of its inbound segments.
        ("down-and-lossy", "check the network for packet loss"),
        # fd77::2 is stopped, and `ss -K` aborts the leader's connections every 3 s.
        ("down-and-resetting", "a Raft connection between the leader and server fd77::1 broke"),
    ],
)
def test_a_member_that_is_down_does_not_hide_the_trouble_of_the_other_follower(name, expected):
    line = run("health", path(name)).out
    assert " is down" in line
    assert expected in line


def test_loss_on_one_link_does_not_hide_the_slow_disk_of_the_other_follower():
    """Member 1 drops a quarter of its inbound segments, and each system call that stores 2's log takes 0.9 s."""
    line = run("health", path("lossy-and-slow")).out
    assert "packet loss between servers 10.77.0.1 and 10.77.0.3" in line
    assert ("server 10.77.0.2 takes" in line, "server 10.77.0.1 takes" in line) == (True, False)


def test_one_stalled_segment_at_a_lossy_leader_does_not_implicate_its_sender():
    """At LXD's node1, which loses packets at random. The link of node5 flaps, and node6 is a healthy spare."""
    line = run("health", path("lossy-leader.one-stall")).out
    assert "packet loss between servers node1 and" in line
    assert "node6" not in line


def test_a_peer_at_a_new_address_shows_that_the_own_link_works():
    """At member 1, with probes. Member 2 has moved, and a partition has cut off member 3."""
    line = run("health", path("moved-and-partitioned")).out
    assert "server 10.77.0.3 cannot be reached" in line
    assert "its own link" not in line


def test_the_action_for_a_lost_leader_comes_with_its_fault():
    """At member 1. Member 2 has moved, and the leader is in a restart loop."""
    line = run("health", path("moved-and-restarting")).out
    assert line.startswith("no leader")
    assert "server 10.77.0.2 is now at 10.77.0.102" in line


def test_a_listed_candidate_neither_replaces_a_vanished_member_nor_hides_it():
    """At LXD's leader. node5 is unplugged. node1 is out of file descriptors, and requests votes as a spare."""
    line = run("health", path("gone-and-stray-candidate")).out
    assert "server node5 is unreachable" in line
    assert "moved" not in line


def test_no_client_is_blamed_for_the_lock_of_a_write_that_no_quorum_can_store():
    findings = analyze(path("down-and-unwritable")).findings
    assert [found.severity for found in findings if found.kind == "locked_database"] == ["note"]


@pytest.mark.parametrize(
    ("name", "continues"),
    [
        ("down-and-unwritable.early", True),
        ("down-and-unwritable", False),
        ("down-and-saturated", True),
        ("down-and-lossy", True),
        ("lossy-and-slow.early", True),
    ],
)
def test_a_check_continues_until_it_knows_why_writes_fail(name, continues):
    report = analyze(path(name))
    assert may_have_second_fault(report, conditions(report)) == continues


@pytest.mark.parametrize(
    ("name", "continues"),
    [
        # At member 1, which has just stepped down. Member 3 is out of file descriptors, and member 2 keeps pausing.
        ("leaderless-without-cause", True),
        ("one-of-six-started", False),
    ],
)
def test_a_check_continues_until_it_knows_why_there_is_no_leader(name, continues):
    report = analyze(path(name))
    assert [found.state for found in conditions(report)] == ["no_leader"]
    assert needs_more_time(report, conditions(report), is_hurried=False) == continues


def test_a_leader_that_hung_before_a_firewall_rejected_its_packets_is_not_called_cut_off():
    """From tcpdump at member 3 of four, which leads and is stopped. Two seconds later, stand-by 4 rejects its port."""
    report = analyze(path("hung-leader-and-firewall"))
    assert "firewall" in [found.kind for found in report.root_causes]
    assert ("10.77.0.3", "cut_off") not in [absence[:2] for absence in report.all_clusters[0].absences]


def test_a_follower_keeps_watching_while_its_handshake_with_another_member_gets_no_response():
    """At member 5 of five, whose writes time out. Member 4 led, and is stopped with SIGSTOP."""
    (found,) = conditions(analyze(path("hung-spare.at-follower")))
    assert found.has_doubts
    assert "a handshake with server 10.77.0.4 gets no response" in found.reason


def test_the_last_voter_does_not_suspect_its_own_link_once_a_peer_refuses_connections():
    """From `health --probe` at node3 of LXD. node1 is killed, and node2 drops its outgoing packets."""
    line = run("health", path("down-and-unreachable")).out
    assert "node1 is down, and server node2 is unreachable" in line
    assert "this member's link" not in line


@pytest.mark.parametrize(
    ("name", "spare"),
    [
        ("hung-spare.at-leader", "10.77.0.5"),
        ("unreachable-spare.at-leader", "10.77.0.4"),
        ("starved-spare.at-leader", "node1.lab.test"),
    ],
)
def test_a_cluster_is_not_healthy_while_a_spare_is_silent_and_nothing_is_written(name, spare):
    """At the new leader of five. The old one is stopped, has no route, or gets 0.2 % of a CPU. All writes time out."""
    (found,) = conditions(analyze(path(name)))
    assert (found.state, found.has_doubts) == ("unknown", False)
    assert f"may be waiting for server {spare}" in run("health", path(name)).out


def test_a_member_that_is_cut_off_does_not_prove_a_lost_quorum_from_its_own_roles():
    """At node3 of four LXD members, whose firewall rejects node4. node2 stopped, and node4 leads with node1's vote."""
    (found,) = conditions(analyze(path("demoted-while-cut-off")))
    assert found.state == "unknown"
    assert "check the firewall of its host" in found.next_step


def test_a_fault_of_the_own_host_does_not_hide_a_stopped_voter():
    """The firewall of node3 rejects the leader, and node2 has been stopped."""
    assert "server node2 refuses connections" in run("health", path("demoted-while-cut-off")).out


@pytest.mark.parametrize(
    ("name", "promoted"),
    [
        # Of five members, 5, 1 and 3 were killed 42 s apart, and 5 was started again. The leader is 4.
        ("restarted-with-old-roles", "10.77.0.4"),
        # Of four members, the firewall of 3 began to send resets 42 s before 1 hung. The voters 2 and 4 work.
        ("demoted-while-cut-off.probed", "10.77.0.4"),
    ],
)
def test_a_member_with_old_roles_refers_to_a_possible_new_voter_before_any_recovery(name, promoted):
    line = run("health", path(name)).out
    assert f"before any recovery, check that `health` on server {promoted}" in line
    assert "probably lost" not in line


def test_an_unreachable_member_does_not_infer_a_lost_quorum_from_voters_that_may_have_been_replaced():
    """At member 2 of six, whose port is redirected. 1 and 5 were killed later, 42 s apart. The voters 4 and 6 work."""
    line = run("health", path("replaced-while-redirected")).out
    assert line.startswith("unknown: ")
    assert "servers fd77::1 and fd77::5 refuse connections" in line


def test_the_report_of_a_member_with_old_roles_warns_before_a_recovery_too():
    text = " ".join(run("report", path("restarted-with-old-roles")).out.split())
    assert "Before any recovery, check that `health` on server 10.77.0.4" in text


def test_a_peer_that_seeks_a_vanished_host_does_not_put_the_leader_in_doubt():
    """Of five members, stand-by 3 cannot open connections, and 2 has lost its link. Two voters follow leader 1."""
    findings = analyze(path("muted-standby-and-vanished")).root_causes
    assert [finding.kind for finding in findings if finding.severity != "note"] == [
        "server_gone",
        "server_unresponsive",
    ]


def test_a_firewall_at_a_follower_does_not_hide_that_lxd_has_stopped_writing():
    """The file size limit of the leader is one byte, and node6 rejects the leader's packets."""
    line = run("health", path("banned-and-not-writing")).out
    assert "server node6 is behind a firewall" in line
    assert "its log has not been written" in line


def test_a_leader_that_drops_the_responses_to_its_probes_is_not_healthy():
    """The firewall of 10.77.0.2 drops inbound TLS handshake records. The established connections still work."""
    line = run("health", path("drops-handshakes")).out
    assert line.startswith("degraded: ")
    assert "check that its own firewall admits the responses" in line


def test_a_response_whose_first_segment_never_arrives_does_not_implicate_the_hosts_firewall(tmp_path):
    """As above, but the path drops the full-sized segments of 667 bytes, and only the later ones arrive."""
    blocks = rewriting.read(TEST_DATA / "services/drops-handshakes.pcapng.xz")
    poorer = [block for block in blocks if not (block.link and len(block.body) == 667)]
    assert len(poorer) < len(blocks)
    assert "admits the responses" not in run("health", str(rewriting.write(poorer, tmp_path / "path.pcapng"))).out


def test_a_refusal_that_the_host_drops_is_no_response_to_its_probe():
    """The firewall of node1 resets connections to its port, and that of the leader rejects all packets from node1."""
    assert "node1.lab.test cannot be reached from server node4" in run("health", path("refusal-dropped")).out


def test_a_leader_whose_own_application_waits_for_a_silent_member_is_not_healthy():
    """The switch drops the packets of the former leader. All writes on fd77::2 fail, and the others' succeed again."""
    line = run("health", path("leader-without-client")).out
    assert line.startswith("unknown: server fd77::1 cannot be reached")
    assert "the application on server fd77::2 has no client connection" in line
    assert "run `health` there" not in line


def test_a_host_that_drops_packets_does_not_take_its_stalled_probes_for_two_hung_peers():
    """The follower 10.77.0.2 drops inbound packets of 600 bytes or more, including those of TLS handshakes."""
    line = run("health", path("drops-long-packets")).out
    assert "check the firewall of its host" in line
    assert "does not respond" not in line
    assert "quorum is probably lost" not in line


def test_a_spare_that_alone_cannot_reach_the_leader_does_not_say_that_there_is_none():
    """At LXD's node1 of five. The switch isolates it from node2, which keeps leading. node3 is in a restart loop."""
    assert run("health", path("spare-cut-from-leader")).out.startswith("unknown: server node2 cannot be reached from")


def test_a_missing_voter_is_named_while_the_others_hold_an_election():
    """At LXD's node1. node2 is switched off, and node3, which is in a restart loop, has just returned."""
    line = run("health", path("gone-and-restarting")).out
    assert "server node2 is unreachable" in line
    assert "server node3 was down recently" in line


def test_a_member_that_exits_during_its_check_says_so_although_a_peer_is_missing():
    """At LXD's node2, which is in a restart loop, and is down at the end. node4 is switched off."""
    assert "server node2 is down" in run("health", path("own-restart.leaderless")).out


def test_a_follower_that_restarts_during_its_check_does_not_suspect_the_leader():
    """At LXD's node2, which is in a restart loop. The leader and the network are sound."""
    line = run("health", path("own-restart.follower")).out
    assert "heartbeats paused" not in line
    assert "no action is needed" not in line
    assert "check the log of server node2" in line


def test_a_host_whose_packets_leave_it_is_not_the_first_suspect_for_a_peers_firewall():
    """At LXD's node1 of five. node2 is switched off, and node5 drops the packets for its port."""
    line = run("health", path("gone-and-filtered")).out
    assert "check the firewalls on the path to server node5, then server node2" in line


def test_a_voter_that_answers_probes_but_no_vote_request_is_named_beside_a_hung_one():
    """At the voter fd77::2. fd77::5 is paused, fd77::1 drops its own connections, and the spare fd77::4 is stopped."""
    assert "the vote requests to server fd77::1 get no response" in run("health", path("hung-and-mute")).out


def test_a_stopped_spare_is_not_among_the_servers_whose_return_restores_quorum():
    actions = [found.action for found in analyze(path("hung-and-mute")).findings if found.kind == "peers_down"]
    assert actions == ["bring back server fd77::1 or fd77::5"]


def test_a_peer_that_stopped_earlier_does_not_clear_a_member_that_is_now_cut_off():
    """At LXD's node3, seconds after a partition has isolated it. node2 has been down for 20 s, and node1 is sound."""
    line = run("health", path("partitioned-after-refusals")).out
    assert "check the link, the firewall and the listening address of server node3 first" in line


def test_a_stopped_spare_does_not_hide_why_a_member_sees_no_leader():
    """At the stand-by fd77::7, which drops the packets for its port. The spare fd77::1 is stopped."""
    line = run("health", path("standby-drops-and-spare-down")).out
    assert line.startswith("unknown: server fd77::7 sees no leader, and has not received data that server fd77::5 sent")
    assert "server fd77::1 refuses connections" in line


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        # At LXD's node1, whose link is down for 4 s of every 6 s. node3 is unplugged.
        ("gone-and-own-link-flaps", "the link, the address or a route of server node1 failed moments ago"),
        # At member 1. Member 3 is unplugged, and member 2 has no route to the others.
        ("gone-and-unrouted", "no Raft message comes from server 10.77.0.2"),
        # At LXD's node1, which rejects the connections to its port. node3 has a new address.
        ("moved-and-own-firewall", "server node3 is now at 10.77.0.103"),
    ],
)
def test_a_member_without_a_leader_names_both_faults(name, expected):
    assert expected in run("health", path(name)).out


@pytest.mark.parametrize(
    ("name", "healthy"),
    [
        # At member 1. Member 3, which is out of file descriptors, requests votes. Member 2 has a new address.
        ("candidate-out-of-files", "10.77.0.1"),
        # At the leader 10.77.1.1, which runs out of file descriptors. Member 3 is switched off.
        ("leader-out-of-files-and-gone", "10.77.2.2"),
    ],
)
def test_a_server_is_not_blamed_for_a_response_whose_connection_the_sender_never_accepts(name, healthy):
    assert healthy not in [absence.server for absence in analyze(path(name)).all_clusters[0].absences]


def test_a_member_that_was_stopped_cleanly_does_not_count_its_own_vote_towards_a_lost_quorum():
    """At the stopped node1, whose log ends with four voters. Of the three real ones, node4 is switched off."""
    line = run("health", path("handed-over-and-gone")).out
    assert "server node4.lab.test cannot be reached" in line
    assert "quorum" not in line


def test_a_leader_whose_raft_connections_are_reset_every_few_seconds_is_not_healthy():
    """`ss -K` aborts the leader's connections every 3 s. The stand-by 10.77.0.3 is switched off."""
    line = run("health", path("leader-resets-connections")).out
    assert line.startswith("unknown")
    assert "a Raft connection between the leader and servers 10.77.0.1 and 10.77.0.4 broke moments ago" in line


def test_members_whose_flooded_attempts_reach_no_flapping_host_are_not_cut_off():
    """At LXD's node3 of seven. The link of node1 flaps, node4 and node5 are gone, and the two spares are sound."""
    missing = {absence.server for absence in analyze(path("flapping-and-overheard")).all_clusters[0].absences}
    assert missing == {"10.77.0.4", "10.77.0.5"}


def test_a_traced_follower_does_not_blame_the_other_one_for_its_flooded_packets():
    """At node2. The link of the leader, node3, flaps."""
    assert "node1" not in run("health", path("flapping-leader.bystander")).out


def test_the_flooded_probes_of_other_members_do_not_show_that_a_local_rule_was_removed():
    """At LXD's node4, which drops its own connections. node1 is switched off, and every member probes it."""
    assert "check the outbound rules of its own firewall" in run("health", path("outbound-drop-and-flooded-probes")).out


def test_a_member_that_gets_heartbeats_and_sends_nothing_is_told_to_check_its_disk():
    """At member 2, whose writes fail with EIO. Those of the leader are slow."""
    assert "server 10.77.0.2 is unresponsive: check its log and its disk" in run("health", path("own-disk-fails")).out


def test_a_hung_voter_does_not_hide_that_the_other_one_keeps_reconnecting():
    """Member 2 is paused, and `ss -K` aborts the connections of member 1 every 3 s."""
    assert "between the leader and server 10.77.0.1 broke" in run("health", path("hung-and-follower-resets")).out


def test_a_standby_stops_watching_once_it_has_found_the_loss_on_its_link():
    """The leader drops a quarter of its inbound segments, and a spare is paused."""
    report = analyze(path("lossy-leader.standby"))
    assert "retransmissions" in [finding.kind for finding in report.findings]
    assert not conditions(report)[0].has_doubts


@pytest.mark.parametrize("translate", [list, rewriting.over_ipv6])
def test_a_standby_whose_responses_are_being_lost_is_not_blamed(translate, tmp_path):
    """At the leader, whose firewall drops packets at random. Stand-by node4 has no fault. IPv6 shows fewer losses."""
    blocks = translate(rewriting.read(TEST_DATA / "services/lossy-leader.silent-standby.pcapng.xz"))
    line = run("health", str(rewriting.write(blocks, tmp_path / "leader.pcapng"))).out
    assert "packet loss" in line
    assert "does not respond to the leader" not in line


def test_responses_that_a_host_without_a_carrier_left_unacknowledged_do_not_implicate_its_firewall():
    """At LXD's node3, whose link is down for 4 s of every 6 s. The writes of node1 fail."""
    line = run("health", path("own-link-flaps.probed")).out
    assert "server node3 had no carrier" in line
    assert "its own firewall" not in line


def test_a_standby_that_is_out_of_file_descriptors_does_not_wait_for_its_listen_queue():
    """At LXD's node3. The former leader is killed, and another stand-by is starved."""
    (found,) = conditions(analyze(path("standby-out-of-files")))
    assert "out of file descriptors" in found.remarks[0]
    assert not found.has_doubts


def test_a_voter_that_requests_votes_after_its_pauses_mentions_them():
    """At member 1, which is stopped for 2 s at a time. The network is sound again."""
    assert "the process of server 10.77.0.1 was paused" in run("health", path("own-pauses.campaigning")).out


def test_a_stopped_spare_does_not_end_the_watch_of_a_standby_that_is_in_doubt():
    """At the sound stand-by 10.77.0.1. The former leader is stopped."""
    report = analyze(path("standby-in-doubt-and-spare-down"))
    facts = report.all_clusters[0]._replace(write_doubt=WriteDoubt("paused", 2.0))
    assert condition(facts, report.root_causes).has_doubts


def test_a_skipped_heartbeat_is_no_pause_if_the_timers_are_slow():
    """The same cluster sends heartbeats every 1.05 s, and bursts of writes in between."""
    assert "heartbeats paused" not in run("health", path("standby-in-doubt-and-spare-down")).out


def test_a_voter_that_is_down_does_not_hide_the_pauses_of_the_leader():
    """At LXD's node1. node3 is killed, and the leader is stopped for 2 s at a time."""
    assert "its heartbeats paused for up to 2" in run("health", path("down-and-leader-pausing")).out


def test_a_leader_that_pauses_regularly_is_not_taken_for_one_with_slow_timers():
    """The leader is stopped for 2 s at a time, and the election timeout is 0.45 s. 10.77.0.1 rejects all packets."""
    capture = path("leader-keeps-pausing.short-timers")
    assert "10.77.0.4 is unresponsive" not in run("health", capture).out
    (refused,) = (finding for finding in analyze(capture).findings if finding.kind == "vain_candidate")
    assert "server 10.77.0.2, whose heartbeats keep pausing" in refused.advice


@pytest.mark.parametrize("name", ["leader-stalls.short-timers", "leader-stalls.short-timers.follower"])
def test_pauses_among_many_fast_heartbeats_are_the_leaders_fault(name):
    """Each write blocks the leader, 10.77.0.5, for 0.9 s. Both other voters time out, and 10.77.0.2 is unreachable."""
    assert "10.77.0.4" not in run("health", path(name)).out
    (refused,) = (finding for finding in analyze(path(name)).findings if finding.kind == "vain_candidate")
    assert (refused.severity, "whose heartbeats keep pausing" in refused.advice) == ("note", True)


@pytest.mark.parametrize("name", ["leader-keeps-pausing", "leader-keeps-pausing.follower"])
def test_a_follower_that_requests_votes_whenever_its_leader_stalls_is_not_blamed(name):
    """Each write blocks the leader for 900 ms, twice the election timeout. 10.77.1.1 drops its outbound packets."""
    line = run("health", path(name)).out
    assert line.startswith("degraded: server 10.77.2.2 is leader")
    assert "10.77.4.4 is" not in line
    alarms = (finding for finding in analyze(path(name)).findings if finding.severity != "note")
    assert "vain_candidate" not in [finding.kind for finding in alarms]


def test_a_firewall_at_one_peer_does_not_explain_the_resets_on_the_link_to_another():
    """At node2, whose connections `ss -K` aborts every 3 s. node5 leads, and node1 drops the cluster's port."""
    line = run("health", path("firewall-and-resets")).out
    assert line.startswith("degraded")
    assert "connections between servers node5.lab.test and node2.lab.test were closed or reset" in line


def test_the_line_without_a_leader_names_both_faults():
    """At LXD's node2. node1 is paused, and the firewall of the leader, node3, rejects connections."""
    line = run("health", path("hung-and-rejecting")).out
    assert line.startswith("no leader")
    assert ("server node1 is hung" in line, "server node3 rejects the connections" in line) == (True, True)


def test_another_fault_does_not_displace_the_advice_about_the_lost_leader():
    """At 10.77.0.2. The leader, 10.77.0.3, has no route, and 10.77.0.1 has a new address."""
    line = run("health", path("moved-and-unrouted")).out
    assert ("10.77.0.1 is now at" in line, "check the process of server 10.77.0.3" in line) == (True, True)


def test_a_vanished_non_voter_is_no_reason_to_bring_back_a_silent_voter():
    """At the former leader, fd77::5, whose link has just returned. The stand-by fd77::3 is cut off."""
    line = run("health", path("own-link-back.spare-gone")).out
    assert ("bring back" in line, "of server fd77::5 first" in line) == (False, True)


def test_each_start_ends_an_outage_of_a_traced_server_that_gets_no_connection():
    """At 10.77.1.1, which exits every 6 s. The leader is out of file descriptors, and cannot connect to it."""
    name = path("restarts-unconnected")
    ends = [found.ended for found in analyze(name).all_clusters[0].absences if found.kind == "down"]
    assert len(set(ends)) == len(ends) == 3
    assert run("events", name).code == 0


def test_a_late_retransmission_over_a_link_that_has_just_worked_shows_no_firewall():
    """At 10.77.0.1. The switch port of 10.77.0.3 flaps, and accepts a connection 1.5 s before the only failure."""
    line = run("health", path("peer-port-flaps")).out
    assert "server 10.77.0.3 is unreachable" in line
    assert "the other direction works" not in line


def test_a_peer_whose_link_flaps_is_not_said_to_be_behind_a_firewall():
    """At LXD's leader. The link of node3 is down for 4 s of every 6 s."""
    assert "server node3 is reached only intermittently" in run("health", path("peer-link-flaps")).out


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        # The writes of 10.77.0.2 fail with EIO, and 10.77.0.3 drops its outbound packets.
        ("mute-voter", "server 10.77.0.2 gets vote requests from server 10.77.0.1, but sends no Raft message"),
        ("mute-voter.candidate", "the vote requests to servers 10.77.0.2 and 10.77.0.3 get no response"),
        # At LXD's node1. The writes of node4 fail, and the leader is unplugged.
        ("gone-and-mute-voter", "the vote requests to server node4 get no response"),
    ],
)
def test_a_voter_that_ignores_vote_requests_after_a_storage_error_is_named(name, expected):
    assert expected in run("health", path(name)).out


def test_a_mute_voter_does_not_send_its_operator_to_the_other_members():
    assert "on the other voters" not in run("health", path("mute-voter")).out


def test_a_member_whose_connection_attempts_hang_is_not_suspected_of_a_storage_error():
    """The healthy fd77::1 does not get round to responding to a candidate, because it cannot resolve fd77::2."""
    assert "storage error" not in run("health", path("peer-sends-no-icmpv6")).out


@pytest.mark.parametrize(("name", "continues"), [("lag-after-election", True), ("down-and-unwritable", False)])
def test_a_check_waits_for_a_voter_that_has_only_just_rejected_the_entries_of_a_new_leader(name, continues):
    """One voter is down in both. In the first, the election was a second ago, and large packets are lost."""
    report = analyze(path(name))
    assert awaits_catch_up(report, conditions(report)) == continues


def test_a_member_that_has_missed_a_promotion_does_not_rule_it_out():
    """At LXD's node4, which loses large packets. Of its voters, node2 was replaced, and then node1 was stopped."""
    assert "or the others have new voters" in run("health", path("stale-roles.probed")).out


def test_a_standby_whose_leader_has_vanished_is_not_suspected_for_lacking_a_connection():
    """At the sound 10.77.0.3. The leader has a new address, and one other voter cannot write."""
    line = run("health", path("standby-without-leader")).out
    assert "server 10.77.0.5 is unreachable" in line
    assert "has no established connection" not in line
