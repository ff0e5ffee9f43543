"""On real clusters, an outage that is reported while it lasts is still reported after it has ended."""

from tests.drills.stored import diagnosed


def test_a_firewall_that_was_opened_after_the_operator_arrived():
    (finding,) = diagnosed(27126, "at1.wire.arrival9").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("firewall", "fd77::5", True)


def test_a_stopped_follower_that_another_follower_tried_only_twice():
    (finding,) = diagnosed(29131, "at1.wire.whole").alarms
    assert (finding["kind"], finding["servers"][0], bool(finding["ended"])) == ("server_down", "fd77::3", True)
