"""Faults in the network settings of a host, as `health --write` recorded them, mostly in a cluster of three."""

import pytest

from raft_dissect.api import analyze
from raft_dissect.commands.referral import referred_to_leader
from raft_dissect.results.condition import conditions
from tests.support.build import rewriting
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


@pytest.mark.parametrize("name", ["overlapping-bridge", "vpn-route"])
def test_a_second_address_of_an_isolated_host_is_no_witness_against_its_peers(name):
    """A bridge or a tunnel has taken over the route to the peers, so that attempts also come from its address."""
    found = line(name)
    assert found.startswith("unknown: ")
    assert "check the link, the firewall and the listening address of server 10.88.0.12 first" in found


def test_frames_for_another_mac_address_are_not_blamed_on_the_firewall_first():
    """The leader has a wrong static ARP entry for this member, and the bridge floods its frames."""
    found = line("stale-neighbour.at2")
    assert "are addressed to 02:00:00:00:00:99, from which it does not send; check `ip neigh`" in found


def test_heavy_random_loss_is_no_mtu_problem():
    """The host's firewall drops 60 % of all packets."""
    found = line("heavy-loss.at2")
    assert "check the firewall of its host" in found
    assert "MTU" not in found


def test_a_host_that_answers_syns_is_not_blamed_for_their_repetition():
    """The firewall of 10.88.0.13 drops all packets, including the SYN-ACKs of this host."""
    found = line("peer-drops-responses")
    assert "server 10.88.0.11 cannot connect to servers 10.88.0.12 and 10.88.0.13" in found
    assert "does not answer" not in found


def test_refusals_by_the_own_firewall_do_not_make_the_peers_down():
    """LXD's node1 rejects its outgoing packets with ICMP errors, which `connect` reports as refusals."""
    assert line("outbound-icmp").startswith("unknown: server node1 cannot connect to servers node2 and node3; check")


@pytest.mark.parametrize("name", ["outbound-dropped", "outbound-dropped.probed"])
def test_a_host_that_drops_its_own_packets_blames_no_peer(name):
    """The follower's firewall drops all outgoing packets to the cluster's port."""
    assert line(name).endswith(
        ": check the outbound rules of its own firewall, its NAT rules, `ip rule` and `tc qdisc`\n"
    )


def test_a_server_behind_the_default_reject_rule_is_not_down():
    """The firewall of 10.77.0.1 responds with "port unreachable", which `connect` reports as a refusal."""
    found = line("port-unreachable")
    assert "server 10.77.0.1 is behind a firewall" in found
    assert "is down" not in found


def test_a_follower_whose_responses_are_intercepted_does_not_refer_to_the_leader():
    """A NAT rule sends its outgoing connections to a local HTTP server."""
    report = analyze(TEST_DATA / "services/transparent-proxy.pcapng.xz")
    (found,) = referred_to_leader(report, conditions(report), local=None)
    assert found.next_step.endswith("whether its firewall or a proxy intercepts its connections to server 10.88.0.11")


def test_refusals_to_a_second_address_are_the_peers_own():
    """The leader sends from a second interface, and 10.88.0.13 was killed."""
    found = line("second-interface")
    assert "server 10.88.0.13 is down" in found
    assert "firewall" not in found


def test_a_firewall_that_drops_the_responses_is_not_taken_for_that_of_the_peers():
    """The firewall of 10.77.0.2 admits only packets to the cluster's port."""
    found = line("stateless-firewall.at2")
    assert "check that its own firewall admits the responses to its connections" in found
    assert "cannot be reached" not in found


def test_syns_that_are_answered_but_repeated_show_a_fault_of_the_opposite_direction():
    """The switch drops all packets from the leader, 10.77.0.3, to the spare 10.77.0.4."""
    found = line("one-way-to-spare")
    assert found.startswith("healthy: ")
    assert "server 10.77.0.4 is cut off" in found
    assert "server 10.77.0.3 cannot be reached" not in found


def test_a_port_that_accepts_connections_again_need_not_be_opened():
    """The switch drops half of this member's flows, as a bond with a dead link does. The next attempt succeeds."""
    found = line("dead-bond-link")
    assert "check the firewalls and the network from server 10.77.0.1 to server 10.77.0.2" in found
    assert "open the port" not in found


