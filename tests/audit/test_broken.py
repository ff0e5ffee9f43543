"""The audit reports the faults of deliberately broken servers at the right frame (`tests/data/broken/README.md`).

The expected rules and frames come from the patches to the servers, and from reading the packets.
"""

from __future__ import annotations

from typing import NamedTuple

import pytest

from raft_dissect.api import audit
from tests.support.captures import BROKEN
from tests.support.drive.audits import Brief, accusations, brief


class Fault(NamedTuple):
    """The expected first finding of its severity."""

    capture: str
    rule: str
    verdict: str
    frame: int
    errors: tuple[str, ...] = ()
    """The rules of the errors that accompany an observation."""


FAULTS = (
    Fault("acknowledges-what-was-not-sent", "REPL-05", "violation", 319),
    Fault("commits-alone", "CM-02", "violation", 373),
    Fault("commits-beyond-its-log", "CM-01", "violation", 330),
    Fault("commits-what-is-lost", "CM-02", "violation", 756),
    Fault("hands-over-too-early", "LT-02", "observation", 403),
    Fault("leads-with-one-vote", "EL-11", "violation", 585),
    Fault("loses-its-tail", "MON-04", "violation", 488),
    Fault("sends-other-data", "LM-01", "suspect", 45),
    Fault("skips-pre-votes", "EL-07", "observation", 245),
    Fault("standby-asks-for-votes", "EL-10", "observation", 739, ("EL-15",)),  # it jumps from term 2 to 7
    Fault("stops-answering", "REPL-08", "observation", 281),
    Fault("takes-back-acknowledgements", "MON-05", "violation", 325),
    Fault("takes-back-commits", "MON-02", "suspect", 45),
    Fault("votes-twice", "EL-02", "violation", 266),
)


@pytest.mark.parametrize("fault", FAULTS, ids=[fault.capture for fault in FAULTS])
def test_a_broken_cluster_is_reported(fault: Fault) -> None:
    found = [brief(finding) for finding in audit(BROKEN / f"{fault.capture}.pcap.xz").findings]
    errors = [finding for finding in found if finding.verdict != "observation"]
    severity = "error" if fault.verdict != "observation" else "warning"
    expected = Brief(fault.rule, fault.verdict, severity, fault.frame)
    if severity == "error":
        assert errors[0] == expected
    else:
        assert expected in found
        assert tuple(error.rule for error in errors) == fault.errors


def test_every_broken_capture_has_an_expectation() -> None:
    assert sorted(f"{fault.capture}.pcap.xz" for fault in FAULTS) == sorted(path.name for path in BROKEN.glob("*.xz"))


@pytest.mark.parametrize(
    "fault",
    [
        Fault("ack-beyond-sent", "REPL-05", "suspect", 2055),
        Fault("candidate-inconsistent", "EL-05", "violation", 841),
        Fault("commit-without-majority", "CM-02", "suspect", 1697),
        Fault("disrupt-without-timeout-now", "EL-08", "violation", 3410),
        Fault("leader-without-majority", "EL-11", "suspect", 37),
        Fault("result-without-request", "REPL-11", "suspect", 5082),
    ],
    ids=lambda fault: fault.capture,
)
def test_a_fault_at_the_end_of_a_capture_is_reported(fault: Fault) -> None:
    """The suspects could be explained by packets that were lost at the end, or by voters outside the capture."""
    found = accusations(audit(BROKEN / "simulated" / f"{fault.capture}.pcap.xz"))
    assert Brief(fault.rule, fault.verdict, "error", fault.frame) in found
    assert {accusation.frame for accusation in found} == {fault.frame}
