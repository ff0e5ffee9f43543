"""Files from several members, which were started and stopped by hand. Each shows only its member's connections."""

import json
from pathlib import Path

import pytest

from raft_dissect import analyze
from raft_dissect.cluster.network.file_boundaries import file_boundaries
from raft_dissect.observed.observations import Observations
from raft_dissect.util.units import SECOND_NS
from tests.support.build import rewriting
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

_UNPLUGGED = TEST_DATA / "situations/unplugged-same-network.pcap"
"""39 s at the leader, 10.77.0.1. 10.77.0.2 loses power after 3 s, and 10.77.0.3 keeps following."""
_HEALTHY = TEST_DATA / "situations/one-follower-disk-slow.pcap"
"""20 s in which 10.77.0.2 leads, and 10.77.0.1 and 10.77.0.3 follow."""


def stored(name):
    return sorted(map(str, TEST_DATA.glob(f"merged/{name}.*")))


@pytest.fixture
def captured(tmp_path):
    """Write the part of a capture that a host would have seen from `first` to `last`, in seconds from its start."""

    def write(capture, host, first, last):
        blocks = rewriting.read(capture)
        until_ns = rewriting.span(blocks)[0] + int(last * 1e9)
        part = rewriting.at_host(rewriting.prefix(rewriting.suffix(blocks, first), until_ns), host)
        return str(rewriting.write(part, tmp_path / f"{host}-{first}-{last}.pcapng"))

    return write


@pytest.fixture
def three_voters(tmp_path):
    members = tmp_path / "cluster.yaml"
    members.write_text("".join(f"- ID: {n}\n  Address: 10.77.0.{n}:9000\n  Role: 0\n" for n in (1, 2, 3)))
    return "--members", str(members)


def alarms(files):
    return {(found.kind, found.servers[0]): found for found in analyze(files).findings if found.severity != "note"}


def test_a_follower_whose_file_ends_first_has_not_gone_missing():
    """10.77.0.2 follows until its file ends. That of the other follower begins 35 s later."""
    files = stored("follower-ends-early")
    assert [finding.kind for finding in analyze(files).findings] == ["staggered_files"]
    assert "unresponsive" not in run("events", *files).out
    assert run("health", *files).out.startswith("unknown: server 10.77.0.3 is leader")


def test_heartbeats_that_end_with_a_file_show_no_outage(captured):
    files = captured(_HEALTHY, "10.77.0.2", 0, 4), captured(_HEALTHY, "10.77.0.3", 16, 20)
    (facts,) = analyze(files).all_clusters
    assert (facts.leaderless, facts.absences) == ((), ())


def test_the_time_between_two_captures_on_the_leader_is_no_outage(captured):
    encrypted = TEST_DATA / "situations/tls-unplugged.pcap"
    (facts,) = analyze([captured(encrypted, "10.77.0.1", 0, 2), captured(encrypted, "10.77.0.1", 15, 20)]).all_clusters
    assert [gap.cause for gap in facts.leader_unknown] == ["dropped"]


def test_only_a_period_that_no_file_covers_is_a_break():
    periods = [(first * SECOND_NS, last * SECOND_NS) for first, last in ((0, 30), (10, 20), (25, 40), (50, 60))]
    breaks = file_boundaries(dict(enumerate(periods)), 60 * SECOND_NS, lambda *_: False).breaks
    assert [round(edge.time_ns / SECOND_NS) for edge in breaks.edges] == [40, 50]


def test_the_file_of_a_restarting_standby_does_not_show_that_the_leader_stopped():
    """fd77::4 leads throughout. An earlier file from another follower makes it look like the capture point."""
    assert "no_leader" not in {kind for kind, _ in alarms(stored("restart-loop"))}


def test_a_follower_whose_file_has_ended_is_not_healthy_until_its_next_response_is_due(three_voters):
    """Heartbeats are 3 s apart. 10.77.0.1 hangs 1 s after its file has ended, and 5.5 s before the other one ends."""
    line = run("health", *three_voters, *stored("slow-timers")).out
    assert line.startswith("unknown: server 10.77.0.3 is leader, but one of the")