def test_failed_probes_suggest_no_lost_quorum_while_a_voter_responds_to_vote_requests():
    """The same fault drops both probes. Server 10.77.0.2 leads throughout."""
    found = line("dead-bond-link.probed")
    assert "server 10.77.0.1 cannot connect to any other member; check its own link" in found
    assert "quorum" not in found


def test_a_leader_is_not_unreachable_while_another_voter_is_content_with_it():
    """The switch drops the packets between node3 and the leader, node2. node1 refuses its vote, and requests none."""
    found = line("leader-path-blocked")
    assert "the firewalls and the MTU between server node3 and server node2" in found
    assert "unreachable" not in found


def test_responses_that_reach_a_follower_do_not_show_that_their_sender_follows():
    """A NAT rule on 10.77.0.2 sends its connections for the leader to this member. All its writes fail."""
    found = line("redirected-responses")
    assert found.startswith("unknown: ")
    assert "server 10.77.0.2 sends its responses to this member instead of the leader" in found


def test_a_member_that_has_lost_its_ipv6_address_has_not_moved_to_its_link_local_one():
    """Duplicate address detection failed on fd77::2."""
    assert "fe80:" not in line("failed-dad")


def test_a_leader_that_has_the_address_of_a_follower_blames_neither_it_nor_a_firewall():
    """10.77.0.2 was added to the loopback interface of 10.77.0.1."""
    found = line("peer-address-on-leader")
    assert "the host of server 10.77.0.1 also has the address of server 10.77.0.2" in found
    assert [words for words in ("is down", "firewall") if words in found] == []


def test_a_process_that_is_older_than_the_capture_has_not_restarted():
    """The leader's host corrupts its TLS records, so that all its connections are closed within seconds."""
    (facts,) = analyze(TEST_DATA / "services/corrupted-records.pcapng.xz").all_clusters
    assert [server.restarts for server in facts.servers] == [(), (), ()]


@pytest.mark.parametrize("name", ["dead-record", "dead-record.probed"])
def test_a_wrong_record_for_the_leader_does_not_make_it_unreachable(name):
    """On this follower alone, /etc/hosts gives the leader's name an unused address. The leader is 10.77.0.1."""
    found = line(name)
    assert "cannot reach node1.lab.test (10.77.0.77), and resolves no member's name to the address" in found
    assert [words for words in ("unreachable", "cannot be reached", "; 0/3") if words in found] == []


def test_the_member_that_gets_misdirected_clients_and_responses_points_at_the_name():
    """On node1, /etc/hosts gives the leader's name the address of this follower."""
    assert "check where the leader's address leads on server node1.lab.test" in line("duplicate-record.receiver")


def test_a_response_that_is_lost_too_does_not_prove_a_firewall():
    """A router has no route to 10.77.0.3, whose packets still arrive."""
    found = line("missing-route-at-router")
    assert "server 10.77.0.3 cannot be reached from server 10.77.0.2" in found
    assert "open its port" not in found


def test_a_voter_is_not_cut_off_because_its_first_failed_attempt_precedes_its_first_captured_response():
    """At the leader of four, whose firewall drops only new connections. All writes succeed."""
    found = line("new-connections-dropped.at-leader")
    assert "3/3 voters up" in found
    assert "server 10.77.0.3 is behind a firewall" in found


def test_probes_that_failed_without_a_carrier_do_not_implicate_the_peers_once_it_returns():
    """The link of LXD's node3 flaps, and comes back after the last inspection."""
    found = line("carrier-returns")
    assert found.startswith("unknown: server node3 had no carrier on its link")
    assert "check the hosts" not in found


def test_a_member_without_a_leader_is_not_told_that_no_action_is_needed():
    """The former leader loses 30 % of its packets, and one voter drops all. Statements find the database locked."""
    found = line("locked-without-leader")
    assert "no action" not in found
    assert found.startswith("unknown: ")
    assert "server node2.lab.test cannot be reached from server node1.lab.test: check its firewall" in found


