"""The Textual application: draws the latest `Picture` five times a second, and handles key presses."""

from __future__ import annotations

import asyncio
import signal
import time
from typing import TYPE_CHECKING, ClassVar

from rich.text import Text
from textual.app import App
from textual.binding import Binding, BindingType
from textual.containers import Vertical
from textual.widgets import Input, Static

from raft_dissect.live.screen import lines
from raft_dissect.live.screen.clients_page import ClientsPage
from raft_dissect.live.screen.filters import DisplayFilter, parse_filter
from raft_dissect.live.screen.ladder import LadderLines, selected
from raft_dissect.live.screen.needs import MIN_HEIGHT, MIN_WIDTH
from raft_dissect.live.screen.pages import event_page, help_page, message_page
from raft_dissect.live.screen.panels import List, Panel
from raft_dissect.live.screen.picture import Picture
from raft_dissect.live.screen.timeline import SPANS, scale, span, timeline
from raft_dissect.report.text.terminal import Style, cut

if TYPE_CHECKING:
    from collections.abc import Callable

    from textual.app import ComposeResult
    from textual.events import Resize

    from raft_dissect.live.screen.picture import ClusterPicture
    from raft_dissect.live.screen.view import ScreenView

_SECONDS = 0.2
"""The redraw interval: long enough to keep the screen readable, and to suit a slow connection."""
_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGINT)
_FOOT = "{}  f filter  {}  s SQL  ? keys"
_RUNNING, _ENDED = "q quit  p pause  Tab Up Down Enter select", "the capture has ended: q quits"
_HIGH = 32
"""Minimum terminal height at which findings are shown as well as messages."""
_OTHERS = 17
"""Minimum number of lines for everything except the server table."""
_SNAPSHOTS = 2
"""Maximum number of progress bars for incoming messages."""


