"""Paths that are saturated or drop large packets, between sound servers. The captures are from `health --write`."""

import pytest

from raft_dissect.api import analyze
from raft_dissect.values.host import PROBE_MSS, PeerHistory
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, THREE, host, write_inspected
from tests.support.build.notices import ONE, TWO, icmp
from tests.support.build.packets import MILLISECOND, START, SYN, Address, Connection, capture, ethernet, ipv4, tcp
from tests.support.build.scripts import address
from tests.support.build.tcp_fields import sent_at, windowed
from tests.support.build.transformations import by_time
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


def test_a_saturated_uplink_is_named_and_no_follower_is_blamed():
    """A backup keeps 1.5 s of packets in the queue of the leader, 10.77.0.1."""
    found = line("saturated-uplink")
    assert "packets queue up on the host of server 10.77.0.1" in found
    assert [words for words in ("hung", "unresponsive", "its disk") if words in found] == []


def test_a_host_whose_paths_are_all_slow_reports_no_outage_of_a_peer():
    """The same at the leader 10.77.0.3, whose retransmission keeps 10.77.0.2 from responding for 4 s."""
    assert "10.77.0.2 was" not in line("saturated-uplink.probed")


def test_a_follower_that_requests_votes_is_not_blamed_by_a_leader_whose_paths_are_all_slow():
    """The same at node3 of LXD, whose heartbeats to node1 wait for a retransmission."""
    found = line("saturated-uplink.campaign")
    assert "at server node3 first" in found
    assert "unresponsive" not in found
    assert "the link of server node3 is too slow to keep server node1 up to date" in found
    assert "its disk" not in found


def test_a_late_heartbeat_is_no_loss_of_the_leader_while_this_voter_still_follows_it():
    """The leader's heartbeats have been queued for 3 s. 10.77.0.2 requests pre-votes, and 10.77.0.1 refuses."""
    found = line("saturated-uplink.refused-vote")
    assert found.startswith("unknown: TCP round-trip time from server 10.77.0.1 to server 10.77.0.3 is 1.2 s")


def test_a_lagging_voter_does_not_count_towards_the_fault_tolerance_beside_another_finding():
    """The link to one follower carries 250 kbit/s and loses packets. That server lacks 3.7 MB of the log on disk."""
    assert "3/3 voters up, 1 lagging; one more failure loses quorum; packet loss" in line("slow-link.lossy")


def test_entries_that_are_repeated_until_a_follower_can_respond_are_no_slow_transfer():
    """A firewall has forgotten a follower's connections. The leader reconnects 5 s before the follower does."""
    found = analyze(TEST_DATA / "reported/state-lost-late.wire.pcap.xz")
    assert "slow_catch_up" not in [finding.kind for finding in found.root_causes]


def test_an_outage_that_showed_only_two_late_retransmissions_stays_reported():
    """The same capture. The retransmissions are 8.7 s apart, and the follower is back 9 s later."""
    (facts,) = analyze(TEST_DATA / "reported/state-lost-late.wire.pcap.xz").all_clusters
    assert [(absence.kind, absence.ended is not None) for absence in facts.absences] == [("cut_off", True)]


def test_a_member_that_responds_to_a_leader_gets_its_heartbeats():
    """node2 has requested votes once, and then follows node1, whose requests cannot be read."""
    assert "gets no heartbeats" not in line("saturated-uplink.successor")


def test_a_host_that_reports_its_own_port_as_unreachable_is_not_gone():
    """A stale DNAT rule forwards the port of the only voter, which keeps writing. The check is at its spare."""
    assert line("stale-dnat.spare").startswith("unknown")


def test_a_spare_says_that_its_packets_to_the_voter_are_lost():
    """The connection tracking table of the only voter, 10.77.0.2, is full."""
    assert "packets to server 10.77.0.2 are not acknowledged" in line("unanswered.spare")


def test_late_responses_to_a_deposed_leader_are_not_misdirected():
    """The uplink of this member carries 64 kbit/s, so a follower gets its requests 10 s after its term has ended."""
    assert "instead of the leader" not in line("saturated-uplink.deposed")


def test_a_few_responses_to_unreadable_requests_are_not_misdirected():
    """A middlebox strips the window scale, so the requests of this former leader trickle out for a minute."""
    assert "instead of the leader" not in line("tiny-window.deposed")


def test_a_check_of_a_host_is_not_told_to_capture_both_directions():
    """Both followers are starved of CPU time. One responds to a request from before this member stepped down."""
    assert line("starved-followers").rstrip().endswith("run `health` on the other voters")


