"""The capturing server is a suspect too. The faults are those that `python -m tests.drills record` inflicted."""

from __future__ import annotations

import json

import pytest

from raft_dissect import analyze
from tests.drills.stored import Diagnosed
from tests.support.build import rewriting
from tests.support.build.absences import facts
from tests.support.build.heartbeats import heartbeats
from tests.support.build.packets import Address, Connection
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

OBSERVER = TEST_DATA / "observer"


def missing_at_any_time(name, *options):
    events = map(json.loads, run("events", "--json", *options, str(OBSERVER / name)).out.splitlines())
    return [event["server"] for event in events if event["event"] == "server_missing"]


def alarms(name):
    return {finding.kind for finding in analyze(OBSERVER / name).findings if finding.severity != "note"}


@pytest.mark.parametrize(
    "name",
    [
        "virtual-address.wire.pcap.xz",
        "virtual-address.inside.pcapng.xz",
        "virtual-address-lxd.inside.pcapng.xz",
        "duplicate-address.wire.pcap.xz",
        "duplicate-address.process.pcapng.xz",
    ],
)
def test_a_server_that_lost_its_address_never_reports_a_peer_as_missing(name):
    assert not {"fd77::7", "10.77.0.1", "10.77.0.2", "10.77.0.3"} & set(missing_at_any_time(name))


def test_requests_from_an_unknown_address_do_not_make_their_receiver_unresponsive():
    """Member 10.77.0.1 now sends from 10.77.0.101. Its healthy peers respond to the old address."""
    report = analyze(OBSERVER / "address-changed.wire.pcap.xz")
    assert [(finding.kind, finding.servers[0]) for finding in report.root_causes] == [("server_moved", "10.77.0.1")]


def test_a_follower_is_not_cut_off_while_a_leader_with_slow_timers_has_yet_to_step_down():
    """Leader fd77::1 rejects all inbound packets, and keeps sending for 15 s. The latency setting is 700 ms."""
    assert "fd77::3" not in missing_at_any_time("slow-leader-rejects.inside.pcapng.xz")


def test_with_a_member_list_unanswered_arp_requests_show_the_lost_peers(tmp_path):
    """Two of three voters lost their links 130 s before the capture, which has no TCP packet."""
    members = tmp_path / "cluster.yaml"
    members.write_text("".join(f"- Address: 10.77.0.{n}:9000\n  ID: {n}\n  Role: 0\n" for n in (1, 2, 3)))
    report = analyze(OBSERVER / "only-arp.wire.pcap.xz", members=members)
    (finding,) = report.root_causes
    assert (finding.kind, set(finding.servers[1:])) == ("peers_down", {"10.77.0.2", "10.77.0.3"})
    assert [round(gap.seconds) for gap in report.all_clusters[0].leader_unknown] == [32]


def test_without_a_member_list_health_names_the_addresses_that_answer_no_arp_request():
    line = run("health", str(OBSERVER / "only-arp.wire.pcap.xz")).out
    assert line.startswith("unknown:")
    assert "for 10.77.0.2 and 10.77.0.3 get no reply" in " ".join(line.split())


def test_retransmissions_to_the_ports_of_clients_do_not_form_further_clusters():
    """10.77.0.3 was partitioned from both its peers just before the capture."""
    report = analyze(OBSERVER / "partition-late.wire.pcap.xz")
    assert len(report.all_clusters) == 1
    assert [finding.kind for finding in report.root_causes] == ["peers_down", "partition"]


def test_a_server_whose_routes_return_does_not_blame_the_peers_that_it_tried_meanwhile():
    """Stand-by fd77::6 has no route to any member for 18 s. Afterwards it exchanges packets only with the leader."""
    (facts,) = analyze(OBSERVER / "no-route.inside.pcapng.xz").all_clusters
    assert [(absence.evidence, absence.ended is not None) for absence in facts.absences] == [("isolated", True)] * 6


def test_packets_that_a_server_cannot_acknowledge_do_not_clear_it():
    """Follower 10.77.0.2 is unplugged, and the others keep their leader."""
    (facts,) = analyze(TEST_DATA / "outages" / "isolated.whole.pcapng.xz").all_clusters
    assert ({absence.evidence for absence in facts.absences}, facts.leaderless) == ({"isolated"}, ())


