"""Store the JSON of report, health, events and audit for every capture in the repository, and compare it.

    python -m tools.outputs store                      run the working tree
    python -m tools.outputs diff main                  compare main with the working tree
    python -m tools.outputs diff HEAD~3 --new HEAD --command health --match tls
    python -m tools.outputs diff . --new /opt/compiled/bin/python

A build is a commit, `.` for the working tree, or the interpreter of an installation. Outputs are cached, so each build
runs only once. `diff` exits with 1 if there is a difference.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

from tools.outputs.differences import ABSENT, Difference, differences
from tools.outputs.store import COMMANDS, Case, build_of, captures_in, store

_VALUE_WIDTH = 300


def _parser() -> argparse.ArgumentParser:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "raft_dissect", "outputs")
    common = argparse.ArgumentParser(add_help=False)
    common.add_argument("--command", action="append", choices=COMMANDS, help="repeatable (default: all)")
    common.add_argument("--folder", action="append", type=Path, help="repeatable (default: pcaps and tests/data)")
    common.add_argument("--match", default="", metavar="TEXT", help="only captures with this text in their path")
    common.add_argument("--cache", type=Path, default=cache, metavar="FOLDER", help="(default: %(default)s)")
    common.add_argument("--jobs", type=int, default=1, metavar="N", help="worker processes (default: 1)")
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    actions = parser.add_subparsers(dest="action", required=True)
    actions.add_parser("store", parents=[common]).add_argument("new", nargs="?", default=".", metavar="BUILD")
    diff = actions.add_parser("diff", parents=[common])
    diff.add_argument("old", metavar="BUILD")
    diff.add_argument("--new", default=".", metavar="BUILD", help="(default: the working tree)")
    diff.add_argument("--examples", type=int, default=1, metavar="N", help="examples of each kind (default: 1)")
    return parser


def _stored(name: str, cases: list[Case], options: argparse.Namespace) -> dict[Case, Path]:
    with build_of(name) as build:
        return store(build, cases, options.cache.resolve(), options.jobs)


def _compare(old: dict[Case, Path], new: dict[Case, Path], examples: int) -> int:
    """Print the differences by kind, and return the exit code."""
    by_kind: defaultdict[str, dict[Case, Difference]] = defaultdict(dict)
    for case in old:
        for difference in differences(json.loads(old[case].read_text()), json.loads(new[case].read_text())):
            by_kind[f"{case.command} {difference.kind}"].setdefault(case, difference)
    for kind, found in sorted(by_kind.items()):
        print(f"{kind}: {len(found)}")
        for case, difference in list(found.items())[:examples]:
            print(f"    {case.capture}\n      - {_shown(difference.old)}\n      + {_shown(difference.new)}")
    differing = {case for found in by_kind.values() for case in found}
    print(f"{len(differing)} of {len(old)} outputs differ")
    return int(bool(differing))


def _shown(value: Any) -> str:
    return "(absent)" if value is ABSENT else json.dumps(value)[:_VALUE_WIDTH]


def main(arguments: list[str] | None = None) -> int:
    parser = _parser()
    options = parser.parse_args(arguments)
    captures = [path for folder in options.folder or ("pcaps", "tests/data") for path in captures_in(Path(folder))]
    commands = options.command or COMMANDS
    cases = [Case(command, path) for path in captures if options.match in str(path) for command in commands]
    if not cases:
        parser.error("no capture matches")
    try:
        new = _stored(options.new, cases, options)
        if options.action == "diff":
            return _compare(_stored(options.old, cases, options), new, options.examples)
    except subprocess.CalledProcessError as error:
        parser.exit(2, f"{error}\n")
    print(f"{len(new)} outputs in {new[cases[0]].parent}")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
