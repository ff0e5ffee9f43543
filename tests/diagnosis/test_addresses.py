"""Addresses that lead to another host, and the harmless changes of MAC addresses that resemble them."""

import json
import socket
import struct

import pytest

from raft_dissect import api
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.results.condition import conditions
from raft_dissect.streams import Engine
from raft_dissect.values import Member, Packet, Place, ProcessEvent
from raft_dissect.values.host import HostFacts
from tests.drills.stored import Diagnosed
from tests.drills.truth import Truth
from tests.drills.views import extract
from tests.support.build.notices import packed
from tests.support.build.packets import ethernet, ipv6
from tests.support.drive.command import run
from tests.support.drive.parts import packets_of
from tests.support.paths import TEST_DATA

REQUEST, REPLY = 1, 2
FIRST, SECOND = bytes.fromhex("020000000003"), bytes.fromhex("0200000000aa")


def view(seed, name, folder):
    recording = next((TEST_DATA / "drills").glob(f"{seed}-*"))
    wanted = next(each for each in Truth.load(recording).views if each.name == name)
    return wanted, extract(recording, wanted, folder)[0]


def findings(capture):
    return {found["kind"]: found for found in json.loads(run("report", "--json", str(capture)).out)["findings"]}


def with_arp(seed, name, host, claims, folder):
    """A recording, followed by ARP packets in which a host claims these MAC addresses."""
    wanted, capture = view(seed, name, folder)
    with capture.open("ab") as file:
        for operation, mac in claims:
            body = mac + socket.inet_aton(host) + bytes(6) + socket.inet_aton("10.77.0.1")
            frame = b"\xff" * 6 + mac + struct.pack(">HHHBBH", 0x0806, 1, 0x0800, 6, 4, operation) + body
            file.write(struct.pack("<IIII", int(wanted.end), 999_999, len(frame), len(frame)) + frame)
    return capture


@pytest.mark.parametrize(("operation", "kind"), [(REPLY, "server_down"), (REQUEST, "address_conflict")])
def test_replies_from_two_interfaces_do_not_hide_that_a_server_is_down(tmp_path, operation, kind):
    claims = [(operation, mac) for mac in (FIRST, SECOND, FIRST, SECOND)]
    found = findings(with_arp("0067", "at1.wire.whole", "10.77.0.3", claims, tmp_path))
    assert found.keys() & {"server_down", "address_conflict"} == {kind}


@pytest.mark.parametrize("is_anonymized", [False, True])
@pytest.mark.parametrize(("own", "is_conflict"), [([FIRST], True), ([FIRST, SECOND], False)])
def test_a_second_interface_of_the_inspected_host_is_no_other_host(tmp_path, own, is_conflict, is_anonymized):
    """A bridge whose subnet overlaps the cluster's sends ARP requests from the member's address too."""
    claims = [(REQUEST, mac) for mac in (FIRST, SECOND, FIRST, SECOND)]
    packets = packets_of(str(with_arp("0067", "at1.wire.whole", "10.77.0.3", claims, tmp_path)))
    members = tuple(Member(f"10.77.0.{number}:9000", "voter") for number in (1, 2, 3))
    facts = HostFacts(members, own=members[2], macs=tuple(int.from_bytes(mac, "big") for mac in own))
    inspection = ProcessEvent("inspected", Place(packets[-1].time_ns, 0), (), facts=facts)
    capture, shared = tmp_path / "inspected.pcapng", tmp_path / "shared.pcapng"
    capture.write_bytes(b"".join(pcapng_file([*packets, inspection], 1)))
    run("anonymize", str(capture), str(shared))
    assert ("address_conflict" in findings(shared if is_anonymized else capture)) == is_conflict


def test_the_neighbour_table_shows_who_took_an_address_if_all_packets_of_that_host_are_traced():
    """The virtual address 10.77.0.1 has failed over to the host of 10.77.0.2. Its member is running (drill 58905)."""
    found = findings(TEST_DATA / "services" / "address-on-traced-peer.pcapng.xz")
    assert "server_down" not in found
    assert "is on the host of server 10.77.0.2" in found["address_conflict"]["text"]


