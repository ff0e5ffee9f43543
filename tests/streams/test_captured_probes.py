"""What a capture shows of the responses to probes."""

import pytest

from raft_dissect.observed.probes import CapturedProbes
from raft_dissect.values import Endpoint

MILLISECOND = 1_000_000
PROBER, TARGET = Endpoint("10.0.0.1", 40000), Endpoint("10.0.0.2", 9000)


@pytest.mark.parametrize(
    ("sent_ms", "is_data", "is_ignored"),
    [
        ((10,), True, False),  # a later probe that succeeded, while the failure of an earlier one is still reported
        ((10, 210), True, False),  # one loss
        ((10, 210, 610, 1410), True, True),  # Linux doubles a retransmission timeout of 200 ms
        ((10, 1010), False, False),  # the second reset answers a keep-alive
        ((4100,), True, None),  # after the probe's timeout
    ],
)
def test_only_a_response_that_keeps_being_retransmitted_was_ignored(sent_ms, is_data, is_ignored):
    probes = CapturedProbes()
    probes.note_opened(PROBER, TARGET, 0)
    for time_ms in sent_ms:
        probes.note_sent(TARGET, PROBER, time_ms * MILLISECOND, is_data=is_data)
    found = probes.answered({TARGET.host}, TARGET.port, 5000 * MILLISECOND)
    assert (found and found.is_ignored) is is_ignored
