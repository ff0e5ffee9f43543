"""What `health` says on real members after the trouble began. The name of each drill gives its fault."""

import pytest

from raft_dissect import analyze
from raft_dissect.diagnosis import diagnose_cluster
from tests.support.build import rewriting
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


@pytest.mark.parametrize(
    ("seed", "state", "words"),
    [
        pytest.param(20322, "healthy", "server 10.77.0.4 is down", id="a killed voter has been demoted"),
        pytest.param(
            20330, "unknown", "several hosts claim the address of server 10.77.0.4", id="a clone of this host"
        ),
        pytest.param(20426, "unknown", "several hosts claim", id="a clone, while the server connects to itself"),
        pytest.param(20307, "unknown", "several hosts claim", id="a clone, seen briefly"),
        pytest.param(
            20334, "degraded", "fd77::1 is on the host of server fd77::2", id="another host refuses the probe"
        ),
        pytest.param(20345, "degraded", "server 10.77.0.2 has moved", id="a member is not at its listed address"),
        pytest.param(20340, "degraded", "the MTU", id="large packets are lost"),
        pytest.param(20429, "unknown", "quorum is probably lost", id="two of three voters hang"),
        pytest.param(20402, "unknown", "server fd77::1 has no route to", id="blackhole routes"),
        pytest.param(20412, "healthy", "node2 cannot be reached", id="the only stand-by has a firewall"),
        pytest.param(22220, "no leader", "start server 10.77.0.3", id="a firewall here, and another voter is down"),
        pytest.param(22211, "degraded", "the network between them", id="a partition is not the leader's firewall"),
    ],
)
def test_the_line_points_to_the_fault(seed, state, words):
    (capture,) = (TEST_DATA / "drills").glob(f"{seed}-*/*.pcapng.xz")
    line = run("health", str(capture)).out
    assert line.startswith(state)
    assert words in line


def test_a_second_host_at_the_own_address_is_suspected_before_a_connection_has_failed(tmp_path):
    (capture,) = (TEST_DATA / "drills").glob("20307-*/*.pcapng.xz")
    blocks = rewriting.read(capture)
    earlier = rewriting.prefix(blocks, rewriting.span(blocks)[1] - 300_000_000)
    assert (
        "another host may have its address" in run("health", str(rewriting.write(earlier, tmp_path / "a.pcapng"))).out
    )


def test_a_firewall_that_was_opened_during_the_check_is_no_current_fault():
    (capture,) = (TEST_DATA / "drills").glob("20415-*/*.pcapng.xz")
    assert "does not answer" not in run("health", str(capture)).out


def test_a_host_without_a_route_back_is_not_said_to_have_a_firewall():
    (capture,) = (TEST_DATA / "drills").glob("20402-*/*.pcapng.xz")
    assert "a firewall drops" not in " ".join(run("report", str(capture)).out.split())


@pytest.mark.parametrize(
    ("seed", "kind"),
    [
        pytest.param(20402, "no_route", id="the host shows the cause"),
        pytest.param(20446, "large_packets_lost", id="a Raft stream has no complete message"),
    ],
)
def test_events_name_the_cause_that_the_report_names(seed, kind):
    (capture,) = (TEST_DATA / "drills").glob(f"{seed}-*/*.pcapng.xz")
    events = run("events", "--json", str(capture)).records
    kinds = {event["kind"] for event in events if event["event"] == "finding_begun"}
    assert kind in kinds
    assert "firewall" not in kinds


def test_a_cable_that_was_plugged_in_during_the_check_stays_in_the_report():
    (capture,) = (TEST_DATA / "drills").glob("20442-*/*.pcapng.xz")
    assert "had no carrier" in " ".join(run("report", str(capture)).out.split())
    assert "has no carrier" not in run("health", str(capture)).out
    assert "carrier" not in run("health", "--local", str(capture)).out


def test_a_reinstalled_stand_by_is_not_said_to_be_catching_up():
    line = run("health", str(TEST_DATA / "reported" / "reinstalled-standby.health.pcapng.xz")).out
    assert "server 10.77.0.2 has an empty log" in line
    assert "still catching up" not in line


@pytest.mark.parametrize(("seconds", "expected"), [(0.5, True), (5.0, False)])
def test_rejections_prove_no_reinstallation_if_large_requests_wait_in_a_queue(seconds, expected):
    """The other followers get a request every 0.5 s. Requests of 7 MB that come far less often are old."""
    (facts,) = analyze(TEST_DATA / "reported" / "reinstalled-standby.health.pcapng.xz").clusters
    pair, *others = facts.replication
    pace = pair.heartbeat_seconds._replace(p50=seconds)
    large = pair._replace(bytes=7_000_000 * pair.requests, heartbeat_seconds=pace)
    kinds = [finding.kind for finding in diagnose_cluster(facts._replace(replication=(large, *others)))]
    assert ("empty_log" in kinds) == expected


def test_a_removed_member_does_not_claim_that_the_others_have_no_leader():
    line = run("health", str(TEST_DATA / "reported" / "removed-member.health.pcapng.xz")).out
    assert line.startswith("unknown: server 10.77.0.4 is not a member")


def test_a_removed_member_stays_reported_once_its_id_is_known():
    records = run("events", "--json", str(TEST_DATA / "reported" / "removed-member.health.pcapng.xz")).records
    assert [event["event"] for event in records if event.get("kind") == "not_a_member"] == ["finding_begun"]


def test_a_follower_that_requests_votes_during_its_snapshot_is_still_receiving_it():
    (capture,) = (TEST_DATA / "drills").glob("48203-*/*.xz")
    assert "server 10.77.0.3 is not up to date" in run("health", str(capture)).out


def test_failing_handshakes_explain_why_no_peer_is_connected():
    """All certificates are valid only from tomorrow."""
    said = run("health", str(TEST_DATA / "services/certificates-not-yet-valid.pcapng.xz")).out
    assert said.startswith("unknown: every TLS handshake")