def test_a_few_delayed_kilobytes_are_no_large_transfer():
    """The same check at node1, which receives 13 KB in 4 s."""
    assert "transfer" not in line("saturated-uplink.follower")


def test_a_path_that_delivers_does_not_lose_all_packets():
    """The leader's switch port passes 20 packets a second, and a third of the writes succeed."""
    assert "packet loss between" in line("policed-port")


def test_a_member_behind_a_throttled_port_does_not_blame_its_peer():
    """The switch delivers 48 kbit/s to this follower, so its handshakes take seconds."""
    found = line("throttled-downlink")
    assert [word for word in ("hung", "unresponsive") if word in found] == []
    assert "of server 10.77.0.1 first" in found


def test_writes_that_wait_for_the_network_are_not_blamed_on_the_disks_first():
    """The switch limits the leader's traffic to 40 kbit/s for each follower."""
    found = line("throttled-leader")
    assert "writes are slow: check the bandwidth from the leader" in found
    assert "round-trip time" in found


@pytest.mark.parametrize(("milliseconds", "is_named"), [(1500, True), (200, False)], ids=["queue", "delayed ACKs"])
def test_the_kernel_shows_a_slow_path_that_the_capture_has_not_measured(tmp_path, milliseconds, is_named):
    process = RUNNING._replace(histories=(PeerHistory(address(1), 600_000, 1000, 0, milliseconds),))
    found = run("health", write_inspected(tmp_path, host(2, process=process), FOLLOWING)).out
    assert ("TCP round-trip time from server node2 to server node1 is" in found) == is_named
    assert ("no fault found" in found) != is_named


@pytest.mark.parametrize(("milliseconds", "is_named"), [(3000, True), (20, False)], ids=["queue", "former outage"])
def test_a_prompt_response_to_a_probe_refutes_the_round_trip_time_of_the_kernel(tmp_path, milliseconds, is_named):
    probe = Connection(Address("10.0.0.2", 40000), Address("10.0.0.1", 9001))
    marked = tcp(probe.client, probe.server, probe.client_isn, 0, SYN, b"", b"\x02\x04" + PROBE_MSS.to_bytes(2, "big"))
    syn, later = ethernet(ipv4("10.0.0.2", "10.0.0.1", marked)), 5000 + milliseconds
    packets = by_time([*FOLLOWING, *sent_at((5000, syn), (later, probe.syn_ack()), (later, probe.reply(0, b"x")))])
    process = RUNNING._replace(histories=(PeerHistory(address(1), 600_000, 1000, 0, 1500),))
    found = run("health", write_inspected(tmp_path, host(2, probes={}, process=process), packets)).out
    assert ("TCP round-trip time" in found) == is_named


@pytest.mark.parametrize(
    ("peer", "milliseconds", "is_stuck", "state"),
    [(3, 1500, False, "unknown"), (3, 0, True, "unknown"), (3, 600, False, "healthy"), (4, 1500, True, "healthy")],
    ids=["slow", "stuck", "distant", "stand-by"],
)
def test_a_leader_is_not_healthy_while_its_path_to_a_voter_hardly_works(tmp_path, peer, milliseconds, is_stuck, state):
    histories = (PeerHistory(address(peer), 600_000, 1000, 0, milliseconds),)
    process = RUNNING._replace(histories=histories, unacknowledging=(f"10.0.0.{peer}",) * is_stuck)
    found = run("health", write_inspected(tmp_path, host(1, (*THREE, "standby"), process=process), LEADING)).out
    assert found.startswith(state)
    assert ("run `health` on server node3" in found) == (state == "unknown")


def test_a_lagging_follower_still_names_its_stuck_connection_to_another_member():
    """All paths drop the packets of more than 1,400 bytes."""
    assert "the MTU of the path" in line("small-mtu-lagging")


def dropping_large_packets(facts, number):
    probes = (probe._replace(failing_mtu=1500 if probe.address == address(number) else None) for probe in facts.probes)
    return facts._replace(probes=tuple(probes))


@pytest.mark.parametrize(("peer", "code"), [(3, 10), (4, 0)], ids=["voter", "spare"])
def test_a_probe_that_loses_large_packets_degrades_the_cluster_if_it_leads_to_a_voter(tmp_path, peer, code):
    facts = dropping_large_packets(host(1, (*THREE, "spare"), probes={}), peer)
    done = run("health", write_inspected(tmp_path, facts, LEADING))
    assert done.code == code
    assert f"full-sized packets from server node1 to server node{peer} are lost" in done.out
    assert "an MTU of 1500" in done.out