def test_changing_mac_addresses_are_harmless_while_connections_work(tmp_path):
    claims = [(REQUEST, mac) for mac in (FIRST, SECOND, FIRST)]
    assert findings(with_arp("3001", "at1.wire.late", "10.77.0.3", claims, tmp_path)) == {}


@pytest.mark.parametrize("name", ["at3.wire.whole", "at3.process+wire.whole"])
def test_a_server_that_lost_its_virtual_address_is_found_by_its_vote_requests(tmp_path, name):
    _, capture = view("3005", name, tmp_path)
    found = findings(capture)
    assert "10.77.0.101" in found["server_moved"]["text"]
    assert "02:00:00:00:00:01 to 02:00:00:00:00:02" in found["address_conflict"]["text"]
    assert "/3 servers" in run("health", str(capture)).out


def test_neighbour_discovery_ties_ipv6_addresses_to_mac_addresses():
    solicitation = struct.pack(">BBHI", 135, 0, 0, 0) + packed("fd00::1") + b"\x01\x01" + FIRST
    advertisement = struct.pack(">BBHI", 136, 0, 0, 0x6000_0000) + packed("fd00::2") + b"\x02\x01" + SECOND
    frames = [ethernet(ipv6("fd00::2", "ff02::1", body, protocol=58)) for body in (solicitation, advertisement)]
    engine = Engine()
    for number, frame in enumerate(frames, 1):
        engine.feed(Packet(time_ns=number, frame=number, link_type=1, data=frame, original_length=len(frame)))
    claims = engine.observations.hardware.claims["fd00::2"]
    assert [claim[1:3] for claim in claims] == [("02:00:00:00:00:03", True), ("02:00:00:00:00:aa", False)]


@pytest.mark.parametrize(
    ("link_type", "header"),
    [(113, "0000 {device} 0006 {mac} 0000 86dd"), (276, "86dd 0000 00000002 {device} 00 06 {mac} 0000")],
)
@pytest.mark.parametrize(("device", "expected"), [("0001", "02:00:00:00:00:aa"), ("0304", None)], ids=["ether", "lo"])
def test_in_a_capture_of_all_interfaces_the_response_shows_the_next_hop(link_type, header, device, expected):
    engine = Engine()
    for number, (ends, ports, mac) in enumerate(
        [(("fd00::1", "fd00::2"), (50000, 9000), FIRST), (("fd00::2", "fd00::1"), (9000, 50000), SECOND)], 1
    ):
        ack = struct.pack(">HHIIBBH4x", *ports, 1, 1, 0x50, 0x10, 500)
        frame = bytes.fromhex(header.format(device=device, mac=mac.hex())) + ethernet(ipv6(*ends, ack))[14:]
        engine.feed(Packet(time_ns=number, frame=number, link_type=link_type, data=frame, original_length=len(frame)))
    assert engine.observations.hardware.mac_of("fd00::2") == expected


def test_a_moved_server_is_shown_at_its_new_address_when_only_arp_requests_fail(tmp_path):
    _, capture = view("5118", "at2.process+wire.late", tmp_path)
    assert "is now at 10.77.0.103," in findings(capture)["server_moved"]["text"]


def test_a_server_behind_its_own_firewall_is_one_cluster_and_blames_no_peer(tmp_path):
    """10.77.0.3 rejects all incoming packets, including the ACKs for what it sends."""
    _, capture = view("5243", "at3.wire.late", tmp_path)
    assert "clusters" not in json.loads(run("health", "--json", str(capture)).out)
    assert "lost_one_way" not in findings(capture)


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("cloned-address", "10.77.0.3 sends from MAC address 02:00:00:00:00:03, but the responses go to 02:1f:ca"),
        ("virtual-address", "The address of server 10.77.0.6 is on the host of server 10.77.0.1"),
    ],
)
def test_refusals_by_another_host_are_recognized_in_a_capture_that_starts_late(name, words):
    """A clone has the address of a running follower; a virtual address has failed over to another member's host."""
    capture = TEST_DATA / "reported" / f"{name}.wire.pcap.xz"
    assert words in findings(capture)["address_conflict"]["text"]
    assert findings(capture).keys().isdisjoint({"server_down", "no_leader"})
    assert "down" not in run("events", str(capture)).out


