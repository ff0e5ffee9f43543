"""Real clusters have no violations other than known defects, however degraded their capture is."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import pytest

from raft_dissect.api import audit
from tests.support import captures
from tests.support.build import variants
from tests.support.build.capture_files import pcap
from tests.support.drive.audits import of_file
from tests.support.effort import thorough
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from pathlib import Path


class Known(NamedTuple):
    """A violation in a real capture, confirmed against its packets."""

    file: str
    rule: str
    frame: int
    defect: str | None
    """The known defect that explains it, if any."""


KNOWN = (
    # Entry 2 of 3 has 100 bytes. canonical/raft v0.9.0 does not pad it, but its receivers expect padding.
    Known("odd100-canon-0.9.0.pcap", "ENC-06", 57, None),
    Known("odd100-canon-0.9.0.pcap", "ENC-06", 59, None),
    # Each new leader commits the previous term's last entry by counting replicas, before an entry of its own.
    Known("s5-canon-0.10.0.pcap", "CM-03", 287, "B5"),
    Known("s5-canon-0.10.0.pcap", "CM-03", 737, "B5"),
    Known("s5-canon-0.10.0.pcap", "CM-03", 1195, "B5"),
    Known("s5-canon-0.10.0.pcap", "CM-03", 1461, "B5"),
)


NOTHING = ("MON-04", "MON-05", "LT-01", "LT-02", "LT-03", "LT-04", "LT-05")
"""Rules with no findings in real captures: no server loses state, and all transfers are valid."""


@pytest.mark.parametrize("file", captures.FILES)
def test_real_captures_show_known_defects_and_no_other_violation(file: str) -> None:
    findings = of_file(file).findings
    found = [
        Known(
            file,
            finding.rule.id,
            finding.place.frame,
            ", ".join(explanation.defect.id for explanation in finding.defects) or None,
        )
        for finding in findings
        if finding.verdict != "observation"
    ]
    assert found == [known for known in KNOWN if known.file == file]
    assert not [finding.message for finding in findings if finding.rule.id in NOTHING]


@pytest.mark.parametrize(
    ("file", "name"),
    [
        # The pre-vote flag of requests is truncated.
        ("s4-ipv6-cowsql-0.22.1.pcap", "snaplen 128"),
        # Whole messages are truncated away, including one that precedes the end of its connection.
        ("s7-canon-0.18.1-pv.pcap", "snaplen 128"),
        ("s9-canon0.18.1+cowsql0.22.1.pcap", "snaplen 128"),
        # Forwarders of several servers connect from 127.0.0.1.
        ("tls13-cowsql-0.22.1.plain1.pcap", "from 2/51"),
        # Servers are known by host until one requests votes, and the host state is reset then.
        ("s1-canon-0.18.1.pcap", "behind the handshakes"),
        ("s7-stall-canon-0.18.1.pcap", "behind the handshakes"),
        # One host's packets are missing, so it is not known to be a voter, a leader, or to have voted.
        ("s1-canon-0.18.1.pcap", "sent by 10.77.77.3"),
        ("s5-canon-0.18.1.pcap", "not sent by 10.77.77.1"),
        ("s7-canon-0.18.1-pv.pcap", "not sent by 10.77.77.1"),
        ("s7-canon-0.18.1-pv.pcap", "not sent by 10.77.77.2"),
        # The snaplen removes whole requests between two others.
        ("s1-cowsql-0.22.1.pcap", "snaplen 500"),
        # Each pair of servers is captured with another clock, and one follower gets an entry with its commit index.
        ("s1-hostnames-cowsql-0.22.1.pcap", "by server, 400 ms apart"),
        # The candidate's request is framed only after the response that has its term.
        ("s3-cowsql-0.22.1.pcap", "behind the handshakes"),
        # Responses that were queued before the capture arrive on a new connection.
        ("s7-cowsql-0.22.1-nopv.pcap", "from 1/51"),
        ("s4-ipv6-cowsql-0.22.1.pcap", "without 5%, 0"),
        # The leader that sends TimeoutNow is not identified yet.
        ("s9-canon0.18.1+cowsql0.22.1.pcap", "from 2/51"),
        # A leader is elected by servers whose votes the capture point cannot see.
        ("s7-cowsql-0.22.1-nopv.pcap", "at 10.77.77.1"),
        # One of each family: elections, transfers, and a snapshot.
        ("s7-stall-canon-0.18.1.pcap", "from 18/51"),
        ("s7-stall-canon-0.18.1.pcap", "without 5%, 2"),
        ("s7-stall-canon-0.18.1.pcap", "late with their times"),
        ("s7-stall-canon-0.18.1.pcap", "not sent by 10.77.77.1"),
        ("s5-canon-0.18.1.pcap", "without 1%, 1"),
        ("s5-canon-0.18.1.pcap", "late by up to 20 ms"),
        ("s5-canon-0.18.1.pcap", "by server, 400 ms apart"),
        ("s5-canon-0.18.1.pcap", "sent by clients"),
        ("s4-64k-canon-0.18.1.pcap", "up to 25/51"),
        ("s4-64k-canon-0.18.1.pcap", "without 5%, 2"),
        ("s4-64k-canon-0.18.1.pcap", "every packet twice"),
        ("s4-64k-canon-0.18.1.pcap", "snaplen 96"),
        ("s4-64k-canon-0.18.1.pcap", "by server, 30 ms apart"),
        ("s4-64k-canon-0.18.1.pcap", "at 10.77.77.1"),
    ],
)
def test_a_degraded_capture_causes_no_violation(file: str, name: str, tmp_path: Path) -> None:
    path = tmp_path / "worse.pcap"
    path.write_bytes(pcap(*variants.called(file, name)))
    assert not [finding.message for finding in audit(str(path)).findings if finding.verdict != "observation"]


@thorough
@pytest.mark.parametrize("file", variants.FILES)
def test_no_degradation_of_any_capture_causes_a_violation(file: str, tmp_path: Path) -> None:
    known = {case.rule for case in KNOWN if case.file == file}
    path = tmp_path / "worse.pcap"
    for name, make in variants.variants(file):
        path.write_bytes(pcap(*make()))
        findings = audit(str(path)).findings
        accused = {finding.rule.id for finding in findings if finding.verdict != "observation"}
        assert accused <= known, name


def test_a_cloned_server_id_is_not_reported_as_lost_entries() -> None:
    """Two hosts use id 1, so one need not have what the other acknowledged (`tests/data/situations`)."""
    found = audit(SITUATIONS / "same-id.pcap")
    assert not [finding.message for finding in found.findings if finding.verdict != "observation"]
    assert next(tally for tally in found.tallies if tally.rule.id == "MON-04").not_evaluated["same_id"]