def test_a_routing_rule_that_prohibits_connections_does_not_implicate_the_leaders_firewall():
    """On node1, `ip rule` prohibits the cluster's port, so that `connect` fails with EACCES."""
    found = line("prohibited-by-rule")
    assert found.endswith("check the outbound rules of its own firewall, its NAT rules, `ip rule` and `tc qdisc`\n")
    assert "firewall at" not in found


def test_the_fault_of_a_peer_does_not_hide_that_the_own_link_has_just_been_down():
    """The link of 10.77.0.1 flaps, and that of 10.77.0.3 is saturated."""
    assert line("carrier-returns.second-fault").startswith("unknown: server 10.77.0.1 had no carrier")


def test_a_silent_member_with_a_dns_name_is_one_server_although_a_configuration_gives_its_id():
    """The interface of LXD's node3, which resolves to 10.77.0.3, is down. The leader promotes another member."""
    found = line("named-member-unplugged")
    assert "server node3 is unreachable" in found
    assert "server 10.77.0.3" not in found


def test_a_member_that_reaches_none_of_three_peers_suspects_its_own_link_first():
    """The switch port of LXD's node3 has left the bridge, but keeps its carrier."""
    assert "check this member's link, routes and firewall, then the hosts" in line("wrong-vlan.probed")


def test_the_leader_refers_to_a_silent_follower_that_answers_probes():
    """The firewall of 10.77.0.3 drops its outgoing SYNs, which only that host can see."""
    assert "10.77.0.3 is unresponsive: run `sudo raft-dissect health` there" in line("outbound-dropped.at-leader")


def test_a_member_whose_firewall_resets_its_own_probes_does_not_say_that_a_peer_refuses_them():
    """The firewall of LXD's node3 answers its outgoing connections with resets. node1 is healthy."""
    found = line("outbound-reset.probed")
    assert "check the outbound rules of its own firewall" in found
    assert "node1" not in found


def test_a_peer_that_refuses_connections_is_not_called_down_while_it_uses_an_older_one():
    """At a follower of LXD. The firewall of node1 answers connections to its port with resets."""
    found = line("peer-firewall-resets")
    assert "node1 refuses connections" in found
    assert "firewall" in found


def test_a_sole_voter_whose_cable_is_pulled_is_not_healthy():
    """It leads two members, and its local clients still write."""
    found = line("sole-voter-unplugged")
    assert found.startswith("degraded: ")
    assert "no carrier" in found


def test_a_leader_that_keeps_dialling_a_member_is_not_blamed_for_its_missing_responses():
    """Member 3 routes its packets for the leader through member 2, which does not forward them."""
    assert "check the routes, the firewalls and the MTU between server 10.77.0.3 and" in line("route-via-peer")


@pytest.mark.parametrize(("name", "false"), [("lost-syns", "is unresponsive"), ("lost-syns.whole", "firewall")])
def test_syns_lost_at_random_are_neither_a_firewall_nor_the_fault_of_their_sender(name, false):
    """From tcpdump at member 1. The leader is killed, and member 2's link loses five SYNs of one connection."""
    events = run("events", str(TEST_DATA / f"services/{name}.pcapng.xz")).out
    assert "Packet loss of about" in events
    assert false not in events


def test_a_silent_gateway_is_not_taken_for_a_member():
    """Member 2 routes its packets for the leader through 10.77.0.77, which does not exist."""
    found = line("dead-gateway")
    assert found.startswith("unknown: the gateway of server 10.77.0.2, 10.77.0.77, answers no")
    assert found.count("10.77.0.77") == 1


def test_peers_are_not_blamed_for_closing_the_connections_that_the_own_firewall_resets():
    """The leader's firewall answers each ServerHello with a reset, so its probes receive no data."""
    found = line("resets-tls-responses")
    assert "server 10.77.0.3 cannot connect to servers 10.77.0.1 and 10.77.0.2: check that its own firewall" in found


def test_a_member_without_a_leader_says_that_data_for_its_port_is_missing():
    """The firewall of the stand-by fd77::1 drops packets to its port. The leader's retransmissions have backed off."""
    found = line("standby-drops-port")
    assert "fd77::1 sees no leader, and has not received data that server fd77::5 sent to its port" in found
    assert "check its firewall and the path's MTU" in found