def test_without_a_leader_the_links_that_the_capturing_server_loses_do_not_cut_off_its_peers(tmp_path):
    """Member fd77::4 has had no route to its five peers since before the capture."""
    members = tmp_path / "cluster.yaml"
    members.write_text("".join(f"- Address: '[fd77::{n}]:8443'\n  ID: {n}\n  Role: {n // 4}\n" for n in range(1, 7)))
    assert missing_at_any_time("blackhole-late.wire.pcap.xz", "--members", str(members)) == ["fd77::4"]


def drill(pattern):
    (facts,) = analyze(next((TEST_DATA / "drills").glob(pattern))).all_clusters
    return facts


def test_packets_that_a_switch_floods_do_not_hide_the_capture_point():
    """The capture is from the partitioned leader. The others elect a new one, which keeps trying an unplugged host."""
    facts = drill("0706-*/at5.wire.*")
    assert facts.vantage == facts.leaders[0].leader
    assert all(gap.ended_by != "capture_end" for gap in facts.leaderless)


def test_the_blocked_link_of_a_third_server_does_not_hide_a_hang():
    """Leader 10.77.0.3 is stopped with SIGSTOP while stand-by 10.77.0.4 is partitioned."""
    assert [(absence.server, absence.kind) for absence in drill("2357-*/at3.wire.*").absences] == [
        ("10.77.0.3", "hung")
    ]


def test_requests_to_a_silent_follower_are_not_taken_for_its_own_traffic():
    report = analyze(next((TEST_DATA / "drills").glob("11121-*/at1.process.*")))
    assert "translated_sources" not in {finding.kind for finding in report.findings}


def test_a_sender_whose_id_is_known_is_not_called_unattributed():
    report = analyze(next((TEST_DATA / "drills").glob("12115-*/at4.process.*")))
    assert "translated_sources" not in {finding.kind for finding in report.findings}


def test_a_silent_voter_is_not_counted_as_down():
    """Of two voters, the leader hands over and stops. The other one runs, but has nobody to send to."""
    report = run("report", str(next((TEST_DATA / "drills").glob("10640-*/at2.process.*")))).out
    assert "At most 1/2 voters up; quorum needs 2" in " ".join(report.split())


def test_a_server_sees_that_its_virtual_address_has_failed_over():
    report = analyze(next((TEST_DATA / "drills").glob("9155-*/at1.process+wire.whole.*")))
    assert (report.root_causes[0].kind, report.root_causes[0].servers) == ("address_conflict", (3,))


def test_lost_segments_from_one_peer_do_not_hide_that_another_ignores_vote_requests():
    """The leader is partitioned, and follower 10.77.0.3 is stopped. The capture is from the third voter."""
    (facts,) = analyze(OBSERVER / "partition-and-hang.wire.pcap.xz").all_clusters
    assert [(absence.server, absence.kind) for absence in facts.absences] == [("10.77.0.3", "unresponsive")]


def test_a_server_that_has_lost_contact_with_all_peers_does_not_report_a_healthy_cluster():
    (capture,) = (TEST_DATA / "drills").glob("13052-*/at3.process.whole.*")
    assert json.loads(run("health", "--json", str(capture)).out)["state"] != "healthy"


def test_health_names_an_address_that_may_be_that_of_a_vanished_member():
    (capture,) = (TEST_DATA / "drills").glob("12051-*/at3.wire.late.*")
    assert "if a member uses 10.77.0.2, check" in run("health", str(capture)).out


@pytest.mark.parametrize("name", ["mtu.process.pcapng.xz", "mtu-late.process.pcapng.xz"])
def test_a_leader_that_keeps_its_other_follower_is_not_unresponsive(name):
    """Large packets from leader fd77::3 do not reach fd77::1. Follower fd77::2 refuses all its pre-votes."""
    assert missing_at_any_time(name) == []
    assert alarms(name) == {"peers_down"}


def test_a_traced_follower_names_the_large_packets_that_its_process_never_reads():
    """10.77.0.1 drops large packets from leader 10.77.0.2, which keeps serving that host's clients."""
    output = Diagnosed(15121, "at1.process+wire.whole")
    assert [(finding["kind"], finding["ended"]) for finding in output.alarms] == [("large_packets_lost", None)]
    assert "server_missing" not in [event["event"] for event in output.events]


