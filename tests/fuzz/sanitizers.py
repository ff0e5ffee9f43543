"""The compiled build under AddressSanitizer and UndefinedBehaviorSanitizer, with libFuzzer's coverage counters."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT

_FLAGS = "-fsanitize=address,undefined,fuzzer-no-link -fno-sanitize-recover=undefined -fno-omit-frame-pointer"


def build(folder: Path) -> None:
    """Install the checkout into `folder`, unless an earlier run did; requires clang."""
    if not folder.exists():
        compiler = {"CC": "clang", "LDSHARED": "clang -shared", "CFLAGS": _FLAGS, "RAFT_DISSECT_FORM": "compiled"}
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", str(folder), str(ROOT)]
        subprocess.run(command, env=os.environ | compiler, check=True)


def environment(folder: Path, *, custom_mutator: bool) -> dict[str, str]:
    """The environment in which Python imports the build in `folder`."""
    import atheris  # here because the replay tests run without it

    preloaded = [Path(atheris.path(), "asan_with_fuzzer.so")]
    if custom_mutator:  # a preloaded libFuzzer binds its hooks at start-up, before atheris would load this one
        preloaded += Path(atheris.__file__).parent.glob("custom_mutator.*.so")
    return os.environ | {
        "LD_PRELOAD": " ".join(map(str, preloaded)),
        # The interpreter does not free everything at exit. RLIMIT_AS cannot be used: ASan reserves terabytes.
        "ASAN_OPTIONS": "detect_leaks=0:hard_rss_limit_mb=2048:allocator_may_return_null=1",
        "PYTHONMALLOC": "malloc",  # otherwise ASan cannot see the bounds of small objects
        "PYTHONSAFEPATH": "1",
        "PYTHONPATH": os.pathsep.join((str(folder), str(ROOT))),
    }
