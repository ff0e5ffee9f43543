"""Damage a real data directory at random, and compare `disk` with real starts. Requires root and go-dqlite.

python -m tests.soak.disk --count 200 --seed 1 --also dqlite=/opt/dqlite-1.18/lib

Each trial applies up to three damages. Each proposed repair is applied to a copy, and the server is started again.
The system's libdqlite is assumed to use canonical/raft. Exits with 1 if a prediction is wrong.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from raft_dissect import data_directories
from tests.support.build.directories import flipped, name
from tests.support.rig.lone_node import Started, copy, running, start_on_copy

_PATTERNS = ("0*", "0*", "0*", "open-*", "open-*", "snapshot-*", "snapshot-*", "metadata?")


def write_history(folder: Path, chance: random.Random, libraries: str) -> Path:
    """Run a server several times, so that it has two snapshots, closed segments after them, and an open segment."""
    runs = [64] * chance.randint(3, 6) + [100_000] * 3
    for number, threshold in enumerate(runs, 1):
        with running(folder, threshold, libraries) as server:
            for _ in range(chance.randint(35, 50) if threshold == 64 else chance.randint(5, 12)):
                server.do("write 40")
            if number < len(runs):
                server.stop()
    return folder / "data"


def damage(data: Path, chance: random.Random) -> str:
    files = sorted(data.glob(chance.choice(_PATTERNS))) or sorted(data.glob("0*"))
    path = chance.choice([*files, *files[-1:] * 2] if files[0].name != "open-1" else [*files, *files[:1] * 4])
    content = path.read_bytes()
    used = len(content.rstrip(b"\0")) if path.name.startswith("open-") else len(content)
    at = chance.choice([chance.randrange(used or 1), chance.randrange(48), max(used - chance.randint(1, 12), 0)])
    how = chance.choice(["flip", "zero", "truncate", "remove", "append", "overlap"])
    if how == "flip" and at < len(content):
        path.write_bytes(flipped(content, at))
    elif how == "zero":
        path.write_bytes((content[: at & ~511] + bytes(4096) + content[(at & ~511) + 4096 :])[: len(content)])
    elif how == "truncate":
        os.truncate(path, at)
    elif how == "append":
        path.write_bytes(content + chance.choice([bytes(at), chance.randbytes(at)]))
    elif how == "overlap" and path.name.startswith("0"):
        first, last = (int(index) + at % 5 + 1 for index in path.name.split("-"))
        shutil.copy(path, data / name(first, last))
    else:
        how = "remove"
        path.unlink()
    return f"{how} {path.name} at {at}"


def check(data: Path, library: str, libraries: str) -> dict[str, bool]:
    """Return whether the predicted start is right, and whether the repair is, if there is one."""
    (found,) = data_directories(data, library=library).directories
    real = start_on_copy(data, libraries)
    outcome = found.libraries[library].outcome if found.libraries else "unknown"
    predicted = Started(outcome, found.term, found.last_index) if found.will_start else Started(outcome)
    results = {real.outcome: predicted == real}
    if predicted != real:
        print(f"  {library}: predicted {predicted}, real {real}")
    if found.repair:
        with TemporaryDirectory() as scratch:
            repaired = copy(data, Path(scratch, "data"))
            for file in found.repair.files:
                (repaired / file).unlink()
            real = start_on_copy(repaired, libraries)
        results["repair"] = real.last_index == found.repair.last_index
        if not results["repair"]:
            print(f"  {library}: {found.repair}, real {real}")
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=200, help="number of trials (default: 200)")
    parser.add_argument("--seed", type=int, default=1, help="(default: 1)")
    parser.add_argument("--also", action="append", default=[], metavar="LIBRARY=FOLDER", help="another libdqlite")
    parser.add_argument("--written-by", default="raft", metavar="LIBRARY", help="(default: raft)")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="copy the mispredicted directories there")
    options = parser.parse_args()
    libraries = {"raft": "", **dict(item.split("=", 1) for item in options.also)}
    chance, tally = random.Random(options.seed), Counter()
    with TemporaryDirectory() as scratch:
        base = write_history(Path(scratch, "base"), chance, libraries[options.written_by])
        for trial in range(options.count):
            data = copy(base, Path(scratch, "damaged"))
            print(trial, "; ".join(damage(data, chance) for _ in range(chance.randint(1, 3))), flush=True)
            results = [
                (library, *item) for library in libraries for item in check(data, library, libraries[library]).items()
            ]
            tally.update(results)
            if options.keep and not all(is_right for *_, is_right in results):
                copy(data, options.keep / f"{options.seed}-{trial}")
            shutil.rmtree(data)
    for (library, what, is_right), count in sorted(tally.items()):
        print(f"{library:<7} {what:<7} {'right' if is_right else 'WRONG'} {count}")
    return int(not all(is_right for *_, is_right in tally))


if __name__ == "__main__":
    sys.exit(main())
