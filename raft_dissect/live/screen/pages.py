"""The detail pages of the full-screen view: a message's fields, an event's full text, and the help."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.containers import VerticalScroll
from textual.screen import Screen
from textual.widgets import Static

from raft_dissect.live.screen.fields import fields
from raft_dissect.report.text.terminal import cut, wrapped

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from textual.app import ComposeResult

    from raft_dissect.live.screen.fields import FieldLine
    from raft_dissect.live.screen.picture import EventLine, SampledMessage
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Place

_VALUE = 12
"""Width of the value column. A longer value pushes the meaning to the next line."""
_NAME = 14
_KEYS = (
    ("q, Ctrl-C", "quit, and print a summary of the capture"),
    ("p, Space", "pause or resume the display; capturing continues"),
    ("Tab", "switch between the events and the messages"),
    ("Up, Down, j, k", "select a line; PageUp and PageDown move by pages, Home to the oldest"),
    ("End, Esc", "clear the selection, and follow the latest lines"),
    ("Enter", "show details: the fields of a message, or the full text of an event"),
    ("f, /", "filter by words, server=2, term=5 or type=RequestVote; empty shows all"),
    ("h", "show or hide idle heartbeats and their responses"),
    ("1, 2, 0", "show only events, only messages, or both"),
    ("c", "switch to the next cluster"),
    ("s", "show the most expensive SQL statements, and the holders of write locks"),
    ("+, -", "shorten or lengthen the leader timeline"),
    ("?", "show this page"),
)
_LEGEND = (
    ("server", "its name; `id ?` until a handshake or a configuration shows its id"),
    ("role", "`none`: not in the configuration; `?`: no configuration seen yet"),
    ("last index", "the last log entry that it is known to have; `?`: unknown"),
    ("lag", "entries that the leader has sent to any follower, and this server lacks"),
    ("silent", "it does not respond, and the capture cannot show why"),
    ("seen", "time since its last message"),
    ("timeline", "[2 term 4]: leader and term; `.`: no leader; `?`: unknown"),
    ("skip, +12", "12 messages before this one are hidden: idle heartbeats, filtered messages, those of other "
     "clusters, or those that were not sampled"),
)  # fmt: skip


class TextPage(Screen[None]):
    """A page of text that closes with Esc."""

    CSS = "Page { layout: vertical; } Page #head { height: 1; } Page VerticalScroll { height: 1fr; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,q,enter", "app.pop_screen", "Back"),
        Binding("up,k", "scroll(-1)", "Up"),
        Binding("down,j", "scroll(1)", "Down"),
        Binding("pageup", "scroll(-15)", "Up"),
        Binding("pagedown,space", "scroll(15)", "Down"),
    ]

    def __init__(self, heading: str, body: Callable[[int], Iterable[str | Text]]) -> None:
        """`body` returns the lines for a given terminal width."""
        super().__init__()
        self._heading = heading
        self._body = body

    def compose(self) -> ComposeResult:
        width = self.app.size.width
        yield Static(Text(cut(f" {self._heading}", width).ljust(width), style="reverse"), id="head")
        with VerticalScroll(can_focus=False):
            lines = [line if isinstance(line, Text) else Text(cut(line, None)) for line in self._body(width - 2)]
            yield Static(Text("\n", no_wrap=True).join(lines), id="body")
        yield Static(Text(" Esc back   Up Down scroll".ljust(width), style="reverse"), id="foot")

    def action_scroll(self, lines: int) -> None:
        self.query_one(VerticalScroll).scroll_relative(y=lines, animate=False)


def message_page(sample: SampledMessage, who: str, clock: Clock, several: bool) -> TextPage:
    def body(width: int) -> Iterator[str | Text]:
        yield f"{clock.time(sample.place.time_ns, 9)}  {_filter(sample.place, several)}"
        yield f"{sample.source} > {sample.destination}  tcp.stream == {sample.stream // 2}"
        handshake = (
            "not seen: the connection is older than the capture" if sample.handshake is None else sample.handshake
        )
        yield f"handshake: {handshake}"
        yield f"summary: {sample.details}" if sample.details else ""
        yield ""
        yield Text(f"{'offset':>6} {'bytes':>5}  {'field':{_NAME}} {'value':{_VALUE}} meaning", style="dim")
        for field in fields(sample):
            yield from _field(field, width)

    return TextPage(f"{sample.name}  {who}", body)


def _field(field: FieldLine, width: int) -> Iterator[str]:
    if not field.name:
        yield from wrapped(field.value, width, " " * 14, " " * 14)
        return
    offset = "" if field.offset is None else str(field.offset)
    start = f"{offset:>6} {field.size or '':>5}  {field.name:{_NAME}} "
    meaning = " " * (len(start) + _VALUE + 1)
    if len(field.value) > _VALUE:
        yield from wrapped(field.value, width, start, " " * len(start))
        yield from wrapped(field.meaning, width, meaning, meaning) if field.meaning else ()
    else:
        yield from wrapped(field.meaning, width, f"{start}{field.value:{_VALUE}} ", meaning)


def _filter(place: Place, several: bool) -> str:
    """Return the Wireshark display filter for a packet."""
    if not place.frame:
        return ""
    return f"frame.number == {place.frame}" + (f" of file {place.file + 1}" if several else "")


def event_page(event: EventLine, clock: Clock, several: bool) -> TextPage:
    where = f"{clock.iso(event.place.time_ns)}  {_filter(event.place, several)}"
    return TextPage(event.kind, lambda width: [where, "", *wrapped(event.full_text, width, "", "")])


def help_page() -> TextPage:
    explained = (*_KEYS, ("", ""), *_LEGEND)
    return TextPage(
        "Keys",
        lambda width: [line for word, text in explained for line in wrapped(text, width, f" {word:15}", " " * 16)],
    )
