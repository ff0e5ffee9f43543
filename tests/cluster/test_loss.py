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


def loss_findings(lost, *, arrive_twice=False, connections=1, size=8):
    """Of 1,500 segments, those with the numbers in `lost` are acknowledged only after their retransmission."""
    timed, ms = [], 0
    for number in range(1500):
        index, offset = divmod(size * number, size * 1500 // connections)
        if not offset:
            connection = Connection(Address("10.0.0.2", 50_000 + index), Address("10.0.0.1", 9001))
            timed += [(ms + 10, frame) for frame in connection.opening()]
        for delay in (20, 900) if number in lost else (20,):
            ms += delay
            timed.append((ms, tcp_fields.numbered(connection.data(offset, bytes(range(8)) * (size // 8)), len(timed))))
        timed.append((ms + 1, connection.ack(offset + size)))
        if arrive_twice and number in lost:
            timed.append((ms + 5, connection.sack(offset + size, offset, offset + size)))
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


def test_single_losses_on_many_connections_give_two_close_ones_no_weight():
    """Each connection has 300 segments, so six of 1,500 are lost: 0.4 %."""
    assert loss_findings([200, 500, 800, 1100, 1400, 1410], connections=5) == []


def test_an_offloaded_segment_counts_as_the_packets_that_it_becomes_on_the_wire():
    """One in ten is lost, but each holds six packets: 1.7 %."""
    assert loss_findings(range(10, 210, 10), size=6 * 1448) == []
