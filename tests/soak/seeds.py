"""The command line that the soak tests share: play one story for each seed until the time is up."""

from __future__ import annotations

import argparse
import sys
import time
from typing import TYPE_CHECKING

from tests.support.rig.needs import missing

if TYPE_CHECKING:
    from collections.abc import Callable


def play_seeds(play: Callable[[int], bool], description: str | None) -> None:
    """Call `play` with successive seeds, and exit with those for which it returned False."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=10, help="(default: 10)")
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default: 1)")
    options = parser.parse_args()
    if reason := missing():
        sys.exit(reason)
    end = time.monotonic() + 60 * options.minutes
    seed, failed = options.seed, []
    while seed == options.seed or time.monotonic() < end:
        if not play(seed):
            failed.append(seed)
        seed += 1
    sys.exit(f"failed seeds: {failed}" if failed else 0)
