"""The records of an encrypted connection are followed although their segments arrive out of order."""

from itertools import permutations

import pytest

from raft_dissect.observed.activity import Activity
from raft_dissect.observed.observations import Observations, ObservedConnection
from raft_dissect.streams.tls_records import RecordFollower
from raft_dissect.values import Endpoint
from tests.support.build.packets import pieces

MSS = 1428
PAUSE_NS = 300_000_000


def record(size):
    return b"\x17\x03\x03" + size.to_bytes(2, "big") + b"\xaa" * size


def followed(bursts):
    """The sizes of the records, and the connection, for bursts of positions and segments."""
    ends = Endpoint("10.0.0.1", 50000), Endpoint("10.0.0.2", 9001)
    connection, records = ObservedConnection(Observations(), *ends, Activity(), Activity()), []
    follower = RecordFollower(connection, connection.sent, records)
    for number, burst in enumerate(bursts, 1):
        for position, data in burst:
            follower.segment(position, len(data), data, 0, len(data), number * PAUSE_NS, 1, 0)
    return [found.size for found in records], connection


@pytest.mark.parametrize("order", [*permutations(range(4))], ids=str)
def test_entries_in_any_order_of_their_segments_count_once_and_show_no_backlog(order):
    entry, first = record(5600), record(80)
    parts = list(pieces(entry, [MSS]))
    starts = range(len(first), 40 * len(entry), len(entry))
    bursts = [[(start + parts[index][0], parts[index][1]) for index in order] for start in starts]
    sizes, connection = followed([[(0, first)], *bursts])
    assert sizes == [80, *[5600] * 40]
    assert connection.saturation.last_ns == connection.saturation.first.time_ns


def test_a_record_counts_although_the_next_one_overtakes_its_end():
    full, rest = record(2000), record(100)
    burst = [(0, full[:MSS]), (len(full), rest), (MSS, full[MSS:])]
    assert followed([burst])[0] == [2000, 100]


def test_heartbeats_that_arrive_only_when_retransmitted_count_once():
    heartbeat = record(80)
    late = len(heartbeat), 2 * heartbeat
    assert followed([[(0, heartbeat)], [(3 * len(heartbeat), heartbeat)], [late], [late]])[0] == [80] * 4


def test_a_pause_before_a_new_record_is_idle_time_even_if_reordering_hid_the_previous_header():
    heartbeat = record(80)
    _, connection = followed([[(0, heartbeat)], [(9 * MSS, b"\xaa" * MSS)], [(10 * MSS, heartbeat)]])
    assert connection.saturation.first.time_ns == 3 * PAUSE_NS
