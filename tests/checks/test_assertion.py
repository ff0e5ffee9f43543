"""`assert_audit_passes` fails a test for the right reasons, and names them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import assert_audit_passes
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

HEALTHY = PCAPS / "s1-canon-0.18.1.pcap"
VOTES_TWICE = TEST_DATA / "broken" / "votes-twice.pcap.xz"


def test_a_healthy_capture_passes_although_it_has_findings() -> None:
    verdicts = assert_audit_passes(HEALTHY)
    assert (verdicts.messages, verdicts.violations) == (352, ())
    assert verdicts.findings


def test_a_violation_fails_unless_its_rule_is_off() -> None:
    with pytest.raises(AssertionError, match=r"(?s)fails the audit \(EL-02\).*violation.*frames \d+"):
        assert_audit_passes(VOTES_TWICE)
    assert_audit_passes(VOTES_TWICE, off=["EL-02"])


def test_a_warning_fails_only_when_asked() -> None:
    leaderless = SITUATIONS / "quorum-lost-known-voters.pcap"
    assert_audit_passes(leaderless)
    with pytest.raises(AssertionError, match="warning"):
        assert_audit_passes(leaderless, fail_on="warning")


def test_a_wrong_port_fails() -> None:
    with pytest.raises(AssertionError, match=r"no Raft messages found on port 9002 in \d+ packets"):
        assert_audit_passes(HEALTHY, ports=[9002])


def test_tls_without_keys_fails() -> None:
    with pytest.raises(AssertionError, match=r"no Raft messages found.*TLS"):
        assert_audit_passes(PCAPS / "tls13-cowsql-0.22.1.pcap")


def test_a_truncated_file_fails(tmp_path: Path) -> None:
    (tmp_path / "cut.pcap").write_bytes(HEALTHY.read_bytes()[:50_001])
    with pytest.raises(AssertionError, match=r"cut\.pcap is damaged.*after frame \d+"):
        assert_audit_passes(tmp_path / "cut.pcap")


@pytest.mark.parametrize("options", [{"fail_on": "errors"}, {"off": ["EL-99"]}, {"off": "EL-02"}])
def test_a_misspelt_option_is_an_error(options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=r"fail_on|off"):
        assert_audit_passes(HEALTHY, **options)
