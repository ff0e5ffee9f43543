"""Judge every view of many recordings, and print the failures and the tables."""

from __future__ import annotations

import shutil
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from tests.drills.commands import COMMANDS, diagnose, resolving
from tests.drills.falsehoods import falsehoods
from tests.drills.scene import Scene
from tests.drills.score import Judged, passes, tables
from tests.drills.truth import FILE_NAME, Truth
from tests.drills.verdict import judge
from tests.drills.views import extract, merged_visits, random_arrivals

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.drills.scene import Output
    from tests.drills.truth import View
    from tests.drills.verdict import Verdict


def judge_all(
    folders: Sequence[Path],
    *,
    keep: Path | None,
    jobs: int,
    with_members: bool,
    arrivals: int | None = None,
    merged: int | None = None,
) -> int:
    """Each folder is a batch. Returns the exit code: 1 if the pooled result misses a threshold.

    `arrivals` is the seed of random views, which then replace the recorded ones. `merged` is that of groups of them.
    """
    recordings = {path.parent: folder for folder in folders for path in sorted(folder.rglob(FILE_NAME))}
    if not recordings:
        sys.exit("no recordings found")
    if keep:
        keep.mkdir(parents=True, exist_ok=True)
    truths = {recording: Truth.load(recording) for recording in recordings}
    tasks = [
        (recording, truth, view, earlier)
        for recording, truth in truths.items()
        for *earlier, view in _groups(truth, arrivals, merged)
    ]
    judged = []
    with ExitStack() as stack:
        map_ = stack.enter_context(ProcessPoolExecutor(jobs)).map if jobs > 1 else map
        results = map_(partial(judge_view, keep=keep, with_members=with_members), *zip(*tasks, strict=True))
        for (recording, truth, view, _), (verdict, line) in zip(tasks, results, strict=True):
            judged.append(Judged(recordings[recording].name, truth, view, verdict))
            if line:
                print(line, flush=True)
    print(*tables(judged), sep="\n")
    return 0 if passes(judged) else 1


def _groups(truth: Truth, arrivals: int | None, merged: int | None) -> list[tuple[View, ...]]:
    if merged is not None:
        return merged_visits(truth, merged)
    return [(view,) for view in (truth.views if arrivals is None else random_arrivals(truth, arrivals))]


def judge_view(
    recording: Path,
    truth: Truth,
    view: View,
    earlier: Sequence[View] = (),
    *,
    keep: Path | None = None,
    with_members: bool = False,
    commands: Sequence[str] = COMMANDS,
) -> tuple[Verdict, str]:
    """The verdict on a view, and a line that describes the failure if there is one.

    The files of the `earlier` views are passed with it.
    """
    member_list = view.member_list or (truth.member_list if with_members else "")
    hosts = {member.dns_name: member.host for member in truth.members if member.dns_name}
    with tempfile.TemporaryDirectory() as scratch, resolving(hosts):
        capture, last_packet = extract(recording, view, Path(scratch))
        others = [extract(recording, other, Path(scratch)) for other in earlier]
        files = [*(path for path, _ in others), capture]
        options = ["--members", str(recording / member_list)] if member_list else []
        output = diagnose(capture, [*options, *map(str, files[:-1])], commands)
        verdict = judge(Scene(truth, view, last_packet), output)
        if earlier:
            last_packet = max(filter(None, (last_packet, *(time for _, time in others))), default=None)
            verdict = verdict._replace(false=_false_together(truth, (*earlier, view), last_packet, output))
        if not verdict.missed and not verdict.false:
            return verdict, ""
        names = " ".join(str(shutil.copy(file, keep) if keep else file.name) for file in files)
        return verdict, f"{names}: {_failure(verdict, output)}"


def _false_together(truth: Truth, views: Sequence[View], last_packet: float | None, output: Output) -> list[str]:
    """What would be false at each of the members, had it captured for the whole period."""
    begin, end = min(view.begin for view in views), views[-1].end
    scenes = (Scene(truth, replace(view, begin=begin, end=end), last_packet) for view in views)
    first, *rest = (falsehoods(scene, output) for scene in scenes)
    return [reason for reason in first if all(reason in reasons for reasons in rest)]


def _failure(verdict: Verdict, output: Output) -> str:
    failures = [*(f"FALSE {reason}" for reason in verdict.false), *(f"MISSED {cause}" for cause in verdict.missed)]
    first = next((f"{finding['kind']}: {finding['text']}" for finding in output.alarms), "no finding")
    return f"{'; '.join(failures)} | {output.health.get('state', 'no state')} | {first[:170]}"