def test_a_peer_that_may_have_lost_its_ipv6_address_may_also_have_a_firewall():
    """The firewall of fd77::3 drops packets to its port, and only its open sockets still send."""
    found = line("peer-drops-port-ipv6")
    assert "fd77::3 does not respond at its address: check its process, its firewall, and" in found


def test_a_rule_that_resets_only_new_outbound_connections_blames_no_peer():
    """10.77.0.2 keeps following its leader, so only the probes meet its rule."""
    found = line("resets-own-syns.probed")
    assert "server 10.77.0.2 cannot connect to servers 10.77.0.1 and 10.77.0.3: check the outbound rules" in found


def test_a_refusal_without_any_packet_leaves_both_hosts_as_suspects():
    """10.77.0.2 resets its own connections to the other follower, with which it exchanges no traffic."""
    found = line("resets-one-follower.probed")
    assert found.endswith("check the outbound rules of its own firewall, then run `health` on server 10.77.0.3\n")


def test_a_follower_whose_firewall_briefly_drops_the_heartbeats_does_not_report_a_lost_leader():
    """10.77.0.2 drops the packets to its port for 6 s during the check. 10.77.0.1 leads throughout."""
    found = line("brief-own-firewall")
    assert "check the firewall at server 10.77.0.2" in found
    assert "no leader" not in found


def test_packets_that_a_host_ignored_stay_reported_after_its_firewall_is_repaired():
    """The same fault at LXD's node2, in an idle cluster."""
    assert line("brief-own-firewall.idle").startswith("unknown: server node2 left packets from server node1 unanswered")


def test_a_bystander_does_not_keep_reporting_neighbour_requests_that_have_stopped():
    """10.77.0.3 ignores ARP for 6 s, until 12 s before the end. Only the broadcasts of 10.77.0.1 reach this member."""
    report = analyze(TEST_DATA / "services/brief-arp-fault.bystander.pcapng.xz")
    (finding,) = (finding for finding in report.findings if finding.severity != "note")
    assert (finding.ended is not None, finding.may_continue) == (True, True)
    assert conditions(report)[0].state == "unknown"
    assert [absence.kind for absence in report.clusters[0].absences] == ["cut_off"]


def test_an_address_that_was_missing_during_the_check_is_not_taken_for_a_network_fault():
    """The address of 10.77.0.1, the leader, is removed for 7 s."""
    found = line("brief-address-loss")
    assert found.startswith("unknown: server 10.77.0.1 lost its address for a while: check DHCP")
    assert "firewall" not in found


@pytest.mark.parametrize("name", ["brief-outbound-rule", "brief-outbound-rule.probed"])
def test_an_outbound_rule_that_was_removed_neither_lasts_nor_becomes_a_fault_of_the_peers(name):
    """10.77.0.1 rejects its own connections for 7 s, early in the check."""
    found = line(name)
    assert found.startswith("unknown: server 10.77.0.1 could not connect to servers")
    assert "check the log of" not in found


def test_a_healthy_leader_mentions_a_follower_that_was_away_during_the_check():
    """The firewall of 10.77.0.1 resets the connections to its port for 7 s."""
    found = line("brief-resets.leader")
    assert found.startswith("healthy: ")
    assert "server 10.77.0.1 was cut off" in found


def test_a_leader_that_was_isolated_and_replaced_keeps_reporting_the_lost_contact():
    """For 6 s, the switch drops all packets to LXD's node3. It steps down just before that ends."""
    assert line("briefly-isolated-leader").startswith("unknown: contact with servers node2 and node1 was lost for 6")


def test_a_known_cause_replaces_the_remark_about_missing_data():
    """The firewall of the stand-by fd77::1 drops large packets, so its process never reads them."""
    found = line("mtu-at-traced-standby")
    assert "large packets from server fd77::4 to server fd77::1 have been lost" in found
    assert "has not received data" not in found


