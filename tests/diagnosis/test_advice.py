"""Advice is safe to follow, and is given once."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.diagnosis.topics import TOPICS
from tests.support.build.clients import CLIENTS
from tests.support.drive.command import run
from tests.support.paths import SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

RISKY = re.compile(r"(?:^|\. |, |and |or )(?:restart|remove|clear|delete|reconfigure|upgrade) (?:it|the|a|s)", re.I)
"""An imperative that can lose data or quorum."""
PRECONDITION = re.compile(r"quorum|tolerate its failure")


@pytest.mark.parametrize(
    "capture",
    [
        CLIENTS / "clients-on-dead-leader.inside.pcapng.xz",
        CLIENTS / "write-lock-held.inside.pcapng.xz",
        *(
            SITUATIONS / f"{name}.pcap"
            for name in ("old-backup", "other-history", "member-moved.leader", "cable-pulled", "joint-restarts")
        ),
    ],
    ids=lambda path: path.name,
)
def test_a_risky_step_has_its_precondition_and_is_not_in_the_sentence_that_health_prints(capture: Path) -> None:
    for finding in analyze(capture).findings:
        assert not RISKY.search(finding.action)
        assert PRECONDITION.search(finding.advice) or not RISKY.search(finding.advice)


def test_the_ping_for_a_path_mtu_does_not_assume_an_mtu_of_1500() -> None:
    advice = analyze(SITUATIONS / "mtu.pcap").findings[0].advice
    assert "MTU minus 28" in advice
    assert "1472" not in advice


def test_health_says_once_that_every_tls_handshake_fails() -> None:
    line = run("health", str(TEST_DATA / "drills" / "1004-go-tls-3-certs-expired-all" / "at1.wire.pcap.gz")).out
    assert line.count("TLS handshake") == 1
    assert "certificate" in line


@pytest.mark.parametrize("name", sorted(TOPICS.keys() - {"quorum", "membership", "maintenance"}))
def test_a_topic_that_restarts_or_removes_a_server_states_when_that_is_safe(name: str) -> None:
    for step in TOPICS[name].steps:
        assert PRECONDITION.search(step.text) or not re.search(
            r"\b(restart|stop) (it|a|the|each|that)\b", step.text, re.I
        )


@pytest.mark.parametrize("name", ["quorum", "membership"])
def test_a_procedure_backs_up_a_named_directory_before_it_changes_anything(name: str) -> None:
    text = " ".join(run("explain", name).out.split())
    assert text.index("back up") < text.index("/var/lib/incus/database") < text.index("`dqlite -s")


def test_no_command_closes_every_socket() -> None:
    commands = re.findall(r"`[^`]*ss -K[^`]*`", run("explain", *TOPICS).out)
    assert commands
    assert all(" dst " in command for command in commands)