def test_a_member_without_routes_implicates_no_peer_after_its_file_has_ended():
    """`health --write` on 10.77.0.3, which has lost its routes, and on 10.77.0.4. That on 10.77.0.6 comes later."""
    assert "server_gone" not in {kind for kind, _ in alarms(stored("no-route"))}


def test_servers_that_cannot_see_the_new_leader_do_not_prove_that_there_is_none():
    """Of six members, leader 6 hangs and stand-by 4 is killed. Voters 1, 2 and 5 remain, and 1 stops capturing."""
    assert run("health", "--json", *stored("two-faults")).records[0]["state"] == "unknown"


def test_the_files_of_two_followers_do_not_show_that_a_cluster_is_healthy():
    """10.77.0.1 leads five members, one of which is hung. The files are from two of the others."""
    line = run("health", *stored("two-followers")).out
    assert line.startswith("unknown: server 10.77.0.1 is leader, but the capture shows only 2 followers")
    assert "; capture on the leader (server 10.77.0.1) (" in line


def test_the_files_of_two_followers_show_no_fault_tolerance_and_no_capture_point():
    assert run("health", "--json", *stored("two-followers")).records[0]["may_fail"] is None
    assert [facts.vantage for facts in analyze(stored("two-followers")).all_clusters] == [None]


def test_a_member_list_shows_that_the_files_of_two_followers_cover_all_voters(captured, three_voters):
    encrypted = TEST_DATA / "situations/tls-unplugged.pcap"
    files = captured(encrypted, "10.77.0.2", 0, 2.5), captured(encrypted, "10.77.0.3", 0, 2.5)
    assert "only 2 followers" in run("health", *files).out
    assert "3/3 voters up; can tolerate 1 failure" in run("health", *three_voters, *files).out


@pytest.mark.parametrize("follower_first", [False, True])
def test_the_leaders_file_counts_although_the_followers_files_duplicate_all_its_packets(captured, follower_first):
    leader = captured(_HEALTHY, "10.77.0.2", 5, 20)
    followers = captured(_HEALTHY, "10.77.0.1", 0, 20), captured(_HEALTHY, "10.77.0.3", 0, 20)
    (facts,) = analyze([*followers, leader] if follower_first else [leader, *followers]).all_clusters
    assert facts.server(facts.vantage).host == "10.77.0.2"


def test_a_traced_leader_counts_although_its_followers_recordings_are_read_instead(tmp_path):
    """Of a connection that was traced at both ends, only the file that has it first is used."""
    (leader,) = TEST_DATA.glob("drills/37416-*/at2.process.whole.pcapng.xz")
    packets = [block for block in rewriting.read(leader) if block.time_ns is None or block.link]
    hosts = [f"10.77.0.{number}" for number in (1, 3, 4, 5)]
    followers = [rewriting.write(rewriting.at_host(packets, host), tmp_path / f"{host}.pcapng") for host in hosts]
    assert not any(facts.only_at_followers for facts in analyze([*followers, leader]).all_clusters)


def test_the_files_of_both_members_show_a_whole_cluster_of_two(tmp_path):
    pair = rewriting.at_host(rewriting.read(_HEALTHY), "10.77.0.3")
    files = [str(rewriting.write(pair, tmp_path / f"{name}.pcapng")) for name in ("leader", "follower")]
    assert run("health", "--servers", "2", *files).out.startswith("healthy: ")


def test_a_fault_counts_for_some_seconds_after_its_file(captured):
    files = captured(_UNPLUGGED, "10.77.0.1", 0, 20), captured(_UNPLUGGED, "10.77.0.3", 0, 25)
    assert "server 10.77.0.2 is unreachable" in run("health", *files).out
    assert "staggered_files" not in {finding.kind for finding in analyze(files).findings}


def test_a_fault_that_no_file_shows_any_longer_stays_reported_without_an_end(captured):
    files = captured(_UNPLUGGED, "10.77.0.1", 0, 20), captured(_UNPLUGGED, "10.77.0.3", 0, 34)
    assert alarms(files)["server_gone", "10.77.0.2"].may_continue
    assert json.loads(run("health", "--json", *files).out)["missing"] == []


