"""Clusters whose members reach each other through a router, as `health --write` recorded them."""

from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def output(command, name):
    return " ".join(run(command, str(TEST_DATA / f"services/{name}.pcapng.xz")).out.split())


def test_a_router_that_rejects_connections_is_named_instead_of_the_host_behind_it():
    """The FORWARD chain of 10.77.0.254 rejects all packets for 10.77.0.2."""
    line, report = (output(command, "router-rejects") for command in ("health", "report"))
    assert "a firewall at 10.77.0.254 rejects the connections from server 10.77.0.1 to server 10.77.0.2" in line
    assert "in the firewall at 10.77.0.254" in report
    assert "on its host" not in report


def test_a_host_without_a_carrier_does_not_suspect_its_gateway():
    line = output("health", "unplugged-behind-gateway")
    assert line.startswith("unknown: server 10.77.1.1 has no carrier")
    assert "gateway" not in line


def test_a_member_that_forwards_packets_for_a_stopped_one_does_not_have_its_address():
    """10.77.0.1 reaches the killed 10.77.0.3 through 10.77.0.2, where this check runs."""
    line = output("health", "forwarding-member")
    assert "is on the host of" not in line
    assert "server 10.77.0.3 is down" in line


def test_a_few_unanswered_syns_across_a_router_do_not_show_that_a_host_is_gone():
    """The firewall of 10.77.1.1 drops packets for its port. With its slow timers, it sends nothing during the check."""
    assert "unreachable" not in output("report", "firewall-across-router")


def test_icmp_errors_for_the_ports_of_former_clients_do_not_make_a_member_a_port_scanner():
    """LXD's former leader has lost both other voters. The capture keeps only its packets for them, and the errors."""
    report = run("report", str(TEST_DATA / "reported/voters-gone-behind-router.pcap.xz")).out
    assert "10.77.5.5" in report
    assert "10.77.6.6" in report


def test_a_router_that_rejects_all_traffic_is_named_once_instead_of_the_own_link():
    line = output("health", "router-rejects-all")
    assert "a firewall at 10.77.1.254 rejects the connections from server 10.77.1.1 to servers" in line
    assert line.count("firewall") == 1


def test_failed_probes_do_not_hide_the_router_that_rejects_all_traffic():
    assert "a firewall at fd77:2::fe rejects the connections" in output("health", "router-rejects-all.probed")


def test_a_router_without_a_route_is_named_although_the_process_reports_the_same_errors():
    """The router has an `unreachable` route for the former leader, fd77:1::1, whose own packets still pass."""
    assert "router fd77:3::fe reports server fd77:1::1 as unreachable" in output("health", "router-without-route")


def test_a_router_is_no_suspect_for_reporting_a_host_that_is_gone():
    """10.77.1.1 is unplugged, so the router's ARP requests fail, and it returns ICMP errors to this leader."""
    line = output("health", "unplugged-behind-gateway.leader")
    assert "server 10.77.1.1 is unreachable" in line
    assert "router" not in line


def test_a_former_leader_whose_packets_never_leave_its_host_names_its_silent_gateway():
    line = output("health", "dead-gateway.former-leader")
    assert line.startswith("unknown: the gateway of server fd77:2::2, fd77:2::fe, answers no")


def test_a_router_in_front_of_a_standby_is_named_as_for_a_voter():
    line = output("health", "router-rejects-standby")
    assert line.startswith("healthy")
    assert "a firewall at fd77:1::fe rejects the connections from server fd77:1::1 to server fd77:4::4" in line


def test_resets_with_another_ttl_than_the_peer_come_from_a_firewall_on_the_path():
    """The router resets the packets for the port of 10.77.1.1. They have a TTL of 64, and that host's own have 63."""
    line, report = (output(command, "router-resets-port") for command in ("health", "report"))
    assert "a firewall on the path rejects the connections from server 10.77.3.3 to server 10.77.1.1" in line
    assert "on its host" not in report


def test_resets_that_have_not_passed_the_router_do_not_prove_that_a_server_is_down():
    """The router resets all connections with 10.77.2.2, which keeps running."""
    line = output("health", "router-resets-all")
    assert "server 10.77.2.2 refuses connections" in line
    assert "is down" not in line


def test_the_resets_that_a_peer_sends_from_other_ports_do_not_hide_the_forged_ones():
    """The router resets the packets for the port of node2, which resets some of its own client connections."""
    line = output("health", "router-resets-port.probed")
    assert "a firewall on the path rejects the connections from server node1 to server node2" in line


def test_the_ttl_of_a_packet_with_traced_plaintext_is_no_evidence():
    """The same fault at the leader, where some of the connections of node2 first show in such packets."""
    line = output("health", "router-resets-port.leader")
    assert "a firewall on the path rejects the connections from server node3 to server node2" in line


def test_resets_that_have_passed_the_router_prove_that_a_server_is_down():
    assert "server 10.77.1.1 is down" in output("health", "down-behind-router")


def test_the_router_at_which_packets_expire_in_a_loop_is_named():
    """The members' router and 10.99.0.2 send the packets for 10.77.2.2 to each other."""
    line = output("health", "routing-loop")
    assert "packets for server 10.77.2.2 exceed their TTL at router 10.99.0.2: check for a routing loop" in line


def test_a_traceroute_to_the_port_of_a_member_is_no_fault():
    """The leader's host sends SYNs with hop limits of 1 and 2 to a follower, as `mtr --tcp` does."""
    assert output("health", "traceroute").startswith("healthy")


def test_a_moved_member_that_forwards_packets_for_its_old_address_is_no_router():
    """Server 10.77.0.2 has moved to 10.77.0.102. Its host has IP forwarding enabled, and returns ICMP errors."""
    line = output("health", "moved-and-forwarding")
    assert "server 10.77.0.2 has moved" in line
    assert "router" not in line
