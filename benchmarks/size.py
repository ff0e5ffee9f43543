"""Print the size of the code that turns evidence into verdicts, at some commits.

    python benchmarks/size.py COMMIT...

Decision points and complexity are those of radon, for functions and methods. Constants are named numbers.
"""

from __future__ import annotations

import argparse
import ast
import subprocess
from pathlib import Path
from statistics import mean

from radon.complexity import cc_visit
from radon.visitors import Function
from tables import table

ROOT = Path(__file__).resolve().parent.parent
FOLDERS = ("cluster/state", "cluster/encrypted", "cluster/estimated", "diagnosis", "events")
"""`cluster/estimated` is the former name of `cluster/encrypted`."""


def _git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=True).stdout


def _is_constant(statement: ast.stmt) -> bool:
    match statement:
        case ast.Assign(targets=[ast.Name(id=name)], value=ast.Constant() | ast.BinOp() as value) if name.isupper():
            return any(isinstance(node, ast.Constant) and type(node.value) in (int, float) for node in ast.walk(value))
    return False


def _row(commit: str) -> list[str]:
    paths = _git("ls-tree", "-r", "--name-only", commit, *(f"raft_dissect/{folder}" for folder in FOLDERS)).split()
    sources = [_git("show", f"{commit}:{path}") for path in paths if path.endswith(".py")]
    complexities = [block.complexity for source in sources for block in cc_visit(source) if isinstance(block, Function)]
    counts = (
        sum(len(source.splitlines()) for source in sources),
        sum(complexities) - len(complexities),
        sum(_is_constant(statement) for source in sources for statement in ast.parse(source).body),
    )
    return [commit, *(f"{count:,}" for count in counts), f"{mean(complexities):.2f}"]


def main() -> None:
    """Print one row for each commit."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commits", nargs="+", metavar="COMMIT")
    rows = map(_row, parser.parse_args().commits)
    print(table(["commit", "lines", "decision points", "constants", "mean complexity"], rows), end="")


if __name__ == "__main__":
    main()