def test_a_host_that_still_sends_from_a_removed_ipv6_address_has_no_firewall():
    """LXD member fd77::3 became fd77::103. Linux keeps using the old address on the sockets that it has."""
    capture = TEST_DATA / "reported" / "removed-address-ipv6.wire.pcap.xz"
    assert "is now at fd77::103" in findings(capture)["server_moved"]["text"]
    assert "firewall drops" not in run("events", str(capture)).out


def test_a_candidate_whose_connections_are_all_reset_between_two_rounds_is_not_called_down():
    """A clone has the address of LXD member 10.77.0.5, and resets its connections 3 s after a vote request."""
    capture = TEST_DATA / "reported" / "cloned-address.inside.pcapng.xz"
    assert "server_down" not in findings(capture)
    assert "does not respond at its address" in run("health", str(capture)).out


def test_a_server_whose_source_address_changed_as_the_old_one_failed_has_moved():
    """System calls show no MAC address, but the handshake from the new address has the server's id."""
    (capture,) = (TEST_DATA / "drills").glob("10515-*/at1.process.whole.*")
    assert (
        "is now at 10.77.0.102, but its peers still connect to 10.77.0.2" in findings(capture)["server_moved"]["text"]
    )


def test_a_host_that_used_both_addresses_before_the_capture_may_have_moved():
    """The old address could also be behind a firewall."""
    capture = TEST_DATA / "reported" / "two-source-addresses.pcap.xz"
    assert "It may have moved to fd77::102." in " ".join(run("report", "--short", str(capture)).out.split())


def test_one_stale_response_does_not_tie_a_moved_server_to_a_silent_spare():
    """LXD member 10.77.0.5 has moved to .105, and the leader briefly sends to the spare 10.77.0.1."""
    found = findings(TEST_DATA / "reported" / "moved-beside-spare.pcap.xz")
    assert found["server_moved"]["servers"][0] == "10.77.0.5"


def test_a_reset_of_the_next_slow_heartbeat_is_no_exit():
    """The virtual address fd77::4 fails over. Heartbeats are 3 s apart, but writes make them seem more frequent."""
    found = findings(TEST_DATA / "reported" / "virtual-address-slow-timers.pcap.xz")
    assert "server_down" not in found
    assert "took over the address of server fd77::4" in found["address_conflict"]["text"]


@pytest.mark.parametrize(
    ("view", "kind"),
    [
        pytest.param("drills/20246-*/at2.wire.late*", "server_moved", id="the leader still sends to the old address"),
        pytest.param("drills/20345-*/at3.probe.late*", "server_moved", id="only the member list has the old address"),
        pytest.param("drills/9545-*/at2.process+wire.late*", "address_conflict", id="a peer has taken the old address"),
        pytest.param(
            "reported/own-address-refused*", "address_conflict", id="the member is refused at its own address"
        ),
    ],
)
def test_a_member_with_two_addresses_counts_once_in_a_cluster_of_three(view, kind):
    (capture,) = TEST_DATA.glob(view)
    report = api.analyze(capture)
    (condition,) = conditions(report)
    assert len(condition.table) <= 3
    assert {finding.kind for finding in condition.findings} - {"peers_down"} == {kind}


def test_a_member_that_is_refused_at_its_listed_address_is_not_also_down():
    (capture,) = TEST_DATA.glob("drills/22219-*/at1.health.late*")
    found = findings(capture)
    assert found["address_missing"]["text"].startswith("Server 3137911757892407475 does not have its address")
    assert "server_down" not in found
    assert "server 10.77.0.1 does not have" in run("health", str(capture)).out


def test_a_host_that_may_have_lost_the_refusing_address_reports_no_stop_and_no_return():
    events = run("events", "--json", str(TEST_DATA / "reported" / "own-address-refused.pcap.xz")).records
    assert [event["kind"] for event in events if event["event"] in ("server_missing", "server_back")] == [
        "unresponsive"
    ]


@pytest.mark.parametrize("seed", [20266, 20276])
def test_two_addresses_with_one_mac_address_are_one_member_without_proof_of_a_fault(seed):
    (capture,) = TEST_DATA.glob(f"drills/{seed}-*/at?.wire.late*")
    (condition,) = conditions(api.analyze(capture))
    assert sorted(row.server for row in condition.table) == ["fd77::1", "fd77::2", "fd77::3"]


