"""The quick tier: `pytest --quick` runs the first variants of every test that `tests/slow.txt` does not list."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING

from tests.support.paths import ROOT

if TYPE_CHECKING:
    import pytest

SLOW_LIST = ROOT / "tests" / "slow.txt"
_HEADER = "# Tests that `pytest --quick` omits. `pytest -n auto --update-slow` rewrites this list.\n"
_VARIANTS = 2
_SLOW_SECONDS = 0.2
"""The mean duration of a test's first variants above which it is slow."""


def function_of(node_id: str) -> str:
    """A test's id without its parameters and its xdist group."""
    return node_id.partition("[")[0].partition("@")[0]


def slow_tests() -> set[str]:
    return {line for line in SLOW_LIST.read_text().splitlines() if not line.startswith("#")}


def quick_tier(node_ids: list[str], slow: set[str]) -> list[bool]:
    """Whether each test belongs to the quick tier."""
    seen: Counter[str] = Counter()
    chosen = []
    for function in map(function_of, node_ids):
        seen[function] += 1
        chosen.append(function not in slow and seen[function] <= _VARIANTS)
    return chosen


class SlowListWriter:
    """A pytest plugin that updates the list for the tests that ran, and drops those that no longer exist."""

    def __init__(self) -> None:
        self._seconds: defaultdict[str, defaultdict[str, float]] = defaultdict(lambda: defaultdict(float))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.skipped:  # a skipped test takes no time here, but may be slow elsewhere
            self._seconds[function_of(report.nodeid)][report.nodeid] += report.duration

    def pytest_sessionfinish(self) -> None:
        slow = {function for function in slow_tests() if function not in self._seconds and _exists(function)}
        for function, variants in self._seconds.items():
            first = list(variants.values())[:_VARIANTS]
            if sum(first) / len(first) > _SLOW_SECONDS:
                slow.add(function)
        SLOW_LIST.write_text(_HEADER + "".join(f"{function}\n" for function in sorted(slow)))


def _exists(function: str) -> bool:
    file, *_, name = function.split("::")
    return (ROOT / file).exists() and f"def {name}(" in (ROOT / file).read_text()
