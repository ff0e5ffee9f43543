"""On real clusters, an outage that is reported while it lasts is still reported after it has ended."""

from tests.drills.stored import diagnosed
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def test_a_firewall_that_was_opened_after_the_operator_arrived():
    (finding,) = diagnosed(27126, "at1.wire.arrival9").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("firewall", "fd77::5", True)


def test_a_stopped_follower_that_another_follower_tried_only_twice():
    (finding,) = diagnosed(29131, "at1.wire.whole").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("server_down", "fd77::3", True)


def test_a_follower_that_was_away_for_the_first_seconds_of_the_capture():
    findings = diagnosed(31156, "at1.wire.late").findings
    assert [bool(found["ended"]) for found in findings if found["kind"] == "server_unresponsive"] == [True]


def test_a_spare_that_refused_twice_and_accepted_half_a_minute_later():
    stem = TEST_DATA / "reported" / "spare-refused-twice"
    arguments = "--members", f"{stem}.yaml", f"{stem}.pcap.xz"
    assert "Server fd77::1 was down for up to 30.1 s" in run("report", *arguments).out
    assert "server fd77::1 was down recently" in run("health", *arguments).out