def test_a_traced_process_is_one_server_at_its_old_and_its_new_address():
    (capture,) = TEST_DATA.glob("drills/9632-*/at1.process+wire.late*")
    assert len(api.analyze(capture).clusters[0].servers) == 3
    assert "server 10.77.0.1 is now at 10.77.0.101" in run("health", str(capture)).out


def test_followers_with_unresolved_names_are_not_said_to_be_silent():
    (folder,) = (TEST_DATA / "drills").glob("20201-*")
    report = api.analyze(folder / "at1.process.late.pcapng.xz", members=folder / "at1.cluster.yaml")
    assert conditions(report)[0].members.unseen == ()
    assert report.clusters[0].list_mismatch.problem == "unresolved"


@pytest.mark.parametrize(
    ("view", "cause"),
    [
        pytest.param("1379-*/at2.wire.*", "a firewall drops them", id="only the port is closed"),
        pytest.param("15034-*/at2.wire.late.*", "a firewall or a partition drops them", id="a partition"),
    ],
)
def test_unanswered_attempts_prove_a_firewall_only_if_other_connections_work(view, cause):
    (capture,) = (TEST_DATA / "drills").glob(view)
    assert any(cause in finding.text for finding in api.analyze(capture).findings)


def test_a_follower_that_only_sees_reset_handshakes_names_the_address_conflict():
    alarms = Diagnosed(25024, "at1.wire.whole").alarms
    assert [(found["kind"], found["ended"]) for found in alarms] == [("address_conflict", None)]


def test_a_refusal_just_before_the_first_sign_of_a_second_mac_address_is_no_firewall():
    """Another host has the address fd77::5, and resets the connections that are meant for that member."""
    found = run("events", str(TEST_DATA / "reported" / "second-mac-after-refusal.pcap.xz")).out
    assert "probably leader" in found
    assert "firewall" not in found


def test_a_taken_address_explains_why_lxd_marks_its_member_offline():
    """From `health --write` at a stand-by. The host of fd77::4 has taken the address of fd77::5."""
    findings = api.analyze(TEST_DATA / "services/address-taken.marked-offline.pcapng.xz").findings
    assert [finding.kind for finding in findings if finding.severity != "note"] == ["address_conflict"]


def test_a_host_that_replies_from_two_interfaces_has_no_conflict_while_a_peer_has_one():
    """A copy took 10.77.0.2. The leader's address is on a macvlan, whose parent also answers the copy's ARP request."""
    report = json.loads(run("report", "--json", str(TEST_DATA / "reported" / "conflict-beside-macvlan.pcap.xz")).out)
    assert [found["servers"] for found in report["findings"] if found["kind"] == "address_conflict"] == [["10.77.0.2"]]


def test_peers_that_refuse_connections_but_keep_opening_their_own_may_be_running():
    """From `health --write` at the leader. The followers have swapped addresses, and listen on the old ones."""
    line = run("health", str(TEST_DATA / "services" / "addresses-swapped.leader.pcapng.xz")).out
    assert "the hosts of servers 10.77.0.1 and 10.77.0.2 keep connecting to server 10.77.0.3" in line


def test_a_follower_names_a_conflict_although_it_recognizes_no_raft_message_of_that_member():
    """In TLS at 10.77.0.1. A second host announces 10.77.0.3, and resets the connections that the member keeps."""
    line = run("health", str(TEST_DATA / "reported/duplicate-address-at-follower.pcap.xz")).out
    assert "several hosts claim the address of server 10.77.0.3" in line


def test_sockets_that_outlive_the_resets_of_an_announced_mac_address_prove_a_conflict():
    """A second host answers for LXD's 10.77.0.2, which keeps retransmitting and opens no new connection."""
    line = run("health", str(TEST_DATA / "reported/duplicate-address-without-handshake.pcap.xz")).out
    assert "several hosts claim the address of server 10.77.0.2" in line


def test_steady_vote_requests_from_a_new_address_do_not_make_up_for_a_dead_old_one():
    """At the leader, with a network latency of 30 ms. 10.77.0.2 has moved to 10.77.0.102, and gets no heartbeats."""
    line = run("health", str(TEST_DATA / "services/moved-with-fast-timers.pcapng.xz")).out
    assert line.startswith("degraded")
    assert "check whether it has moved to 10.77.0.102" in line
