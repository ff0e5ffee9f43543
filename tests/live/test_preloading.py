"""Live commands import all that they need before they drop privileges: Python may be unreadable afterwards."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.drive.command import environment
from tests.support.paths import SITUATIONS

PROGRAM = """
import sys
from raft_dissect.commands import {command} as command
from raft_dissect.report.times import Clock
command.import_all(command._IMPORTED_LATER)
from raft_dissect.dissection import Dissection
packets = [list(Dissection(file).capture) for file in sys.argv[1:]]
before = set(sys.modules)
for source in packets:
    dissection = Dissection(source, watch_sealed=True, digest_data=True)
{work}
sys.exit(", ".join(sorted(set(sys.modules) - before)) or 0)
"""
LAZY_IMPORTS = """
import ast, re, sys
from importlib import import_module
from pathlib import Path
command = import_module("raft_dissect.commands." + sys.argv[1])
command.import_all(command._IMPORTED_LATER)
loaded = dict(sys.modules)
stages = "util.addresses values streams cluster clients diagnosis events content results report".split()
stages += ["anonymous", "recorder"]
missing = set()
for name, module in loaded.items():
    if name.startswith(tuple(f"raft_dissect.{stage}" for stage in stages)):
        source = Path(module.__file__)
        text = source.with_name(source.name.partition(".")[0] + ".py").read_text()
        has_inner_import = re.search(r"^ +(from|import) ", text[text.find("def ") :], re.MULTILINE)
        for function in ast.walk(ast.parse(text)) if has_inner_import else ():
            for node in ast.walk(function) if isinstance(function, ast.FunctionDef) else ():
                if isinstance(node, ast.ImportFrom):
                    missing.add(node.module)
                elif isinstance(node, ast.Import):
                    missing.update(alias.name for alias in node.names)
sys.exit(", ".join(sorted(missing - set(loaded))) or 0)
"""
WORK = {
    "live": """
    from raft_dissect.live import lines, loop
    from raft_dissect.report.text.terminal import Style
    loop.Loop(dissection, [lines.TextLines(Clock(), Style(), 80), lines.JsonLines(Clock(), ())]).run()
""",
    "health": """
    from raft_dissect.report.health import health_lines
    from raft_dissect.report.names import ServerNames
    from raft_dissect.results import builder, condition
    building = builder.ReportBuilder()
    for batch, _ in dissection.beats(10**9):
        building.feed(batch)
    print(*health_lines(condition.conditions(building.report(dissection)), Clock(), ServerNames()))
""",
}


@pytest.mark.parametrize("command", WORK)
def test_nothing_is_imported_while_packets_are_analysed(command: str) -> None:
    files = [SITUATIONS / name for name in ("tls-two-of-three-down.pcap", "watched-follower-killed.pcapng.xz")]
    program = PROGRAM.format(command=command, work=WORK[command])
    done = subprocess.run(
        [sys.executable, "-c", program, *files], capture_output=True, text=True, env=environment(), check=False
    )
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("command", ["live", "health", "record_service"])
def test_every_import_inside_a_function_of_the_analysis_or_the_reports_is_preloaded(command: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", LAZY_IMPORTS, command], capture_output=True, text=True, env=environment(), check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
