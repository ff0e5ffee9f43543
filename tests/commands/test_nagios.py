"""`health --nagios` follows the Monitoring Plugins Development Guidelines, also when it fails."""

from __future__ import annotations

import re
import subprocess
from typing import TYPE_CHECKING

import pytest

from raft_dissect.commands import health
from raft_dissect.report.nagios import plugin_lines
from raft_dissect.results.condition import Condition
from tests.support.drive.command import COMMAND, environment, run
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from pathlib import Path

HEALTHY = SITUATIONS / "healthy-restart.pcap"
NO_QUORUM = SITUATIONS / "quorum-lost-known-voters.pcap"


@pytest.mark.parametrize(
    ("capture", "code", "line"),
    [
        (HEALTHY, 0, r"RAFT OK - healthy: [^|]+ \| voters_up=3;;;0;3 may_fail=1;;;0 term=2"),
        (SITUATIONS / "handover.pcap", 1, r"RAFT WARNING - degraded: [^|]+ \| voters_up=2;;;0;3 may_fail=0;;;0 term=3"),
        (NO_QUORUM, 2, r"RAFT CRITICAL - no leader[^|]+ \| voters_up=1;;;0;3 may_fail=0;;;0"),
        ("noise-canon-0.18.1.pcap --port 1", 3, r"RAFT UNKNOWN - unknown: [^|]+"),
    ],
    ids=["healthy", "degraded", "no leader", "no Raft"],
)
def test_each_state_has_its_status_and_exit_code(capture: Path | str, code: int, line: str) -> None:
    done = run("health", "--nagios", *(capture.split() if isinstance(capture, str) else [str(capture)]))
    assert done.code == code
    assert re.fullmatch(line + "\n", done.out)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["health", "--nagios", "--servers", "many", "x.pcap"], "argument --servers"),
        (["health", "--nag", "--bogus", "x.pcap"], "unrecognized arguments: --bogus"),
        (["health", "--nagios", "--json", "x.pcap"], "--json"),
        (["health", "--nagios", ""], "is empty"),
        (["helth", "--nagios"], "invalid choice"),
        (["health", "--nagios", "no|such.pcap"], "no/such.pcap"),
    ],
)
def test_an_error_is_unknown_with_its_reason_on_standard_output(arguments: list[str], reason: str) -> None:
    done = run(*arguments)
    assert done.code == 3
    assert re.fullmatch(rf"RAFT UNKNOWN - [^|\n]*{reason}[^|\n]*\n", done.out)


def test_a_damaged_capture_is_unknown_although_its_cluster_is_healthy(tmp_path: Path) -> None:
    path = tmp_path / "cut.pcap"
    path.write_bytes(HEALTHY.read_bytes()[:-10])
    done = run("health", "--nagios", str(path))
    assert (done.code, [line.partition(":")[0] for line in done.lines]) == (3, [f"RAFT UNKNOWN - {path}"])


@pytest.mark.parametrize(("error", "out"), [(KeyError, "RAFT UNKNOWN - internal error .*\n"), (KeyboardInterrupt, "")])
def test_an_exception_is_unknown(error: type[BaseException], out: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: object) -> int:
        raise error

    monkeypatch.setattr(health, "run", fail)
    done = run("health", "--nagios", str(HEALTHY), env={"RAFT_DISSECT_TRACEBACK": "0"})
    assert done.code == 3
    assert re.fullmatch(out, done.out)


def test_the_exit_code_is_critical_even_if_the_output_is_closed() -> None:
    command = [*COMMAND, "health", "--nagios", NO_QUORUM]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment()) as plugin:
        plugin.stdout.close()
    assert plugin.returncode == 2


def test_the_worst_of_several_clusters_is_the_first_line() -> None:
    clusters = [Condition("healthy", None, term=4), Condition("degraded", None, term=7)]
    assert plugin_lines(clusters, ["cluster 1: a|b", "cluster 2: c"]) == [
        "RAFT WARNING - cluster 2: c | cluster1_term=4 cluster2_term=7",
        "cluster 1: a/b",
    ]
