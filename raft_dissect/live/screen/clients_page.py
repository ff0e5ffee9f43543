"""The SQL page of the full-screen view: the statements of dqlite's clients, and the holders of write locks."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.containers import VerticalScroll
from textual.screen import Screen

from raft_dissect.live.screen.lines import cluster_label
from raft_dissect.live.screen.panels import Panel
from raft_dissect.live.screen.picture import ClientsPicture
from raft_dissect.report.clients.text import group_table, in_all, text_of, time_breakdown
from raft_dissect.report.text.terminal import Style, cut, table, wrapped
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from textual.app import ComposeResult

    from raft_dissect.clients.locks import Conflict
    from raft_dissect.live.screen.picture import ClusterPicture, Picture
    from raft_dissect.report.times import Clock

_SECONDS = 0.2
_LOCKS = 5
"""Maximum number of lock holders shown below the statements."""
_MIN_GROUPS = 3
"""Minimum number of statement groups shown."""
_SCROLLBAR = 2
_NOTHING = (
    "No SQL statements captured yet. Clients send them to the leader, so capture on its host. "
    "With --process, add --clients. Statements appear a few seconds after their requests."
)
_OTHERS = "not shown: {} sent to servers of an unknown cluster"
_FOOT = " Esc back  Enter full text  r reset counts  {}p pause  Up Down scroll"


class ClientsPage(Screen[None]):
    """Shows the same cluster as the main screen, and pauses when the main screen does. Esc closes the page."""

    CSS = "ClientsPage Panel { height: auto; } ClientsPage VerticalScroll { height: 1fr; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,q,s", "app.pop_screen", "Back"),
        Binding("enter", "whole", "Full text"),
        Binding("r", "reset", "Reset the counts"),
        Binding("c", "cluster", "Next cluster"),
    ]

    def __init__(
        self,
        shown: Callable[[], tuple[Picture, ClusterPicture | None]],
        header: Callable[[], Text],
        clock: Clock,
        reset_counts: Callable[[], None],
    ) -> None:
        """`shown` and `header` return the main screen's current picture and header."""
        super().__init__()
        self._shown = shown
        self._header = header
        self._clock = clock
        self._reset_counts = reset_counts
        self._whole = False

    def compose(self) -> ComposeResult:
        yield Panel("now")
        with VerticalScroll():
            yield Panel("clients")
        yield Panel("keys")

    def on_mount(self) -> None:
        self.set_interval(_SECONDS, self._draw)
        self._draw()

    def on_resize(self) -> None:
        self._draw()

    def action_whole(self) -> None:
        self._whole = not self._whole
        self._draw()

    async def action_cluster(self) -> None:
        await self.app.run_action("cluster")
        self._draw()

    def action_reset(self) -> None:
        self._reset_counts()

    def _draw(self) -> None:
        width, height = self.app.size
        self.query_one("#now", Panel).show([self._header()])
        picture, cluster = self._shown()
        clients = picture.clients.get(None if cluster is None else cluster.key, ClientsPicture())
        count = len(picture.clusters)
        others = picture.clients[None].statements if count > 1 and picture.clients else 0
        room = None if self._whole else height - 2
        width_ = width - _SCROLLBAR if self._whole else width
        found = client_lines(clients, picture.now_ns, self._clock, width_, room, cluster_label(cluster, count), others)
        self.query_one("#clients", Panel).show(list(found))
        self.query_one("#keys", Panel).show(
            [Text(cut(_FOOT.format("c cluster  " if count > 1 else ""), width).ljust(width), style="reverse")]
        )


def client_lines(
    clients: ClientsPicture, now_ns: int, clock: Clock, width: int, height: int | None, of: str = "", others: int = 0
) -> Iterator[Text]:
    """Yield the statements and locks in `height` lines. Without a height, yield all of them with their full text.

    `of` is the label of the cluster. `others` counts the statements sent to servers of unknown clusters.
    """
    missing = f"{counted(clients.gaps, 'gap')} in client traffic: statements may be missing"
    notes = [Text(line, "yellow") for line in wrapped(missing, width, "")] if clients.gaps else []
    if others:
        notes += [Text(line) for line in wrapped(_OTHERS.format(counted(others, "statement")), width, "")]
    since = f" since {clock.time(clients.since_ns, 0)}" if clients.since_ns else ""
    if not clients.statements:
        yield from (*notes, *map(Text, wrapped(of + (f"No statements{since}" if since else _NOTHING), width, "", "")))
        return
    reasons = time_breakdown(clients.changes, clients.waits, clients.lock_wait_seconds)
    notes += [Text(line) for reason in reasons for line in wrapped(reason, width, "")]
    locks = list(_locks(clients.conflicts, now_ns, clock, width, None if height is None else _LOCKS))
    yield _heading(f"{of}{in_all(clients.statements, clients.seconds, clients.failures)}{since}", width)
    limit = None if height is None else max(height - len(notes) - len(locks) - 3, _MIN_GROUPS)
    yield from _statements(clients, width, limit)
    yield from (*notes, *locks)


def _heading(text: str, width: int) -> Text:
    return Text(cut(f"-- {text} ", width).ljust(width, "-"), "bold")


def _statements(clients: ClientsPicture, width: int, limit: int | None) -> Iterator[Text]:
    groups = clients.groups[:limit]
    head, *lines = group_table(clients.groups, limit, Style(), width)
    yield Text(head, "dim")
    for group, line in zip(groups, lines, strict=True):
        yield Text(line)
        if limit is None and not line.endswith(text_of(group)):
            yield from _dim(wrapped(text_of(group), width, "    ", "    "))
    if clients.kinds > len(groups):
        yield Text(f"  and {counted(clients.kinds - len(groups), 'other')} with less total time", "dim")


def _dim(lines: Iterable[str]) -> Iterator[Text]:
    return (Text(line, "dim") for line in lines)


def _locks(conflicts: tuple[Conflict, ...], now_ns: int, clock: Clock, width: int, limit: int | None) -> Iterator[Text]:
    """Yield the table of lock holders, latest first."""
    if not conflicts:
        return
    times = sum(conflict.times for conflict in conflicts)
    yield _heading(f"{counted(times, 'statement')} found the database locked", width)
    shown = conflicts[:limit]
    rows = [_lock(conflict, now_ns, clock) for conflict in shown]
    titles = ("last", "count", "database", "locked by", "for", "first statement")
    head, *lines = table(titles, rows, Style(), frozenset((1, 4)), width=width, flexible=5, has_pairs=False)
    yield Text(head, "dim")
    yield from map(Text, lines)
    if len(conflicts) > len(shown):
        yield Text(f"  and {counted(len(conflicts) - len(shown), 'earlier holder')}", "dim")


def _lock(conflict: Conflict, now_ns: int, clock: Clock) -> list[str]:
    start = [clock.time(conflict.last.time_ns, 0), f"{conflict.times:,}", conflict.database or "?"]
    holder = conflict.holder
    if holder is None:
        return [*start, "not seen", "?", "?"]
    who = f"{holder.stream.source}{'' if holder.is_certain else ' ?'}"
    if holder.until is None:
        return [*start, who, f"{duration(max(now_ns - holder.since.time_ns, 0) / 1e9)} so far", holder.sql or "?"]
    return [*start, who, duration(holder.seconds(holder.until)), holder.sql or "?"]
