"""Firewalls that reject one member with resets or ICMP, as `health --write` recorded them. No server is down."""

import pytest

from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def output(name, command="health"):
    return " ".join(run(command, str(TEST_DATA / f"services/{name}.pcapng.xz")).out.split())


@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("excluded-by-resets", "servers 10.77.0.2 and 10.77.0.3 reset the connections from server 10.77.0.1"),
        ("excluded-by-resets.probed", "server fd77::5 resets the connections from server fd77::1"),
        ("excluded-by-icmp", "servers node1 and node3 reject the connections from server node2: allow server node2"),
        ("excluded-by-icmp.probed", "servers 10.77.0.1 and 10.77.0.3 reject the connections from server 10.77.0.2"),
    ],
)
def test_a_member_that_all_peers_reject_does_not_say_that_the_quorum_is_lost(name, cause):
    """The other members have a leader."""
    found = output(name)
    assert found.startswith("unknown: ")
    assert cause in found
    assert "start " not in found
    assert "quorum is lost" not in found
    assert "refuses connections" not in found


def test_the_report_counts_the_resets_of_a_firewall_and_does_not_suspect_the_own_link():
    found = output("excluded-by-resets", "report")
    assert "rejected traffic from server 10.77.0.1 to server 10.77.0.2" in found
    assert "TCP resets from 10.77.0.2" in found
    assert "not acknowledged" not in found


def test_the_leader_does_not_call_a_follower_down_that_keeps_its_sockets_after_a_reset():
    """The firewall of 10.77.0.2 resets all incoming TCP segments."""
    found = output("follower-resets-all")
    assert "server 10.77.0.2 resets the connections from server 10.77.0.1: allow server 10.77.0.1" in found
    assert "is down" not in found


def test_a_follower_that_its_running_leader_refuses_calls_no_other_member_down():
    """Both peers of 10.77.0.1 reset its SYNs, and its established connections work."""
    found = output("syns-reset.probed")
    assert "server 10.77.0.2 is running, but refuses new connections" in found
    assert "10.77.0.3" not in found


def test_a_first_refusal_is_not_called_a_restart():
    """At 10.77.0.3, whose firewall resets a peer's SYNs. The first arrives just before the end."""
    assert "10.77.0.3 refused connections moments ago; check the log and the firewall" in output("syns-reset.first")


def test_a_host_that_resets_the_packets_of_a_peer_does_not_blame_it_for_a_failed_probe():
    found = output("resets-one-peer.probed")
    assert "server 10.77.0.2 listens, but its host resets the connections from server 10.77.0.1" in found
    assert "cannot be reached" not in found


def test_a_rejection_with_port_unreachable_lasts_although_the_traced_process_sees_refusals():
    """At the leader. 10.77.0.1 has the default rule of `iptables -j REJECT`."""
    found = output("port-unreachable.leader")
    assert found.startswith("degraded: ")
    assert "server 10.77.0.1 is behind a firewall" in found


def test_rejected_responses_to_a_client_are_no_second_cluster():
    """10.77.0.3 probes this member, and its own firewall rejects the SYN-ACKs."""
    assert "cluster 2" not in output("excluded-by-icmp.probed")


def test_resets_that_begin_and_end_during_a_check_do_not_make_the_peers_down():
    """10.77.0.3 leads throughout. For 7 s, both peers reset all packets from 10.77.0.1."""
    found = output("briefly-excluded.probed")
    assert found.startswith("unknown: a firewall rejected traffic from server 10.77.0.1 to server 10.77.0.3")
    assert " down" not in found
    assert "no leader for" not in found


def test_a_host_that_resets_a_peer_does_not_blame_that_peer_for_its_own_timeouts():
    """LXD's node3 resets all packets from node1, including the SYN-ACKs of its own connections."""
    found = output("leader-resets-one-peer")
    assert "server node3 listens, but its host resets the connections from server node1" in found
    assert "behind a firewall" not in found


def test_a_leader_that_both_followers_reset_for_seconds_does_not_say_that_they_restarted():
    found = output("briefly-excluded.leader", "report")
    assert "A firewall rejected traffic" in found
    assert "restarted" not in found
    assert "were down" not in found


def test_real_resets_end_an_icmp_rejection():
    """The firewall of fd77::2 rejects connections for 4 s, and a second later its server is killed."""
    assert "server fd77::2 is down" in output("rejected-then-killed")
    assert "A firewall has rejected" not in output("rejected-then-killed", "report")
