"""One stall of a disk is one sample, however many writes it delays."""

import pytest

from raft_dissect.host.process import DiskWrites, SlowAppends, write_latency_ms


@pytest.mark.parametrize(
    ("totals", "expected"),
    [
        ([(0, 0), (3, 2100)], None),
        ([(0, 0), (3, 2100), (3, 2100), (4, 2102)], 2),
        ([(0, 0), (3, 2100), (3, 2100), (4, 2800)], 700),
        ([(0, 0), (1, 700), (2, 1400), (700, 2100)], 3),
    ],
    ids=["one stall", "one stall, then fast", "slow", "mostly fast"],
)
def test_the_latency_of_a_device_needs_two_intervals(totals, expected):
    assert write_latency_ms([DiskWrites(*total) for total in totals]) == expected


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ("a b c d e f", ()),
        ("a a a a - -", (750,)),
        ("a a a - b b b", (500, 500)),
        ("a ab ab b b -", (1000,)),
        ("a a a" + " -" * 41, ()),
    ],
    ids=["fast", "one stall", "two stalls", "overlapping calls", "long ago"],
)
def test_blocked_calls_are_timed_by_sampling(samples, expected):
    """Each word has the calls that are in progress, and the words are 250 ms apart."""
    appends = SlowAppends()
    for number, calls in enumerate(samples.split()):
        appends.note([(call, "") for call in calls.strip("-")], number / 4)
    assert appends.milliseconds == expected
