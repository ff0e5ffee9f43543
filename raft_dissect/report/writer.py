"""Formats servers, times and frames consistently within one output."""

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
    """The base class of `text.page.Page` and `html.context.Context`."""

    nothing = "-"
    """Placeholder for an absent value."""
    unknown = "?"
    """Placeholder for a value that the capture does not show."""

    def __init__(self, clock: Clock, names: ServerNames, several: bool) -> None:
        self.clock = clock
        self.several = several
        """Whether there are several files, so that a frame number needs a file number."""
        self.names = names

    def server(self, name: ServerName) -> str:
        return self.names.short(name)

    def servers(self, names: Iterable[ServerName]) -> str:
        """Return the names of several servers, sorted by id and then by host."""
        ordered = sorted(names, key=lambda name: (isinstance(name, str), name))
        return ", ".join(map(self.server, ordered)) or self.nothing

    def named(self, text: str) -> str:
        return self.names.named(text)

    def time(self, place: Place | int | None, digits: int = 3) -> str:
        """Format the time of day of a packet, or of nanoseconds since the epoch."""
        if place is None:
            return self.nothing
        return self.clock.time(place if isinstance(place, int) else place.time_ns, digits)

    def between(self, first: Place, last: Place | None) -> str:
        """Format the time between two packets."""
        return self.nothing if last is None else duration((last.time_ns - first.time_ns) / 1e9)

    def frame(self, place: Place | None) -> Any:
        """Format a frame number, as `file:frame` if there are several files. The HTML subclass returns an element."""
        if place is None or not place.frame:
            return self.nothing
        return f"{place.file + 1}:{place.frame}" if self.several else str(place.frame)