def test_the_end_of_another_file_does_not_outdate_a_fault(captured):
    """The leader retransmits after 16 s, and then not again before the end."""
    files = captured(_UNPLUGGED, "10.77.0.1", 0, 29), captured(_UNPLUGGED, "10.77.0.3", 0, 18)
    assert "server 10.77.0.2 is unreachable" in run("health", *files).out


def test_a_blocked_link_stays_reported_after_a_period_that_no_file_covers():
    """A firewall at 10.77.0.3 drops all connections. The leader's file ends 24 s before the other two begin."""
    assert alarms(stored("firewall"))["firewall", "10.77.0.3"].may_continue
    assert "is back" not in run("events", *stored("firewall")).out


@pytest.mark.parametrize(("name", "victim"), [("virtual-address", "fd77::3"), ("duplicate-address", "fd77::1")])
def test_the_file_of_a_member_that_lost_its_address_implicates_no_peer(name, victim):
    """The peers' responses go to the other holder of the address."""
    assert {server for _, server in alarms(stored(name))} == {victim}


@pytest.mark.parametrize("seconds", [2, 10, 25])
def test_the_parts_of_a_rotation_are_one_capture(captured, seconds):
    parts = captured(_UNPLUGGED, "10.77.0.1", 0, seconds), captured(_UNPLUGGED, "10.77.0.1", seconds + 1e-6, 40)
    files = parts, captured(_UNPLUGGED, "10.77.0.1", 0, 40)
    rotated, whole = ([(found.kind, found.text) for found in analyze(each).findings] for each in files)
    assert rotated == whole


@pytest.mark.parametrize("seconds", [12, 20])
def test_a_rotation_during_an_outage_is_one_capture_despite_its_gap(captured, seconds):
    """Only the retransmissions to the missing host are captured, which are many seconds apart."""
    parts = captured(_UNPLUGGED, "10.77.0.2", 0, seconds), captured(_UNPLUGGED, "10.77.0.2", seconds + 1e-6, 40)
    assert "staggered_files" not in {found.kind for found in analyze(parts).findings}


def test_two_captures_on_one_host_with_traffic_between_them_are_no_rotation(captured):
    files = captured(_HEALTHY, "10.77.0.2", 0, 4), captured(_HEALTHY, "10.77.0.2", 16, 21)
    assert "staggered_files" in {found.kind for found in analyze(files).findings}


def test_a_file_from_the_next_day_is_no_rotation(captured, tmp_path):
    first, second = captured(_UNPLUGGED, "10.77.0.2", 0, 12), captured(_UNPLUGGED, "10.77.0.2", 12, 40)
    later = [b._replace(time_ns=b.time_ns and b.time_ns + 86_400 * SECOND_NS) for b in rewriting.read(Path(second))]
    files = first, rewriting.write(later, tmp_path / "later.pcapng")
    assert "staggered_files" in {found.kind for found in analyze(files).findings}


def test_a_part_with_one_packet_continues_a_rotation():
    periods = [(first * SECOND_NS, last * SECOND_NS) for first, last in ((0, 10), (13, 13), (20, 30))]
    assert not any(
        timeline.edges for timeline in file_boundaries(dict(enumerate(periods)), 30 * SECOND_NS, lambda *_: True)
    )


def test_polls_do_not_revisit_the_forgotten_parts_of_a_long_rotation():
    observations = Observations()
    for file in range(100):
        observations.file_reaches(file, file * SECOND_NS)
    observations.forget(98 * SECOND_NS)
    assert [*observations.files] == [98, 99]


@pytest.mark.parametrize("hosts", [("10.77.0.2", "10.77.0.3"), ("10.77.0.3", "10.77.0.2")])
def test_files_from_the_leader_and_a_follower_are_no_rotation_however_soon_the_second_begins(captured, hosts):
    files = captured(_HEALTHY, hosts[0], 0, 9), captured(_HEALTHY, hosts[1], 9 + 1e-6, 21)
    assert "staggered_files" in {finding.kind for finding in analyze(files).findings}


def test_a_file_continues_only_the_last_one_that_has_ended():
    periods = [(first * SECOND_NS, last * SECOND_NS) for first, last in ((0, 10), (0, 20), (30, 40))]
    ends = file_boundaries(dict(enumerate(periods)), 40 * SECOND_NS, lambda *_: True).ends
    assert {edge.time_ns for edge in ends.edges} == {10 * SECOND_NS}


