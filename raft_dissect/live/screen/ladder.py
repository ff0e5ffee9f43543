"""The latest messages as a ladder diagram, with one column per server and one arrow per message."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rich.text import Text

from raft_dissect.live.screen.lines import name_of
from raft_dissect.report.text.ladder import Drawing
from raft_dissect.report.text.terminal import cut, shortened

if TYPE_CHECKING:
    from raft_dissect.live.screen.filters import DisplayFilter
    from raft_dissect.live.screen.picture import ClusterPicture, Ends, Picture, SampledMessage
    from raft_dissect.report.times import Clock

_LABEL = 50
"""Characters reserved for the message text."""
_LONGEST = 6
"""Maximum length of a server name above its column."""
_BETWEEN = " > "
_PAIR = 2 * _LONGEST + len(_BETWEEN)
_TIME = len("HH:MM:SS.mmm ")
_LEFT = len("+9999 ")


class LadderRow(NamedTuple):
    sample: SampledMessage
    left_out: int
    """Number of hidden messages between the previous rung and this one."""


def selected(
    picture: Picture, cluster: ClusterPicture | None, display_filter: DisplayFilter, steady: bool
) -> list[LadderRow]:
    """Return a cluster's messages that match the filter, oldest first. `steady` includes idle heartbeats."""
    found: list[LadderRow] = []
    last = None
    for sample in () if cluster is None else cluster.samples:
        ends = picture.ends.get(sample.stream)
        if (sample.steady and not steady) or ends is None:
            continue
        if display_filter and not display_filter.message(
            sample, name_of(cluster, ends.sender), name_of(cluster, ends.receiver)
        ):
            continue
        found.append(LadderRow(sample, 0 if last is None else sample.serial - last - 1))
        last = sample.serial
    return found


class LadderLines:
    def __init__(self, cluster: ClusterPicture | None, width: int) -> None:
        self._cluster = cluster
        self._width = width
        rows = () if cluster is None else cluster.servers
        self._columns = {row.id: number for number, row in enumerate(rows)}
        self._room = max(width - _TIME - _LEFT - _LABEL - 1, 0)
        drawing = Drawing([shortened(row.name, _LONGEST) for row in rows], self._room) if rows else None
        fits = drawing is not None and drawing.size <= max(self._room, 24)
        self._drawing = drawing if fits else None
        """None if the columns do not fit; each line then names its sender and receiver."""
        self._longest = 0
        """Maximum length of the sender and receiver names."""
        if rows and not fits:
            longest = max(len(row.name) for row in rows)
            self._longest = longest if 2 * longest + len(_BETWEEN) <= max(self._room, _PAIR) else _LONGEST
            self._room = 2 * self._longest + len(_BETWEEN)

    def head(self) -> str:
        middle = self._drawing.head() if self._drawing else "from > to".ljust(self._room)
        return cut(f"{'time':{_TIME}}{'skip':>{_LEFT - 1}} {middle} message", self._width)

    def line(self, ladder_row: LadderRow, ends: Ends | None, clock: Clock) -> Text:
        sample = ladder_row.sample
        left = f"+{min(ladder_row.left_out, 9999)}" if ladder_row.left_out else ""
        start = f"{clock.time(sample.place.time_ns, 3):{_TIME}}{left:>{_LEFT - 1}} {self._who(ends)} "
        label = cut(f"{sample.name} {sample.details}".rstrip(), max(self._width - len(start), 0))
        text = Text(start)
        text.append(label[: len(sample.name)], style=sample.colour)
        text.append(label[len(sample.name) :])
        return text

    def _who(self, ends: Ends | None) -> str:
        if ends is None:
            return "".ljust(self._room)
        sender, receiver = self._columns.get(ends.sender), self._columns.get(ends.receiver)
        if self._drawing is not None and sender is not None and receiver is not None:
            return self._drawing.arrow(sender, receiver).ljust(self._drawing.size)
        names = (name_of(self._cluster, end) for end in (ends.sender, ends.receiver))
        who = _BETWEEN.join(shortened(name, self._longest or _LONGEST) for name in names)
        size = self._drawing.size if self._drawing else self._room
        return cut(who, size).ljust(size)
