"""How servers, times and durations are named for people: the same way everywhere in one output."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Place


class Writer:
    """What text (`page.Page`) and HTML (`html.context.Context`) have in common."""

    nothing = "-"
    """What stands where there is nothing."""
    unknown = "?"
    """What stands where there is something that the capture does not say."""

    def __init__(self, clock: Clock, names: ServerNames, several: bool) -> None:
        self.clock = clock
        self.several = several
        """Whether a frame number says nothing without the number of its file."""
        self._names = names

    def server(self, name: ServerName) -> str:
        return self._names.short(name)

    def servers(self, names: Iterable[ServerName]) -> str:
        """The short names of several servers, in the order of their names, ids first."""
        ordered = sorted(names, key=lambda name: (isinstance(name, str), name))
        return ", ".join(map(self.server, ordered)) or self.nothing

    def shortened(self, sentence: str, names: Iterable[ServerName]) -> str:
        return self._names.shortened(sentence, names)

    def time(self, place: Place | int | None, digits: int = 3) -> str:
        """Time of day of a place, or of nanoseconds since the epoch."""
        if place is None:
            return self.nothing
        return self.clock.time(place if isinstance(place, int) else place.time_ns, digits)

    def between(self, first: Place, last: Place | None) -> str:
        """How long it took from one place to another."""
        return self.nothing if last is None else duration((last.time_ns - first.time_ns) / 1e9)

    def frame(self, place: Place | None) -> Any:
        """The number of a frame, with that of its file before it when there are several; in HTML an element."""
        if place is None or not place.frame:
            return self.nothing
        return f"{place.file + 1}:{place.frame}" if self.several else str(place.frame)
