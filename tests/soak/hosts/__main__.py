"""Runs `health` at each member of real LXD and go-dqlite clusters with TLS, and judges every answer.

    python -m tests.soak.hosts dist/raft-dissect.pyz [--only SCENARIO] [--product lxd] [--jobs 4]
    python -m tests.soak.hosts dist/raft-dissect.pyz --mixtures 1-30 [--watched]

Each command runs in its member's network namespace, and sees only that member's process. The exit code is 1 if an
answer is false, misses what it must name or takes longer than 15 s with --probe, or if a scenario could not be set up.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
import traceback
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import replace
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from zlib import crc32

from tests.drills.go_cluster import SOURCE
from tests.drills.plan import VARIATIONS, draw
from tests.soak.hosts.lab import PRODUCTS, Result, Scenario, formed
from tests.soak.hosts.mixtures import mixture
from tests.soak.hosts.scenarios import SCENARIOS
from tests.support.rig.build import built_go


def _scenario(name: str, is_watched: bool = False) -> Scenario:
    return mixture(int(name), is_watched=is_watched) if name.isdecimal() else SCENARIOS[name]


def _seeds(text: str) -> list[str]:
    first, _, last = text.partition("-")
    return [str(seed) for seed in range(int(first), int(last or first) + 1)]


def _varied(name: str, variations: list[str], is_watched: bool) -> Scenario:
    """Vary a scenario's surroundings as those of a drill."""
    scenario, seed = _scenario(name, is_watched), int(name) if name.isdecimal() else crc32(name.encode())
    plan = replace(draw(seed, scenario="none"), surroundings=scenario.surroundings, loaded=scenario.loaded)
    for variation, _ in map(VARIATIONS.get, variations):
        plan = variation(plan)
    return scenario._replace(surroundings=plan.surroundings, loaded=plan.loaded)


def _play(
    name: str, product: str, program: list[str], folder: Path, variations: list[str], is_watched: bool
) -> list[Result]:
    scenario = _varied(name, variations, is_watched)
    results = [Result("surroundings", "note", str(scenario.surroundings))]
    try:
        with formed(scenario, product, program, folder / f"{product}-{name}", results) as lab:
            scenario.play(lab)
    except Exception:  # the other scenarios continue
        results.append(Result("set-up", "ERROR", traceback.format_exc(limit=-3)))
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="raft-dissect.pyz, or an installed raft-dissect")
    parser.add_argument("--only", action="append", choices=SCENARIOS, help="repeatable")
    parser.add_argument("--mixtures", type=_seeds, metavar="A-B", help="instead, draw several faults from each seed")
    parser.add_argument("--watched", action="store_true", help="with --mixtures: begin to check before the faults")
    for name, (_, text) in VARIATIONS.items():
        parser.add_argument(f"--{name}", action="store_true", help=text)
    parser.add_argument("--product", action="append", choices=PRODUCTS, help="repeatable")
    parser.add_argument("--jobs", type=int, default=5, help="clusters at a time (default: 5)")
    options = parser.parse_args()
    program = [str(Path(sys.executable).resolve()), "-I"] if options.program.suffix == ".pyz" else []
    program.append(str(options.program.absolute()))
    folder, begun, results = Path(tempfile.mkdtemp(prefix="raft-hosts-")), time.monotonic(), []
    folder.chmod(0o755)
    built_go(SOURCE)
    variations = [name for name in VARIATIONS if getattr(options, name)]
    # A worker of the default fork server would not import this package's `__main__`.
    with ProcessPoolExecutor(options.jobs, get_context("fork")) as pool:
        jobs = {
            pool.submit(_play, name, product, program, folder, variations, options.watched): f"{product} {name}"
            for name in options.mixtures or options.only or SCENARIOS
            for product in _scenario(name).products
            if product in (options.product or PRODUCTS)
        }
        for job in as_completed(jobs):
            results += job.result()
            print(jobs[job], *(f"  {result}" for result in job.result()), sep="\n", flush=True)
    verdicts = Counter(result.verdict for result in results if result.verdict != "note")
    print(f"\n{len(jobs)} clusters in {time.monotonic() - begun:.0f} s: {dict(verdicts)}; the captures are in {folder}")
    if times := [result.seconds for result in results if result.what.endswith("--probe")]:
        print(f"{len(times)} runs of --probe: median {median(times):.1f} s, longest {max(times):.1f} s")
    return int(verdicts.keys() != {"ok"})


if __name__ == "__main__":
    sys.exit(main())
