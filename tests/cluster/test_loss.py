"""Periods of packet loss, on a client connection between two members."""

from io import BytesIO

import pytest

from raft_dissect import analyze
from tests.support.build import tcp_fields
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat
from tests.support.build.packets import Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.transformations import by_time


def loss_findings(lost, *, arrive_twice=False):
    """Of 1,100 segments, those with the numbers in `lost` are acknowledged only after their retransmission."""
    connection = Connection(Address("10.0.0.2", 50_000), Address("10.0.0.1", 9001))
    timed, ms = [(0, frame) for frame in connection.opening()], 0
    for number in range(1100):
        for delay in (20, 900) if number in lost else (20,):
            ms += delay
            timed.append((ms, tcp_fields.numbered(connection.data(8 * number, bytes(range(8))), len(timed))))
        timed.append((ms + 1, connection.ack(8 * number + 8)))
        if arrive_twice and number in lost:
            timed.append((ms + 5, connection.sack(8 * number + 8, 8 * number, 8 * number + 8)))
    packets = by_time([*beat(Script(), 0, ms, 2, 3).packets(), *tcp_fields.sent_at(*timed)])
    return [finding for finding in analyze(BytesIO(pcap(*packets))).findings if finding.kind == "retransmissions"]


@pytest.mark.parametrize("later", [[], [1090]])
def test_a_lossy_period_stays_reported_whatever_follows(later):
    (finding,) = loss_findings([*range(10, 210, 10), *later])
    assert finding.text.startswith("Packet loss of about 10 %")
    assert finding.ended is not None


def test_a_few_losses_are_counted_because_their_rate_would_be_a_guess():
    """Each lost segment takes 0.92 s, and each other one 0.02 s."""
    (finding,) = loss_findings(range(10, 80, 10))
    assert finding.summary.endswith("(7 times in 6.6 s)")


def test_a_stray_loss_neither_backdates_nor_dilutes_a_lossy_period():
    (finding,) = loss_findings([10, *range(500, 570, 10)])
    assert finding.summary.endswith("(7 times in 6.6 s)")


def test_five_losses_that_only_just_reach_the_threshold_may_be_chance():
    assert loss_findings(range(10, 200, 45)) == []


def test_a_segment_is_not_lost_if_its_receiver_later_reports_that_it_arrived_twice():
    assert loss_findings(range(10, 210, 10), arrive_twice=True) == []


def test_one_loss_in_a_hundred_segments_is_ordinary():
    assert loss_findings(range(10, 1100, 100)) == []
