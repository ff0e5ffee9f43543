"""One libFuzzer process: `python -m tests.fuzz.worker TARGET CPU_SECONDS FOLDER BUILD`, run by `python -m tests.fuzz`.

A failing input is saved and fuzzing continues, so that one shallow bug does not hide the others. All time limits are in
CPU time: at idle priority, a wall-clock timeout fires whenever the machine is busy.
"""

from __future__ import annotations

import os
import signal
import sys
import time
import traceback
from contextlib import nullcontext
from pathlib import Path
from random import Random
from typing import NoReturn

import atheris

_INPUT_CPU_SECONDS = 20
"""For one input, including the instrumentation of modules that it imports."""


class TooSlowError(BaseException):
    """Not an `Exception`, so that the code under test cannot catch it."""


def _too_slow(*_: object) -> NoReturn:
    raise TooSlowError


def _save_failure(folder: Path, data: bytes, error: BaseException) -> None:
    """Keep the smallest input for each type of exception and function that raised it."""
    frames = traceback.extract_tb(error.__traceback__)
    frame = next((frame for frame in reversed(frames) if "raft_dissect/" in frame.filename), frames[-1])
    path = folder / f"{type(error).__name__}-{Path(frame.filename).stem}-{frame.name.strip('<>').replace('.', '_')}"
    if not path.exists() or len(data) < path.stat().st_size:
        folder.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        path.with_suffix(".txt").write_text("".join(traceback.format_exception(error)), errors="backslashreplace")


def main(name: str, cpu_seconds: float, folder: Path) -> None:
    assert "raft_dissect" not in sys.modules, "what is already imported is not instrumented"
    from tests.fuzz.mutators import CaptureMutator
    from tests.fuzz.targets import TARGETS

    target = TARGETS[name]
    failures = folder / "failures" / name
    # Instrumenting the imports takes several seconds, which would use up a short run.
    deadline = time.process_time() + cpu_seconds

    def test_one_input(data: bytes) -> None:
        if time.process_time() >= deadline:
            os.kill(os.getpid(), signal.SIGTERM)  # libFuzzer prints its statistics and exits
        signal.setitimer(signal.ITIMER_PROF, _INPUT_CPU_SECONDS)
        try:
            target.run(data)
        except (Exception, TooSlowError) as error:
            signal.setitimer(signal.ITIMER_PROF, 0)
            _save_failure(failures, data, error)

    def mutate_capture(data: bytes, max_length: int, seed: int) -> bytes:
        return CaptureMutator(data, Random(seed), atheris.Mutate).mutated()[:max_length]

    signal.signal(signal.SIGPROF, _too_slow)
    flags = [
        f"-max_len={target.max_length}",
        f"-artifact_prefix={folder}/failures/{name}-",
        "-timeout=1000000",
        "-report_slow_units=1000000",
        "-rss_limit_mb=2048",
        "-len_control=0",
        "-print_final_stats=1",
    ]
    mutator = {"custom_mutator": mutate_capture} if target.mutates_packets else {}
    corpora = [str(folder / kind / name) for kind in ("corpus", "seeds")]
    atheris.Setup([sys.argv[0], *flags, *corpora], test_one_input, **mutator)
    atheris.Fuzz()


if __name__ == "__main__":
    # With sanitizers only C code counts as coverage: Python code is covered by the other build, and runs faster so.
    with atheris.instrument_imports(include=["raft_dissect"]) if sys.argv[4] == "uncompiled" else nullcontext():
        main(sys.argv[1], float(sys.argv[2]), Path(sys.argv[3]))
