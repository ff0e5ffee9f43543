"""Judge every view of many recordings in parallel, and print the failures and a table."""

from __future__ import annotations

import shutil
import sys
import tempfile
from collections import Counter, defaultdict
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from tests.drills.commands import diagnose
from tests.drills.plan import PRODUCTS
from tests.drills.scene import Scene
from tests.drills.truth import FILE_NAME, Truth
from tests.drills.verdict import judge
from tests.drills.views import extract

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from tests.drills.scene import Output
    from tests.drills.truth import View
    from tests.drills.verdict import Verdict

REQUIRED_SHARE = 0.98
"""The share of the views with evidence in which the cause must be named."""
_COLUMNS = ("views", "hold the evidence", "named", "false")
_SOURCES = {"wire": "tcpdump", "process": "`--process`", "process+wire": "`--process -i`"}
Row = tuple[str, str, str]
"""Product, source and window."""


def judge_all(folders: Sequence[Path], *, keep: Path | None, jobs: int, with_members: bool) -> int:
    """Returns the exit code: 1 if too few causes were named or anything was false."""
    truths = {path.parent: Truth.load(path.parent) for folder in folders for path in sorted(folder.rglob(FILE_NAME))}
    if not truths:
        sys.exit("no recordings found")
    if keep:
        keep.mkdir(parents=True, exist_ok=True)
    tasks = [(recording, truth, view) for recording, truth in truths.items() for view in truth.views]
    rows: dict[Row, Counter[str]] = defaultdict(Counter)
    with ProcessPoolExecutor(jobs) as workers:
        results = workers.map(partial(judge_view, keep=keep, with_members=with_members), *zip(*tasks, strict=True))
        for (_, truth, view), (verdict, line) in zip(tasks, results, strict=True):
            counts = (1, verdict.holds_evidence, verdict.is_named, bool(verdict.false))
            rows[truth.product, view.source, view.window].update(dict(zip(_COLUMNS, map(int, counts), strict=True)))
            if line:
                print(line, flush=True)
    total = sum(rows.values(), Counter())
    print("", *_table(rows, total), "", _summary(list(truths.values()), total), sep="\n")
    return 1 if total["false"] or total["named"] < REQUIRED_SHARE * total["hold the evidence"] else 0


def judge_view(
    recording: Path, truth: Truth, view: View, *, keep: Path | None = None, with_members: bool = False
) -> tuple[Verdict, str]:
    """The verdict on a view, and a line that describes the failure if there is one."""
    with tempfile.TemporaryDirectory() as scratch:
        capture, last_packet = extract(recording, view, Path(scratch))
        output = diagnose(capture, ["--members", str(recording / truth.member_list)] if with_members else [])
        verdict = judge(Scene(truth, view, last_packet), output)
        if not verdict.missed and not verdict.false:
            return verdict, ""
        return verdict, f"{shutil.copy(capture, keep) if keep else capture.name}: {_failure(verdict, output)}"


def _failure(verdict: Verdict, output: Output) -> str:
    failures = [*(f"FALSE {reason}" for reason in verdict.false), *(f"MISSED {cause}" for cause in verdict.missed)]
    first = next((f"{finding['kind']}: {finding['text']}" for finding in output.alarms), "no finding")
    return f"{'; '.join(failures)} | {output.health.get('state', 'no state')} | {first[:170]}"


def _table(rows: Mapping[Row, Counter[str]], total: Counter[str]) -> Iterator[str]:
    yield f"| product | view | {' | '.join(_COLUMNS)} |"
    yield f"| --- | --- |{' ---: |' * len(_COLUMNS)}"
    for row in sorted(rows, key=lambda row: (PRODUCTS.index(row[0]), list(_SOURCES).index(row[1]), row[2] == "late")):
        product, source, window = row
        yield f"| {product} | {_SOURCES[source]}, {window} | {_cells(rows[row])} |"
    yield f"| **all** | | {_cells(total)} |"


def _cells(counts: Counter[str]) -> str:
    return " | ".join(str(counts[column]) for column in _COLUMNS)


def _summary(truths: Sequence[Truth], total: Counter[str]) -> str:
    named, evident = total["named"], total["hold the evidence"]
    return (
        f"{len(truths)} recordings ({sum(bool(truth.failed_attempts) for truth in truths)} retried). "
        f"Cause named in {named} of {evident} views that hold the evidence ({100 * named / max(evident, 1):.1f} %). "
        f"False statements in {total['false']} of {total['views']} views."
    )