class ScreenApp(App[None]):
    """Displays a `ScreenView`. The caller starts and stops the capture."""

    CSS = """
    Screen { layout: vertical; overflow: hidden; }
    #main { height: 1fr; }
    #filter { display: none; height: 1; border: none; padding: 0; }
    #filter.open { display: block; }
    #small { display: none; height: 1fr; }
    .small #main, .small #filter, .small #foot { display: none; }
    .small #small { display: block; }
    .only-ladder #events, .only-events #ladder { display: none; }
    #events { height: 1fr; min-height: 3; }
    #ladder { height: 1fr; min-height: 4; }
    #foot { height: 1; }
    VerticalScroll {
        scrollbar-size-vertical: 1;
        scrollbar-color: ansi_white; scrollbar-color-hover: ansi_white; scrollbar-color-active: ansi_white;
        scrollbar-background: ansi_default; scrollbar-background-hover: ansi_default;
        scrollbar-background-active: ansi_default;
    }
    """
    ENABLE_COMMAND_PALETTE = False
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("q", "quit", "Quit"),
        Binding("ctrl+c", "quit", "Quit", priority=True),
        Binding("p,space", "pause", "Pause"),
        Binding("f,slash", "filter", "Filter"),
        Binding("h", "heartbeats", "Heartbeats"),
        Binding("c", "cluster", "Next cluster"),
        Binding("s", "clients", "SQL of clients"),
        Binding("plus,equals_sign", "span(-1)", "Shorter timeline"),
        Binding("minus", "span(1)", "Longer timeline"),
        Binding("1", "only('events')", "Events only"),
        Binding("2", "only('ladder')", "Messages only"),
        Binding("0", "only('')", "Both"),
        Binding("question_mark", "help", "All keys"),
        Binding("escape", "escape", "Follow the latest"),
    ]

    def __init__(
        self,
        view: ScreenView,
        *,
        style: Style | None = None,
        failed: Callable[[], bool] = bool,
        takes_signals: bool = False,
    ) -> None:
        """`style` indicates whether block characters are available. The app exits once `failed` returns true."""
        super().__init__(ansi_color=True)
        self._view = view
        self._style = style or Style()
        self._failed = failed
        self._takes_signals = takes_signals
        self._drawn = Picture()
        self._paused: float | None = None
        self._key: int | None = None
        self._span: int | None = None
        self._steady = False
        self._filter = DisplayFilter()
        self._filter_text = ""
        self._filter_error = ""
        """The error message for the most recently entered filter."""
        self.ended_by: int | None = None
        """The signal that ended the app, if any."""

    @property
    def error(self) -> Exception | None:
        """The unexpected exception that ended the app, if any."""
        return self._exception

    def _fatal_error(self) -> None:
        """Exit without Textual's traceback, which shows local variables and could thus expose captured data."""
        self.panic()

    def compose(self) -> ComposeResult:
        with Vertical(id="main"):
            yield Panel("header")
            yield Panel("cluster")
            yield Panel("servers")
            yield Panel("leaders")
            yield Panel("incoming")
            yield Panel("notices")
            yield List("events")
            yield List("ladder")
        yield Static("", id="small")
        yield Input(placeholder="words  server=2  term=5  type=RequestVote", id="filter", compact=True)
        yield Panel("foot")

    def on_mount(self) -> None:
        if self._takes_signals:
            loop = asyncio.get_running_loop()
            for number in _SIGNALS:
                loop.add_signal_handler(number, self._signalled, number)
        self.query_one("#ladder", List).focus()
        self.set_interval(_SECONDS, self._poll)
        self._draw()

    def _signalled(self, number: int) -> None:
        self.ended_by = number
        self.exit()

    def on_resize(self, event: Resize) -> None:
        """Redraw for the new size, or report that the terminal is too small."""
        width, height = event.size
        small = width < MIN_WIDTH or height < MIN_HEIGHT
        self.screen.set_class(small, "small")
        need = f"this view needs {MIN_WIDTH}x{MIN_HEIGHT}, and this terminal has {width}x{height}; q quits"
        self.query_one("#small", Static).update(Text(need))
        self.call_after_refresh(self._draw)

    def _poll(self) -> None:
        if self._failed():
            self.exit()
        elif self._paused is not None:
            self._show_header()
        elif self._view.picture is not self._drawn:
            self._draw()

    # Drawing

    def _draw(self) -> None:
        if self._paused is None:
            self._drawn = self._view.picture
        picture, width = self._drawn, self.size.width
        _, cluster = self._cluster()
        self._show_header()
        self._panel("cluster").show([lines.title(cluster, len(picture.clusters), picture.now_ns, width)])
        limit = max(self.size.height - _OTHERS, 3)
        self._panel("servers").show(
            lines.tls_hint(picture, width) if cluster is None else lines.servers(cluster, picture.now_ns, width, limit)
        )
        self._show_leaders(cluster)
        incoming = [message for message in picture.incoming if self._is_of(message.stream, cluster)][:_SNAPSHOTS]
        ends = picture.ends
        self._panel("incoming").show(
            [lines.progress(message, ends.get(message.stream), cluster, width) for message in incoming]
        )
        notices = lines.state(cluster, has_room=self.size.height >= _HIGH)
        notices += [(lines.problems(picture, cluster), "bold red"), (lines.unknowns(cluster), "yellow")]
        self._panel("notices").show(lines.notices(notices, width))
        self._show_events(cluster)
        self._show_ladder(cluster)
        self._show_foot()

    def _panel(self, id_: str) -> Panel:
        return self.query_one(f"#{id_}", Panel)

    def _cluster(self) -> tuple[int, ClusterPicture | None]:
        """Return the index and the picture of the displayed cluster."""
        clusters = self._drawn.clusters
        for number, cluster in enumerate(clusters):
            if cluster.key == self._key:
                return number, cluster
        if not clusters:
            return 0, None
        self._key = clusters[0].key
        return 0, clusters[0]

    def _is_of(self, stream: int, cluster: ClusterPicture | None) -> bool:
        ends = self._drawn.ends.get(stream)
        return ends is None or cluster is None or ends.cluster == cluster.key

    def _show_header(self) -> None:
        self._panel("header").show([self._header()])

    def _header(self) -> Text:
        paused = "" if self._paused is None else f"PAUSED for {time.monotonic() - self._paused:.0f} s"
        return lines.header(self._drawn, self._view.clock, paused, self.size.width)

    def _show_leaders(self, cluster: ClusterPicture | None) -> None:
        width = self.size.width
        if cluster is None:
            self._panel("leaders").show([])
            return
        now = self._drawn.now_ns
        seconds = span(cluster, now) if self._span is None else self._span
        trend = Text(cut(lines.trend(cluster, self._style, width), width))
        self._panel("leaders").show([timeline(cluster, now, seconds, width), Text(scale(seconds, width), "dim"), trend])

    def _show_events(self, cluster: ClusterPicture | None) -> None:
        here = frozenset() if cluster is None else cluster.parts
        events = [
            event
            for event in self._drawn.events
            if (event.cluster is None or event.cluster in here) and (not self._filter or self._filter.event(event))
        ]
        width = self.size.width
        head = self._heading("events", f"{len(events)} most recent" if events else "none yet")

        def make(position: int) -> Text:
            event = events[position]
            line = Text(f"{event.time} ")
            line.append(cut(event.full_text, width - len(line)), style=event.colour or "")
            return line

        self.query_one("#events", List).fill([head], [event.serial for event in events], make)

    def _show_ladder(self, cluster: ClusterPicture | None) -> None:
        picture, width = self._drawn, self.size.width
        ladder_rows = selected(picture, cluster, self._filter, self._steady)
        ladder = LadderLines(cluster, width)
        detail = "all" if self._steady else "without heartbeats"
        sampled, messages = picture.sampled
        if messages:
            detail += f"; sampled: {sampled:,} of {messages:,} per second"
        head = [self._heading("messages", detail), Text(ladder.head(), style="dim")]

        def make(position: int) -> Text:
            ladder_row = ladder_rows[position]
            return ladder.line(ladder_row, picture.ends.get(ladder_row.sample.stream), self._view.clock)

        self.query_one("#ladder", List).fill(head, [ladder_row.sample.serial for ladder_row in ladder_rows], make)

    def _heading(self, name: str, detail: str) -> Text:
        """Return the title line of a list; `>` marks the list that has the focus."""
        id_ = "ladder" if name == "messages" else name
        mark = ">" if self.query_one(f"#{id_}", List).has_focus else "-"
        suffix = f"  filter: {self._filter_text}" if self._filter_text else ""
        line = f"{mark * 2} {name}: {detail}{suffix} "
        return Text(cut(line, self.size.width).ljust(self.size.width, "-"), style="bold" if mark == ">" else "dim")

    def _show_foot(self) -> None:
        if self._filter_error:
            self._panel("foot").show([Text(cut(f" {self._filter_error}", self.size.width), style="bold red")])
            return
        other = "c cluster" if len(self._drawn.clusters) > 1 else "h heartbeats"
        foot = _FOOT.format(_ENDED if self._drawn.ended else _RUNNING, other)
        self._panel("foot").show([Text(cut(f" {foot}", self.size.width).ljust(self.size.width), style="reverse")])

    # Keys

    def on_descendant_focus(self) -> None:
        """Redraw the focus markers."""
        self._draw()

    def action_pause(self) -> None:
        self._paused = time.monotonic() if self._paused is None else None
        self._draw()

    def action_heartbeats(self) -> None:
        self._steady = not self._steady
        self._draw()

    def action_cluster(self) -> None:
        clusters = self._drawn.clusters
        if clusters:
            number, _ = self._cluster()
            self._key = clusters[(number + 1) % len(clusters)].key
            for widget in self.query(List):
                widget.selected = None
            self._draw()

    def action_span(self, by: int) -> None:
        _, cluster = self._cluster()
        if cluster is not None:
            seconds = span(cluster, self._drawn.now_ns) if self._span is None else self._span
            self._span = SPANS[min(max(SPANS.index(seconds) + by, 0), len(SPANS) - 1)]
            self._draw()

    def action_only(self, name: str) -> None:
        """Show only the named list, or both if `name` is empty."""
        for list_name in ("events", "ladder"):
            self.screen.set_class(list_name == name, f"only-{list_name}")
        if name:
            self.query_one(f"#{name}", List).focus()
        self.call_after_refresh(self._draw)

    def action_escape(self) -> None:
        field = self.query_one("#filter", Input)
        if field.has_class("open"):
            self._close_filter()
            return
        for widget in self.query(List):
            widget.action_latest()

    def action_help(self) -> None:
        self.push_screen(help_page())

    def action_clients(self) -> None:
        self.push_screen(
            ClientsPage(
                lambda: (self._drawn, self._cluster()[1]), self._header, self._view.clock, self._view.reset_counts
            )
        )

    def action_filter(self) -> None:
        field = self.query_one("#filter", Input)
        field.value = self._filter_text
        field.add_class("open")
        self.screen.set_focus(field)  # immediately: the next key may already be queued

    def on_input_submitted(self, event: Input.Submitted) -> None:
        try:
            self._filter = parse_filter(event.value)
        except ValueError as error:
            self._filter_error = str(error)
            self._show_foot()
            return
        self._filter_text = event.value.strip()
        self._close_filter()

    def _close_filter(self) -> None:
        self._filter_error = ""
        self.query_one("#filter", Input).remove_class("open")
        self.query_one("#ladder", List).focus()
        self._draw()

    def on_list_opened(self, event: List.Opened) -> None:
        several, clock = self._view.several, self._view.clock
        if event.where.id == "events":
            found = next((line for line in self._drawn.events if line.serial == event.serial), None)
            if found is not None:
                self.push_screen(event_page(found, clock, several))
            return
        _, cluster = self._cluster()
        samples = () if cluster is None else cluster.samples
        sample = next((sample for sample in samples if sample.serial == event.serial), None)
        if sample is not None:
            ends = self._drawn.ends[sample.stream]
            who = f"{lines.name_of(cluster, ends.sender)} > {lines.name_of(cluster, ends.receiver)}"
            self.push_screen(message_page(sample, who, clock, several))
