"""`events` emits the findings of the report when they are certain, and again when they are over."""

import json

import pytest

from tests.support.build.absences import refused, without_server_2
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat, ms
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.build.transformations import by_time
from tests.support.drive.command import run
from tests.support.paths import SITUATIONS, TEST_DATA


def outage(path, *, is_encrypted, until):
    """Server 2 is killed at 3 s and returns at 15 s."""
    script = without_server_2(beat(Script(), 0, 3000, 2, 3).at(3000).kill(2), 3000, min(until, 15_000))
    packets = beat(script, 15_000, until, 2, 3).packets()
    packets = sealed(packets, None, Sealing(TLS_1_3)) if is_encrypted else packets
    path.write_bytes(pcap(*by_time([*packets, *sent_at(*refused(*range(3500, min(until, 15_000), 1000)))])))
    return str(path)


def finding_events(file):
    events = map(json.loads, run("events", "--json", file).lines)
    return [(event["event"], event["kind"], ms(event["time_ns"])) for event in events if "severity" in event]


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_an_outage_is_emitted_once_when_it_begins_and_once_when_it_ends(tmp_path, is_encrypted):
    found = finding_events(outage(tmp_path / "outage.pcap", is_encrypted=is_encrypted, until=25_000))
    assert found == [
        ("finding_begun", "server_down", 3000),
        ("finding_ended", "server_down", pytest.approx(15_000, abs=10)),
    ]


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_an_outage_that_lasts_is_not_ended_by_the_end_of_the_capture(tmp_path, is_encrypted):
    found = finding_events(outage(tmp_path / "outage.pcap", is_encrypted=is_encrypted, until=12_000))
    assert found == [("finding_begun", "server_down", 3000)]


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_the_report_keeps_an_outage_that_has_ended(tmp_path, is_encrypted):
    file = outage(tmp_path / "outage.pcap", is_encrypted=is_encrypted, until=25_000)
    (finding,) = json.loads(run("report", "--json", file).out)["findings"]
    assert finding["kind"] == "server_down"
    assert " was down for 12 s" in finding["text"]
    assert run("health", file).code == 0


def test_the_exit_of_the_watched_follower_does_not_end_the_leadership():
    """10.77.0.1 led throughout; the follower 10.77.0.2 was killed, and restarted after 4 s."""
    file = TEST_DATA / "reported" / "watched-follower-restarts.inside.pcapng.xz"
    events = [json.loads(line) for line in run("events", "--json", str(file)).lines]
    assert "leader_ended" not in [event["event"] for event in events]
    (ended,) = [event for event in events if event["event"] == "finding_ended"]
    assert "has been down" not in ended["text"]


def test_a_leader_that_refuses_votes_because_it_leads_is_not_reported_as_lost():
    """Server 1 led throughout. The capture is from server 2, which moved and no longer receives heartbeats."""
    found = finding_events(str(SITUATIONS / "member-moved.moved.pcap"))
    assert [kind for _, kind, _ in found] == ["server_moved"]


def test_a_finding_that_began_before_any_raft_traffic_ends_when_the_cluster_works(tmp_path):
    """Server 1 starts alone, and its peers refuse its connections for 15 s."""
    attempts = [attempt for peer in (2, 3) for attempt in refused(*range(0, 15_000, 1000), by=peer)]
    path = tmp_path / "late-peers.pcap"
    path.write_bytes(pcap(*by_time([*beat(Script(), 15_000, 25_000, 2, 3).packets(), *sent_at(*attempts)])))
    events = map(json.loads, run("events", "--json", "--port", "9001", str(path)).lines)
    assert [event["event"] for event in events if event.get("kind") == "peers_down"] == [
        "finding_begun",
        "finding_ended",
    ]


def test_a_finding_that_gets_a_better_explanation_is_superseded():
    """Large packets to 10.66.0.13 are lost. At first, the capture shows only that it does not respond."""
    file = str(TEST_DATA / "reported" / "mtu-follower.inside.pcapng.xz")
    events = [event for event in run("events", "--json", file).records if "severity" in event]
    assert [(event["event"], event["kind"], event.get("superseded_by")) for event in events] == [
        ("finding_begun", "server_unresponsive", None),
        ("finding_begun", "large_packets_lost", None),
        ("finding_ended", "server_unresponsive", "large_packets_lost"),
    ]
    assert "resolved:" not in run("events", file).out


def test_a_finding_ends_although_its_cluster_was_merged_with_another():
    """The capture begins while the former leader is unplugged, so its peers first seem to be a cluster of their own."""
    file = TEST_DATA / "drills" / "0312-go-tls-3-unplug-leader-ends" / "at2.process+wire.late.pcapng.gz"
    events = [event["event"] for event in run("events", "--json", str(file)).records if "severity" in event]
    assert events.count("finding_begun") == events.count("finding_ended") > 0
