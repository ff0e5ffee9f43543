"""Version ranges, and the wire layouts that their releases write."""

from __future__ import annotations

from functools import cache
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire.table import LAYOUTS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.wire.table import Releases

CANONICAL, COWSQL, DQLITE = "canonical/raft", "cowsql/raft", "dqlite"
"""The lineages, as the wire table names them."""


class Versions(NamedTuple):
    """A half-open range of releases in one lineage. An empty bound leaves that end of the range open."""

    lineage: str
    first: str = ""
    before: str = ""

    def __str__(self) -> str:
        if self.before.startswith("after "):
            return f"{self.lineage} up to {self.before.removeprefix('after ')}"
        if self.first and self.before:
            return f"{self.lineage} from {self.first} to before {self.before}"
        bounds = f" from {self.first}" if self.first else f" before {self.before}" if self.before else ""
        return self.lineage + bounds

    def _contains(self, releases: Releases) -> bool:
        """Whether the range contains all of `releases`."""
        return self._overlaps(releases) and (
            _number(self.first) <= _number(releases.first)
            and (not self.before or _number(releases.last) < _number(self.before))
        )

    def _overlaps(self, releases: Releases) -> bool:
        """Whether the range contains any of `releases`."""
        return (
            self.lineage == releases.lineage
            and _number(self.first) <= _number(releases.last)
            and (not self.before or _number(releases.first) < _number(self.before))
        )


@cache
def layouts_of(*versions: Versions) -> frozenset[str]:
    """Return the labels of the layouts that are used only by these releases."""
    return frozenset(
        layout.label
        for layout in LAYOUTS
        if all(any(span._contains(releases) for span in versions) for releases in layout.releases)
    )


@cache
def layouts_of_some(*versions: Versions) -> frozenset[str]:
    """Return the labels of the layouts that are used both by these releases and by other releases."""
    written = frozenset(
        layout.label
        for layout in LAYOUTS
        if any(span._overlaps(releases) for span in versions for releases in layout.releases)
    )
    return written - layouts_of(*versions)


def listed(words: Sequence[str]) -> str:
    """Join words into an English list: "a, b, and c"."""
    *others, last = words or ("",)
    return f"{', '.join(others)}{',' if len(others) > 1 else ''} and {last}" if others else last


def _number(version: str) -> tuple[float, ...]:
    """Return a sort key for a version. The empty string sorts first, and unreleased versions last."""
    if not version:
        return ()
    return tuple(map(int, version[1:].split("."))) if version.startswith("v") else (inf,)