def test_a_peer_that_falls_silent_a_second_later_does_not_clear_the_observer():
    """Leader fd77::1 is partitioned from fd77::2 first, and then from fd77::3."""
    assert alarms("partitioned-leader.process.pcapng.xz") == {"peers_down"}


def test_the_first_messages_after_a_partition_do_not_make_their_sender_unresponsive():
    """Stand-by fd77::1 was partitioned from leader fd77::2 until the last seconds of the capture."""
    assert missing_at_any_time("partition-ends.process.pcapng.xz") == []


def test_retransmitted_heartbeats_alone_show_no_leader():
    """Both followers lost their links 15 s earlier. The capture is one segment to each, with four heartbeats."""
    assert json.loads(run("health", "--json", str(OBSERVER / "queued-heartbeats.wire.pcap.xz")).out)["leader"] is None


def test_without_a_member_list_a_leader_mentions_an_address_that_it_cannot_resolve():
    """Member 10.77.0.2 lost its link 130 s before the capture, and has been demoted."""
    (note,) = analyze(OBSERVER / "vanished-spare.wire.pcap.xz").root_causes
    assert note.kind == "unresolved_address"
    assert "10.77.0.2" in note.text


def test_a_stall_on_the_observers_lossy_link_does_not_cut_off_its_leader():
    """10.77.0.3 loses packets at random. The leader's connection to it takes 9 s, before the loss is measurable."""
    assert missing_at_any_time("stall-before-loss.wire.pcap.xz") == []


def test_a_follower_whose_vote_requests_only_its_leader_ignores_suspects_itself_first():
    """Server 1 keeps serving a client on the host of server 2, so it is not missing."""
    script, client = heartbeats(5), Connection(Address("10.0.0.2", 50000), Address("10.0.0.1", 9001))
    for time in range(9000, 40_000, 4000):
        script.at(time).request_vote(2, 1, 3, pre=1).request_vote(2, 3, 3, pre=1).vote(3, 2, 2, 0, pre=1)
    frames = [(0, frame) for frame in client.opening()]
    for offset, time in zip(range(0, 632, 8), range(500, 40_000, 500), strict=True):
        frames += [
            (time, client.data(offset, bytes(8))),
            (time + 1, client.reply(offset, bytes(8), received=offset + 8)),
        ]
    (finding,) = analyze(numbered(by_time([*script.packets(), *sent_at(*frames)])), ports=[9001]).findings
    assert (finding.kind, finding.servers) == ("peers_down", (2, 1))


@pytest.mark.parametrize(("elected_ms", "is_cleared"), [(9500, True), (30_000, False)], ids=["at once", "much later"])
def test_only_a_prompt_election_shows_that_the_observer_was_not_alone_in_losing_its_leader(elected_ms, is_cleared):
    script = heartbeats(5)
    for time in range(8000, elected_ms, 4000):
        script.at(time).request_vote(2, 1, 3, pre=1).request_vote(2, 3, 3, pre=1)
    script.at(elected_ms).request_vote(3, 2, 3).vote(2, 3, 3, 1)
    for time in range(elected_ms + 10, elected_ms + 900, 400):
        script.at(time).append(3, 2, 3, (1, 1)).result(2, 3, 3, 1)
    found = facts(script)
    assert [absence.evidence != "isolated" for absence in found.absences if absence.server == 1] == [is_cleared]


def test_a_leader_that_returns_from_a_partition_and_steps_down_does_not_conclude_that_nobody_leads(tmp_path):
    """The others elected a leader during the partition. The capture ends 4 ms after server 5 learns their term."""
    (path,) = (TEST_DATA / "drills").glob("0706-*/at5.wire.*")
    late = rewriting.write(rewriting.suffix(rewriting.read(path), 40.9), tmp_path / "late.pcapng")
    assert run("health", str(late)).out.startswith("unknown")


def test_a_voter_that_refuses_its_vote_is_no_witness_against_a_leader_that_system_calls_cannot_reach():
    """Another host has the observer's address. Only the follower's responses arrive, and only for 7 s."""
    output = Diagnosed(62806, "at3.process.late")
    assert {finding["kind"] for finding in output.alarms} == {"peers_down"}
    assert "server_missing" not in [event["event"] for event in output.events]