def test_earlier_probes_that_never_left_the_host_are_no_restart_of_a_peer():
    """fd77::1 resets its own SYNs for 6 s. All probes succeed afterwards."""
    assert line("brief-syn-rule.probed").startswith("unknown: server fd77::1 could not connect to servers")


def test_a_stale_route_through_another_member_is_no_conflict_over_the_address_of_the_leader():
    """10.77.0.1 routes the packets for its leader through 10.77.0.2, which does not forward them."""
    found = line("stale-route")
    assert found.startswith("unknown: server 10.77.0.1 routes packets for server 10.77.0.3 to a gateway")
    assert "which host has that address" not in found


def test_own_resets_do_not_implicate_the_address_of_a_peer_whose_later_packets_were_dropped():
    """The outbound rule is at 10.77.0.1."""
    found = line("outbound-resets-with-drops")
    assert "server 10.77.0.1 cannot connect to servers" in found
    assert "does not respond at its address" not in found


def test_a_follower_whose_kernel_is_retransmitting_to_the_leader_is_not_unresponsive():
    """The firewall of the leader has just stopped dropping packets. The responses of 10.77.0.3 still wait in TCP."""
    events = run("events", str(TEST_DATA / "services/responses-in-backoff.pcapng.xz")).out
    assert "Connection attempts from server 10.77.0.3 to server 10.77.0.1 got no response" in events
    assert "unresponsive" not in events


def test_a_retransmitted_heartbeat_at_the_end_of_a_check_does_not_make_a_former_leader_lead():
    """10.77.0.1 was cut off 26 s earlier, and stepped down. TCP repeats its last heartbeats 0.3 s before the end."""
    assert " is leader" not in line("former-leader-retransmits")


def test_a_leader_that_resumes_its_requests_after_being_unplugged_was_not_up_in_between():
    """At a follower. The capture begins 0.6 s before the leader is unplugged for 20 s."""
    events = run("events", str(TEST_DATA / "reported/unplugged-leader-returns.pcap.xz")).out
    assert "Server 10.77.0.1 was unreachable" in events
    assert "although its host was up" not in events


def test_an_error_that_the_kernel_reports_after_the_link_is_back_shows_no_blocked_link():
    """The leader is unplugged for 19 s. Its last attempt to reach a spare fails 1 ms after that spare's first ACK."""
    report = run("report", str(TEST_DATA / "reported/late-unreachable-error.pcapng.xz")).out
    assert ("explain peers_down" in report, "lost_one_way" in report) == (True, False)


@pytest.mark.parametrize("name", ["own-rule-lifted.peer-gone", "own-rule-lifted.peer-gone.probed"])
def test_a_socket_in_backoff_shows_only_a_past_fault_of_the_own_firewall_once_packets_leave(name):
    """The outbound rule of 10.77.0.3 or fd77::3 was removed just before the check. One peer has lost its network."""
    findings = analyze(TEST_DATA / f"services/{name}.pcapng.xz").findings
    assert [bool(found.ended) for found in findings if found.kind == "outbound_rejected"] == [True]


def test_a_follower_that_alone_fails_to_reach_a_voter_says_from_where():
    """At LXD's node3. The switch isolates it from node1, and the leader node2 reaches both."""
    assert "server node1 is unreachable from server node3" in line("followers-isolated")


def test_a_new_connection_does_not_end_the_loss_of_segments_that_may_exceed_the_mtu():
    """From `live --process -i` at an LXD follower. The MTU fault lasts, and the leader has just reconnected."""
    findings = analyze(TEST_DATA / "services/mtu-then-reconnect.pcapng.xz").findings
    assert [found.ended for found in findings if found.kind == "server_unresponsive"] == [None]


@pytest.mark.parametrize("command", ["health", "events"])
def test_requests_that_never_left_the_leader_make_no_follower_hung(command):
    """The leader loses its carrier for 4 s. Its followers' clients are heard again before any retransmission."""
    found = run(command, str(TEST_DATA / "services/own-link-flaps.slow-timers.pcapng.xz")).out
    assert "10.77.0.5 had no carrier" in found
    assert "hung" not in found


