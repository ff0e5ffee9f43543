"""A host that does not receive ARP replies or neighbour advertisements. The captures are from `health --write`."""

import pytest

from raft_dissect.api import analyze
from raft_dissect.observed.neighbours import NeighbourRequests
from tests.support.build import rewriting
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

SECOND = 1_000_000_000


def path(name):
    return str(TEST_DATA / f"services/{name}.pcapng.xz")


def test_a_host_that_drops_neighbour_advertisements_names_its_own_firewall():
    """The INPUT chain of node2 admits only established connections and the cluster's port."""
    line = run("health", path("drops-icmpv6")).out
    assert "check that its own firewall admits ICMPv6" in line
    report = " ".join(run("report", path("drops-icmpv6")).out.split())
    assert "Open the port of server node1" not in report


def test_the_requests_of_a_host_that_receives_nothing_do_not_make_their_target_unreachable():
    """Stand-by fd77::1 drops ICMPv6. The follower fd77::4 sees it solicit the leader and the healthy fd77::2."""
    assert not any("fd77::2" in finding.servers for finding in analyze(path("peer-drops-icmpv6")).findings)


def test_overheard_requests_do_not_point_at_the_firewall_of_their_target():
    """10.77.0.3 drops ARP. The leader sees it ask for the healthy 10.77.0.1."""
    line = run("health", path("peer-drops-arp")).out
    assert "firewall at server 10.77.0.1" not in line
    assert "check whether server 10.77.0.3 or 10.77.0.1 drops ARP" in line


@pytest.mark.parametrize(
    ("requests", "ignored"),
    [
        ((1, 2, 3), ["b"]),  # RFC 4861, section 10: three solicitations, one second apart
        ((1, 2), []),  # a single lost reply
        ((1, 2, 61, 62), []),  # two unrelated losses
        ((201, 202, 203), []),  # after the period
        ((1, 31, 61), []),  # each reply lasted for the default reachable time
    ],
)
def test_only_promptly_repeated_requests_show_that_the_replies_are_lost(requests, ignored):
    neighbours = NeighbourRequests()
    for second in requests:
        neighbours.note_request("a", "b", second * SECOND)
        neighbours.note_reply("a", "b", second * SECOND + 1000)
    assert neighbours.ignored_by("a", 0, 100 * SECOND) == ignored


def test_unanswered_requests_for_a_running_host_leave_open_which_end_is_at_fault():
    """10.77.0.2 sends no ARP packet. A follower sees the healthy leader, 10.77.0.4, ask for it."""
    (finding,) = (found for found in analyze(path("peer-sends-no-arp")).findings if found.kind == "lost_one_way")
    assert "whether server 10.77.0.4 or 10.77.0.2 drops ARP" in finding.advice


def test_a_follower_that_monitors_its_link_with_arp_does_not_degrade_the_cluster():
    """10.77.0.3 broadcasts a request for each peer every second, as a bond with `arp_ip_target` does."""
    assert run("health", path("peer-monitors-by-arp")).out.startswith("healthy")


def test_another_follower_cannot_tell_link_monitoring_from_a_fault():
    assert "no fault found" in run("health", path("peer-monitors-by-arp.follower")).out


def test_a_host_that_cannot_resolve_a_peer_is_not_blamed_for_leaving_it_unanswered():
    """fd77::2 sends no ICMPv6, but keeps sending TCP to the healthy fd77::1, which cannot resolve it."""
    line = run("health", path("peer-sends-no-icmpv6")).out
    assert "does not answer the packets" not in line
    assert "server fd77::2 cannot be reached from server fd77::1" in line


@pytest.mark.parametrize(("name", "host"), [("arp-off.standby", "10.77.0.3"), ("arp-off.follower", "10.77.0.2")])
def test_a_host_that_answers_no_arp_request_names_itself(name, host):
    """ARP is switched off on the interface of this host, of LXD and of go-dqlite. The others have a leader."""
    line = run("health", path(name)).out
    assert line.startswith("unknown: ")
    assert "its host does not answer the ARP or NDP requests" in line
    assert {finding.servers[0] for finding in analyze(path(name)).findings} == {host}


def test_frames_that_a_host_addresses_to_itself_do_not_show_that_a_peer_has_moved_there():
    """An interface without ARP uses its own MAC address as the destination."""
    assert analyze(path("arp-off.follower")).all_clusters[0].rebindings == ()


def test_a_peer_that_keeps_asking_for_the_observers_mac_address_is_not_gone(tmp_path):
    """The stand-by without ARP, with only the packets that tcpdump would have captured."""
    blocks = rewriting.read(TEST_DATA / "services/arp-off.standby.pcapng.xz")
    packets = [block for block in blocks if block.time_ns is None or block.interface == 1]
    report = analyze(rewriting.write(packets, tmp_path / "packets.pcapng"), ports=[8443])
    kinds = {finding.kind for finding in report.findings}
    assert not report.all_clusters[0].hosts
    assert "lost_one_way" in kinds
    assert kinds.isdisjoint(("server_gone", "no_leader"))


@pytest.mark.parametrize(("requests", "was_unanswered"), [((0,), False), ((0, 1, 2), True)])
def test_a_reply_that_needed_several_requests_is_remembered(requests, was_unanswered):
    """Until that reply, the host could not acknowledge anything, whatever its firewall does."""
    neighbours = NeighbourRequests()
    for seconds in requests:
        neighbours.note_request("a", "b", (10 + seconds) * SECOND)
    neighbours.note_reply("a", "b", (10 + requests[-1]) * SECOND)
    assert neighbours.was_unanswered("a", "b", 10 * SECOND) == was_unanswered
    assert not neighbours.was_unanswered("a", "b", 20 * SECOND)


def test_cloned_followers_are_named_although_the_last_outage_of_either_has_ended():
    """10.77.0.2 has taken the MAC address of 10.77.0.1, and the switch sends to them in turn."""
    out = run("health", str(TEST_DATA / "services/cloned-mac.leader.pcapng.xz")).out
    assert out.startswith("unknown: servers 10.77.0.1 and 10.77.0.2 have the same MAC address")
