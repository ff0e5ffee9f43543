"""The widgets of the full-screen view: panels of text, and lists with a selectable line."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.message import Message as Signal
from textual.widget import Widget

from raft_dissect.report.text.terminal import cut

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from textual.geometry import Size


class Panel(Widget):
    """A block of lines that is redrawn only when it changes, which saves bandwidth on a slow connection."""

    DEFAULT_CSS = "Panel { height: auto; width: 100%; }"

    def __init__(self, id: str) -> None:
        super().__init__(id=id)
        self.lines: list[Text] = []

    def show(self, lines: Sequence[Text]) -> None:
        if list(lines) != self.lines or [line.spans for line in lines] != [line.spans for line in self.lines]:
            resized = len(lines) != len(self.lines)
            self.lines = list(lines)
            self.refresh(layout=resized)

    def render(self) -> Text:
        text = Text("\n", no_wrap=True, end="").join(self.lines)
        text.no_wrap = True
        return text

    def get_content_height(self, container: Size, viewport: Size, width: int) -> int:  # noqa: ARG002 - Textual's names
        return len(self.lines)

    @property
    def text(self) -> str:
        """The content without styles."""
        return "\n".join(line.plain for line in self.lines)


class List(Panel, can_focus=True):
    """A list that scrolls to its latest lines until the user selects a line, and then keeps that line visible."""

    DEFAULT_CSS = "List { height: 1fr; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "move(-1)", "Previous line"),
        Binding("down,j", "move(1)", "Next line"),
        Binding("pageup", "page(-1)", "Page up"),
        Binding("pagedown", "page(1)", "Page down"),
        Binding("home,g", "first", "Oldest"),
        Binding("end,G", "latest", "Follow the latest"),
        Binding("enter", "inspect", "Details"),
    ]

    class Opened(Signal):
        """The user asked for the details of a line."""

        def __init__(self, where: List, serial: int) -> None:
            super().__init__()
            self.where = where
            self.serial = serial

    def __init__(self, id: str) -> None:
        super().__init__(id=id)
        self.serials: list[int] = []
        """The serial numbers of all its lines."""
        self._head: list[Text] = []
        self.line: Callable[[int], Text] = lambda _: Text("")
        """Renders the line at a position."""
        self.selected: int | None = None
        """Serial number of the selected line; None while the list follows the latest."""

    def fill(self, head: Sequence[Text], serials: Sequence[int], make: Callable[[int], Text]) -> None:
        """Replace the content. `make` renders the line at a position, and is called only for visible lines."""
        self._head, self.serials, self.line = list(head), list(serials), make
        self.draw()

    def draw(self) -> None:
        room = max(self.size.height - len(self._head), 0)
        at = self._position()
        count = len(self.serials)
        first = max(count - room, 0) if at is None else min(max(at - room // 2, 0), max(count - room, 0))
        lines = []
        for position in range(first, min(first + room, count)):
            line = self.line(position)
            if position == at:
                line = Text(cut(line.plain.ljust(self.size.width), self.size.width), style="reverse")
            lines.append(line)
        self.show([*self._head, *lines])

    def get_content_height(self, container: Size, viewport: Size, width: int) -> int:  # noqa: ARG002 - Textual's names
        """Return the height in use; the layout gives a list the space that the panels leave."""
        return max(len(self.lines), 1)

    def on_resize(self) -> None:
        self.draw()

    def _position(self) -> int | None:
        """Return the position of the selected line, or of the next line if the selected one has been evicted."""
        if self.selected is None or not self.serials:
            return None
        for position, serial in enumerate(self.serials):
            if serial >= self.selected:
                return position
        return len(self.serials) - 1

    def _select(self, position: int) -> None:
        if self.serials:
            self.selected = self.serials[min(max(position, 0), len(self.serials) - 1)]
            self.draw()

    def action_move(self, by: int) -> None:
        """Move the selection; the first move selects the last line."""
        at = self._position()
        self._select(len(self.serials) - 1 if at is None else at + by)

    def action_page(self, by: int) -> None:
        at = self._position()
        at = len(self.serials) - 1 if at is None else at
        self._select(at + by * max(self.size.height - len(self._head) - 1, 1))

    def action_first(self) -> None:
        self._select(0)

    def action_latest(self) -> None:
        """Clear the selection, and follow the latest lines."""
        self.selected = None
        self.draw()

    def action_inspect(self) -> None:
        at = self._position()
        if self.serials:
            self.selected = self.serials[-1 if at is None else at]
            self.draw()
            self.post_message(self.Opened(self, self.selected))
