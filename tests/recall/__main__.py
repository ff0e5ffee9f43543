"""Measure the audit's recall on random mutants of the real captures in pcaps/.

Each seed gives one mutant. Those that an independent model proves illegal are audited, and count as detected if the
audit reports a violation or a suspect. 1,000 seeds take about two CPU minutes.
"""

from __future__ import annotations

import argparse

from tests.recall.measuring import outcome, table
from tests.recall.mutating import mutant


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.recall", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("count", type=int, help="the number of seeds")
    parser.add_argument("--misses", action="store_true", help="describe each mutant that is not detected")
    options = parser.parse_args()
    outcomes = []
    for seed in range(options.first, options.first + options.count):
        found = mutant(seed)
        if found is None:
            continue
        outcomes.append(outcome(found))
        if options.misses and not outcomes[-1].detected:
            end = "ends there" if found.ends_at_proof else "goes on"
            what = f"{found.message} {found.change}, {outcomes[-1].level}; {found.law}; {end}"
            print(f"seed {seed}: {what}; {found.file}: {found.target}", flush=True)
    print(*table(outcomes), sep="\n")


if __name__ == "__main__":
    main()
