"""Compare raft_dissect with other capture readers, on the same files, as whole processes.

    python benchmarks/run.py [--captures] [--readers] [--scale N] [--ours LABEL=PYTHON]... [CAPTURE...]

Both parts run unless one is named: our commands on every kind of capture, each also at a third of the size; and other
readers on a small capture. The readers alternate, once per round, and each one's lowest CPU time (user and system)
counts. Readers that are not installed are skipped.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import shlex
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import readers
import tables
from captures import CAPTURES
from measure import make, measure
from readers import HERE, ours_of
from tables import Measured

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from measure import Capture, Measures
    from readers import Ours, Reader

PAGE = HERE.parent / "docs" / "benchmarks.md"
_PARTS = ("captures", "readers")
_FEW = "few"


class _Bench:
    """One run of the benchmarks, configured by its options."""

    def __init__(self, options: argparse.Namespace, forms: Sequence[Ours], directory: Path) -> None:
        self._options = options
        self._forms = forms
        self._directory = directory

    def captures(self) -> str:
        """Our commands on every capture, beside tshark."""
        scale, ours = self._options.scale, readers.ours(self._forms)
        measured = [
            Measured(*self._measure(name, scale, [readers.baseline(), *ours]), *self._measure(name, scale / 3, ours))
            for name in self._options.captures or [name for name in CAPTURES if name != _FEW]
        ]
        if len(self._forms) == 1:
            return tables.of_captures(measured, self._forms[0])
        return "\n".join(f"{form.label}:\n\n{tables.of_captures(measured, form)}" for form in self._forms)

    def readers(self) -> str:
        """Every reader on a small capture."""
        ours = [*readers.ours(self._forms), *readers.loops(self._forms)]
        able = [reader for reader in readers.others() if reader.installed]
        return tables.of_readers(*self._measure(_FEW, 1, [readers.baseline(), *ours, *able]))

    def _measure(self, name: str, scale: float, able: Sequence[Reader]) -> tuple[Capture, Measures]:
        capture = make(name, scale, self._directory)
        measures = measure(able, capture, self._options.rounds, self._options.patience)
        if self._options.directory is None:
            capture.path.unlink()
        return capture, measures


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("captures", nargs="*", metavar="CAPTURE", help=f"of {', '.join(CAPTURES)}; all by default")
    parser.add_argument("--captures", action="store_true", dest="of_captures", help="our commands on every capture")
    parser.add_argument("--readers", action="store_true", dest="of_readers", help="every reader on a small capture")
    parser.add_argument("--scale", type=float, default=3, help="size of the captures (default: 3)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--patience",
        type=int,
        default=900,
        metavar="SECONDS",
        help="CPU time after which a reader is stopped (default: 900)",
    )
    parser.add_argument(
        "--ours",
        action="append",
        default=[],
        metavar="LABEL=PYTHON",
        help="measure the installation of this interpreter; repeatable (default: this checkout)",
    )
    parser.add_argument("--directory", type=Path, help="keep the generated captures here")
    parser.add_argument("--write-docs", action="store_true", help=f"write the results into docs/{PAGE.name}")
    return parser


def _command(options: argparse.Namespace, part: str) -> str:
    """The command that reproduces one part, without the paths of interpreters outside the checkout."""
    words = ["python", "benchmarks/run.py", f"--{part}", "--scale", f"{options.scale:g}"]
    words += ["--rounds", str(options.rounds), "--patience", str(options.patience)]
    for argument in options.ours:
        label, _, python = argument.partition("=")
        words += ["--ours", f"{label}={'PYTHON' if os.path.isabs(python) else python}" if python else label]
    return shlex.join([*words, "--write-docs", *options.captures])


def _first_line(*command: str) -> str:
    try:
        run = subprocess.run(command, capture_output=True, text=True, check=False)
    except OSError:
        return "not installed"
    return run.stdout.partition("\n")[0]


def machine(forms: Sequence[Ours]) -> str:
    """Describe the machine."""
    cpu = platform.processor() or platform.machine()
    information = Path("/proc/cpuinfo")
    if information.exists():
        cpu = next(iter(re.findall(r"^model name\s*: (.*)$", information.read_text(), re.MULTILINE)), cpu)
    tshark = re.search(r"\d[\d.]+", _first_line("tshark", "--version"))
    pythons = ", ".join(
        f"{form.label}: {_first_line(form.python, '--version')}{', compiled' if form.compiled else ''}"
        for form in forms
    )
    return f"{cpu}, {os.cpu_count()} cores, {platform.system()}; tshark {tshark[0] if tshark else 'none'}; {pythons}."


def write(part: str, text: str) -> None:
    """Write a part of the page between its markers."""
    begin, end = f"<!-- benchmark: {part} -->\n", "<!-- end -->"
    before, found, after = PAGE.read_text().partition(begin)
    if not found or end not in after:
        raise SystemExit(f"{PAGE} has no place for {part}")
    PAGE.write_text(before + begin + "\n" + text + "\n" + end + after.partition(end)[2])


def main() -> None:
    """Make the captures, run everything, print the tables."""
    parser = _parser()
    options = parser.parse_args()
    unknown = [name for name in options.captures if name not in CAPTURES]
    if unknown:
        parser.error(f"no such capture: {', '.join(unknown)}; there are {', '.join(CAPTURES)}")
    try:
        forms = [ours_of(argument) for argument in options.ours or [""]]
    except ValueError as error:
        parser.error(str(error))
    chosen = [part for part in _PARTS if getattr(options, f"of_{part}")] or _PARTS
    with TemporaryDirectory() as temporary:
        bench = _Bench(options, forms, options.directory or Path(temporary))
        parts: dict[str, Callable[[], str]] = {
            "captures": bench.captures,
            "readers": bench.readers,
        }
        for part in chosen:
            text = f"    {_command(options, part)}\n\n{parts[part]()}"
            print(f"{machine(forms)}\n\n{text}", flush=True)
            if options.write_docs:
                write("machine", f"{machine(forms)}\n")
                write(part, text)


if __name__ == "__main__":
    main()