def test_the_file_of_a_firewalled_member_does_not_continue_that_of_the_new_leader():
    """The file of 10.77.0.3 ends just after its election. That of 10.77.0.2, which it replaced, begins 1 s later."""
    assert run("health", "--json", *stored("firewalled-leader")).records[0]["state"] == "unknown"


def test_two_members_that_get_no_heartbeats_do_not_show_that_there_is_no_leader():
    """10.77.0.3 leads throughout. 10.77.0.4 loses its address, and the spare 10.77.0.1 replaces it 27 s later."""
    assert "no_leader" not in {kind for kind, _ in alarms(stored("promoted-spare"))}


def test_a_server_that_is_active_as_soon_as_another_file_shows_it_was_not_hung():
    """10.77.0.1 has lost its address, and gets no response from 10.77.0.2. The leader's file shows that it follows."""
    assert {server for _, server in alarms(stored("ignored-candidate"))} == {"10.77.0.1"}


def test_the_first_packets_of_a_file_show_no_recovery():
    """10.77.0.1 has moved for good. The vote requests in its own file begin 24 s after the first file has ended."""
    ends = [event for event in run("events", "--json", *stored("moved")).records if event["event"] == "finding_ended"]
    assert all(event["may_continue"] or event.get("superseded_by") for event in ends)
    assert all(found.may_continue for found in alarms(stored("moved")).values() if found.ended)


def test_a_stop_just_before_the_end_of_its_file_stays_reported():
    """10.77.0.3 closes its connections 2 s before the file of 10.77.0.6 ends."""
    assert "Server 10.77.0.3 was down" in " ".join(found.text for found in analyze(stored("clean-stop")).findings)


def test_the_requests_of_an_earlier_file_do_not_clear_the_observer_of_a_later_one():
    """10.77.0.2 follows until the leader's file ends. The next is from 10.77.0.3, which has lost its address."""
    assert ("server_unresponsive", "10.77.0.2") not in alarms(stored("one-after-the-other"))


def test_a_leader_whose_file_has_ended_is_not_suspected_of_a_later_loss_of_contact():
    assert "server 10.77.0.1 first" not in run("health", *stored("one-after-the-other")).out


def test_a_host_is_not_up_because_an_earlier_file_was_captured_on_it():
    """The file of 10.77.0.1 ends as it loses power. That of 10.77.0.3 begins 9 s later."""
    assert "firewall" not in {kind for kind, _ in alarms(stored("unplugged-leader"))}


def test_an_address_conflict_explains_the_lost_packets_in_an_earlier_file():
    """fd77::2 has lost its address before both files, but only the second one shows that."""
    assert {kind for kind, _ in alarms(stored("earlier-loss"))} == {"address_conflict", "server_unresponsive"}


def test_a_leader_whose_file_ends_is_not_hung():
    """10.77.0.2 leads throughout. The longer file is from 10.77.0.1, which has lost its address."""
    assert "hung" not in run("events", *stored("leader-ends-first")).out


def test_events_wait_for_what_a_new_file_shows():
    """fd77::7 shares its address with another host. The file of fd77::2 begins 9 s later, and shows that 6 leads."""
    assert "fd77::6 is unresponsive" not in run("events", *stored("late-witness")).out


def test_events_do_not_count_the_time_until_the_next_file_as_silence():
    """10.77.0.3 is silent for the last 16 s of the leader's file, which is too short for a verdict."""
    files = stored("long-break")
    assert "unresponsive" not in run("events", files[0]).out + run("events", *files).out


def test_events_do_not_take_a_long_break_for_a_rotation_before_missing_bytes_can_show():
    """Heartbeats are 3 s apart, and the second file begins 50 s after the first has ended."""
    assert "unresponsive" not in run("events", *stored("slow-break")).out


def test_events_wait_for_a_new_file_although_another_one_is_being_recorded():
    """The file of 10.77.0.6 begins 30 s after that of the healthy 10.77.0.1 has ended, and during the leader's."""
    assert "10.77.0.1 is unresponsive" not in run("events", *stored("third-file")).out