@pytest.mark.parametrize(("data", "is_evidence"), [(b"x" * 1448, False), (b"\x17" * 1448, True)], ids=["probe", "TLS"])
def test_a_full_sized_probe_is_no_evidence_even_if_its_syn_preceded_the_capture(data, is_evidence):
    """Both connections have the probe's window."""
    segment = windowed(Connection(Address("10.0.0.1", 41000), Address("10.0.0.2", 9001)).data(0, data), 1189)
    packets = by_time([*FOLLOWING, *sent_at(*((ms, segment) for ms in (1000, 1400, 2200, 3800, 7000)))])
    (cluster,) = analyze(packets).clusters
    assert bool(cluster.unreached) == is_evidence


def test_working_path_mtu_discovery_is_no_fault():
    """A router has just begun to forward at most 1,400 bytes, and reports that for two packets of one burst."""
    assert "too large" not in line("path-mtu-discovery")


@pytest.mark.parametrize(("mtu", "words"), [(1400, "of both hosts to 1400"), (0, "of both hosts to that of the path")])
def test_a_router_that_keeps_reporting_large_packets_is_named(mtu, words):
    quoted = ipv4(ONE, TWO, tcp(Address(ONE, 40000), Address(TWO, 9001), 1, 0, SYN, b""))
    errors = capture([icmp(3, 4, quoted, mtu)] * 3)
    packets = [error._replace(time_ns=START + n * 1000 * MILLISECOND) for n, error in enumerate(errors, 1)]
    findings = analyze(sorted([*LEADING, *packets], key=lambda packet: packet.time_ns)).findings
    assert [words in finding.advice for finding in findings if finding.kind == "large_packets_lost"] == [True]


def test_the_queue_behind_resent_entries_is_not_offered_as_their_cause():
    """The follower's disk is read-only, so the leader keeps resending its entries."""
    found = run("health", str(TEST_DATA / "drills/5153-go-tls-3-disk-read-only-follower/at1.wire.late.pcap.xz")).out
    assert "is not up to date" in found
    assert "round-trip" not in found


def test_a_host_that_ignores_only_large_packets_may_have_an_mtu_problem():
    """The leader's full-sized segments are dropped at this follower, whose probes of the leader succeed."""
    found = line("large-inbound.probed")
    assert "the MTU of the path" in found
    assert "does not answer the packets" not in found


def test_a_follower_whose_responses_are_lost_is_not_hung():
    """A switch drops the packets of node2 above 200 bytes. Its bare ACKs are 16 KB ahead of what has arrived."""
    found = line("lost-responses")
    assert "server node2 is unresponsive: check its process and the network to it" in found


@pytest.mark.parametrize(
    ("name", "named"),
    [
        ("lossy-leader", "% at server 10.77.0.5, on its links"),
        ("lossy-leader.probed", "10.77.0.5 has retransmitted"),
        ("lossy-leader.of-three", "loss between servers 10.77.0.3 and 10.77.0.1"),
        ("lossy-leader.lagging", "node1 lags behind over the lossy link of server node2; server node2 has packet loss"),
    ],
)
def test_a_leader_that_loses_half_its_packets_blames_no_follower(name, named):
    """The switch polices the leader's port to 20 packets per second, or in the last two cases drops 45 % of them."""
    found = line(name)
    assert named in found
    assert "unresponsive" not in found


def test_a_follower_that_is_receiving_a_long_message_has_not_lost_contact():
    """The check begins inside a message that takes seconds to arrive, and that the trace therefore cannot read."""
    found = line("mid-transfer.follower")
    assert "server 10.77.0.2 follows the leader" in found
    assert "contact" not in found


def test_a_follower_mentions_its_failing_statements_although_other_clients_commit():
    """At member 4 of five. The leader's log writes take 0.7 s, and all of member 4's find the database locked."""
    line = run("health", str(TEST_DATA / "services/locked-out.at-follower.pcapng.xz")).out
    assert "3 of its statements seem to have failed" in line
    assert "no fault found" not in line


def test_a_large_segment_is_no_mtu_fault_while_small_ones_are_lost_in_the_other_direction():
    """Firewalls drop the established connections of a follower. The leader's only retransmission is full-sized."""
    found = analyze(TEST_DATA / "services/state-lost.large-segment.pcapng.xz")
    assert [finding.kind for finding in found.findings if finding.severity != "note"] == ["connections_dropped"]


def test_stuck_connections_are_still_named_after_they_have_timed_out():
    """Both peers of 10.77.0.3 drop what it sends to their port. Its connections give up 2 s before the check ends."""
    assert "10.77.0.3 to servers 10.77.0.1 and 10.77.0.2 keep retransmitting" in line("stuck-until-timeout")
