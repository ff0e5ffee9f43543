"""The formatting context of a text report: names, times, colours, width and tables."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.text.terminal import table, wrapped
from raft_dissect.report.writer import Writer

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock


class Page(Writer):
    """Formats the parts of a text report."""

    def __init__(self, clock: Clock, style: Style, names: ServerNames, width: int | None, several: bool) -> None:
        super().__init__(clock, names, several)
        self.style = style
        self.width = width
        """Line width; None for unlimited."""

    def table(
        self, head: Sequence[str], rows: Sequence[Sequence[str]], right: Sequence[int] = (), flexible: int = 0
    ) -> list[str]:
        return table(head, rows, self.style, frozenset(right), width=self.width, flexible=flexible)

    def note(self, text: str, indent: str = "    ") -> list[str]:
        """Return an indented, wrapped note to print below a table row."""
        return wrapped(text, self.width, indent, indent)