@pytest.mark.parametrize(
    ("name", "command", "peer"),
    [
        ("own-link-flaps.candidate", "health", "fd77::3 is"),
        ("own-link-flaps.follower", "events", "10.77.0.3 is unresponsive"),
        ("own-link-flaps.closed-probe", "health", "10.77.0.1 closes"),
    ],
)
def test_a_host_whose_link_flaps_blames_no_peer_for_what_it_missed(name, command, peer):
    """The link is down for 4 s of every 6 s. Responses and probes are lost, or wait for TCP's backoff."""
    found = run(command, str(TEST_DATA / f"services/{name}.pcapng.xz")).out
    assert "its cable" in found
    assert peer not in found


def test_earlier_attempts_that_never_left_the_host_show_no_firewall_at_the_peer():
    """10.77.0.5 drops its outbound packets for 45 s. In the last 22 s, it has dialled only the leader, 10.77.0.1."""
    found = line("outbound-drops.long-check")
    assert "cannot connect to servers 10.77.0.2 and 10.77.0.1, because the firewall on its host" in found
    assert "behind a firewall" not in found


def test_a_blocked_connection_to_another_host_explains_no_timeout_of_a_peer(tmp_path):
    """The same capture, as if the socket that cannot send led to a host outside the cluster."""
    blocks = rewriting.read(TEST_DATA / "services/outbound-drops.long-check.pcapng.xz")
    edited = [block._replace(body=block.body.replace(b'"unsent":["10.77.', b'"unsent":["10.99.')) for block in blocks]
    assert edited != blocks
    assert "to servers 10.77.0.2" not in run("health", str(rewriting.write(edited, tmp_path / "other.pcapng"))).out


def test_the_followers_of_a_leader_without_a_carrier_neither_lag_nor_share_a_fault():
    """The leader, 10.77.0.3, loses its link for 15 s. Its timers are so slow that it stays leader."""
    found = run("events", str(TEST_DATA / "services/own-link-lost.slow-timers.pcapng.xz")).out
    assert "The leader could not commit writes. Check the link, the firewall and the listening address" in found
    assert [words for words in ("behind", "in common") if words in found] == []


def test_a_write_from_before_the_own_link_failed_does_not_show_that_writes_succeed():
    (record,) = run("health", "--json", str(TEST_DATA / "services/own-link-flaps.slow-timers.pcapng.xz")).records
    assert record["writes_succeed"] is None


def test_a_leader_whose_own_firewall_drops_its_heartbeats_blames_no_follower():
    """fd77::5 drops what it sends to the cluster's port. With slow timers it stays leader for 20 s."""
    capture = str(TEST_DATA / "services/outbound-drops.slow-leader.pcapng.xz")
    warnings = [found for found in run("events", capture).out.splitlines() if " warning: " in found]
    assert ["Server fd77::5 cannot connect" in found for found in warnings] == [True]
    assert "resolved" not in run("events", capture).out
    assert [words for words in ("unresponsive", "disk") if words in line("outbound-drops.slow-leader")] == []


def test_a_former_leader_whose_connection_ignored_keep_alives_is_not_hung():
    """The same cluster, at the next leader. Its first request comes 20 s after the connection of fd77::5 died."""
    assert "server fd77::5 is unresponsive" in line("outbound-drops.new-leader")


def test_a_leader_that_cannot_reconnect_to_its_only_follower_is_not_unresponsive():
    """At node1. node3 is cut off, and node2 has run out of file descriptors, so it accepts no new connection."""
    found = line("peer-out-of-files.deposed")
    assert "server node3.lab.test is unreachable" in found
    assert "node1.lab.test is unresponsive" not in found


def test_a_member_whose_packets_reach_no_peer_is_checked_before_them():
    """A switch drops the TLS handshakes from and to 10.77.0.2."""
    assert "check the link and the firewall of server 10.77.0.2 first" in line("hellos-dropped-on-path")


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_leader_whose_connections_were_reset_a_second_ago_implicates_no_follower(role):
    """The outbound connections of 10.77.0.5 are killed every 3 s. The check ends before it has reconnected."""
    found = line(f"leader-just-reset.{role}")
    assert found.startswith("unknown: a Raft connection between the last leader (server 10.77.0.5) and server")
    assert "no connection from its peers" not in found
