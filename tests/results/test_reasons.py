"""The reason that `health` gives for an unknown state."""

from raft_dissect.api import analyze
from raft_dissect.results.condition import conditions
from tests.support.build.absences import TO_SERVER_2
from tests.support.build.elections import beat
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered


def test_a_capture_at_a_hung_follower_does_not_show_that_the_leader_lacks_a_quorum():
    """It holds only two of the servers. The leader may commit with a third."""
    script, hung = Script(), range(3000, 20_000, 500)
    for time in range(0, hung.start, 500):
        beat(script.at(time), 1, 2, voters=(1, 2))
    for time in hung:
        script.at(time).append(1, 2, 2, (1, 1))
    acknowledgements = sent_at(*((time + 1, TO_SERVER_2.ack(0)) for time in hung))
    (found,) = conditions(analyze(numbered(by_time([*script.packets(), *acknowledgements])), ports=[9001]))
    assert found.reason == "server 1 is leader, but no follower is visible"
