"""The text of `sql`: one line per statement, and the totals of `--top`."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING

from raft_dissect.report.text.terminal import cut, shortened, table, wrapped
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.clients.groups import Group, Groups
    from raft_dissect.clients.statements import Statement, Waits
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Endpoint, Place, Stream
    from raft_dissect.values.clients import ClientGap
    from raft_dissect.wire.client_codec import Value

_WIDE = 120
"""Minimum line width at which the database, transaction and wait columns, and microseconds, are shown."""
_CLIENT, _NARROW_CLIENT = 21, 11
_DATABASE = 12
_START = "{:>7} {:<15}"
_LINE = f"{_START} {{:<{_CLIENT}}} {{:<{_DATABASE}}} {{:>5}} {{:>7}} {{:<17}} {{:<10}} "
"""Frame, time, client, database, transaction, duration, longest wait and result."""
_NARROW_START = "{:>7} {:<12}"
_NARROW_LINE = f"{{0:>7}} {{1:<12}} {{2:<{_NARROW_CLIENT}}} {{5:>7}} {{7:<10}} "
_SELECTED = re.compile(r"\b(SELECT(?: DISTINCT)?) (?!\.\.\. ).{4,}? FROM\b", re.IGNORECASE | re.DOTALL)
_TO_LAST_FROM = re.compile(r".* FROM\b", re.IGNORECASE | re.DOTALL)
_INSERTED = re.compile(r"\b(INTO \S+) ?\([^()]{4,}\)", re.IGNORECASE)
_SLOW_SECONDS = 0.02
"""The shortest average wait that is reported as a bottleneck."""
_LONGEST = {
    "execution": "SQLite's execution, or statements queued before it",
    "lock": "the write lock",
    "followers": "the followers' disks or the network",
    "leader": "the leader's own disk",
}
_MAX_SHOWN = 2000
"""Maximum number of words or values in a line, and maximum length of a value. `visible` uses the same limit."""
_UNKNOWN = "(prepared before the capture)"


class StatementLines:
    """Formats the lines of `sql`, truncated at `width` unless that is None. `values` shows private content."""

    def __init__(
        self,
        names: ServerNames,
        clock: Clock,
        style: Style,
        width: int | None,
        *,
        several: bool = False,
        values: bool = False,
    ) -> None:
        self._names = names
        self._clock = clock
        self._style = style
        self._width = width
        self._several = several
        self._values = values
        self._is_wide = width is None or width >= _WIDE
        self._line = _LINE if self._is_wide else _NARROW_LINE
        self._clients: dict[Stream, str] = {}
        self._database = lru_cache(maxsize=1024)(lambda name: cut(name, _DATABASE))
        self._fitted = lru_cache(maxsize=256)(_fitted_and_cut)  # clients repeat their statements

    def head(self) -> str:
        titles = self._line.format("frame", "time", "client", "database", "tx", "took", "longest wait", "result")
        return self._style.paint(cut(f"{titles}statement", self._width), "dim")

    def line(self, statement: Statement) -> str:
        seconds, transaction = statement.seconds, statement.transaction
        start = self._line.format(
            self._frame(statement.begun),
            self._clock.time(statement.begun.time_ns, 6 if self._is_wide else 3),
            self._client(statement.stream),
            self._database(statement.database or "?"),
            "-" if transaction is None else transaction.number,
            "-" if seconds is None else duration(seconds),
            _longest_wait(statement) if self._is_wide else "",
            _result(statement),
        )
        left = None if self._width is None else max(self._width - len(start), 0)
        text = self._text(statement, left)
        return (start + (self._style.paint(text, "red") if statement.failure is not None else text)).rstrip()

    def gap(self, gap: ClientGap) -> str:
        amount = "" if gap.size is None else f"{gap.size:,} "
        text = f"{amount}bytes missing on {gap.stream.source} > {gap.stream.destination}; statements may be missing"
        form = _START if self._is_wide else _NARROW_START
        start = form.format(self._frame(gap.place), self._clock.time(gap.place.time_ns, 6 if self._is_wide else 3))
        left = None if self._width is None else max(self._width - len(start) - 1, 0)
        return f"{start} {self._style.paint(cut(text, left), 'red')}"

    def _frame(self, place: Place) -> str:
        return f"{place.file + 1}:{place.frame}" if self._several else str(place.frame)

    def _client(self, stream: Stream) -> str:
        """Return the client's host or name with its port. The result is cached, since each client appears often."""
        client = self._clients.get(stream)
        if client is None:
            client = shortened(_client(self._names, stream.source), _CLIENT if self._is_wide else _NARROW_CLIENT)
            self._clients[stream] = client
        return client

    def _text(self, statement: Statement, width: int | None) -> str:
        if self._values:
            return cut(_with_values(statement), width)
        understood = statement.understood
        text = understood.normal if understood is not None else _UNKNOWN
        if statement.unblocked is not None:
            return cut(self._waited(statement, text, width), width)
        if statement.failure is None:
            return cut(text + _open_for(statement), width) if statement.ends_transaction else self._fitted(text, width)
        holder = self._holder(statement)
        line = f"{statement.failure.text}{holder and f' {holder} ({_writing(statement)})'}: {text}"
        if holder and width is not None and len(line) > width:
            line = f"{holder}: {text}"  # the result column already shows `locked`
        return cut(line, width)

    def _waited(self, statement: Statement, text: str, width: int | None) -> str:
        """Describe a statement that waited for the write lock, and name the client that held the lock.

        If there is room, also describe the holder's transaction.
        """
        error = "" if statement.failure is None else f"{statement.failure.text}; "
        start = f"{error}waited for a lock held {self._holder(statement)}"
        full = f"{start} ({_writing(statement)}): {text}"
        return full if width is None or len(full) <= width else f"{start}: {text}"

    def _holder(self, statement: Statement) -> str:
        """Describe which client held the write lock, and for how long."""
        holder, ended = statement.locked_by, statement.ended
        if holder is None or ended is None:
            return ""
        by = "by" if holder.is_certain else "possibly by"
        return f"{by} {self._client(holder.stream)} for {duration(holder.seconds(ended))}"


def _writing(statement: Statement) -> str:
    """Describe the statement with which the lock holder acquired the lock."""
    holder = statement.locked_by
    if holder is None:
        return ""
    what = f"tx {holder.transaction.number}" if holder.transaction is not None else "one statement"
    return f"{what}, {holder.sql}"


def fitted(sql: str, width: int | None) -> str:
    """Shorten a normalized statement by omitting column lists, so that tables and conditions stay visible."""
    if width is None or len(sql) <= width:
        return sql
    # Each SELECT after the last FROM would search to the end of the text without a match, which is quadratic.
    end = found.end() if (found := _TO_LAST_FROM.match(sql)) else 0
    return _INSERTED.sub(r"\1 (...)", _SELECTED.sub(r"\1 ... FROM", sql[:end]) + sql[end:])


def _open_for(statement: Statement) -> str:
    """Return a suffix with the duration of the transaction that a statement ended."""
    seconds = statement.transaction.seconds if statement.transaction is not None else None
    return "" if seconds is None else f" (open for {duration(seconds)})"


def _fitted_and_cut(sql: str, width: int | None) -> str:
    return cut(fitted(sql, width), width)


def _with_values(statement: Statement) -> str:
    parts = (statement.sql or _UNKNOWN).split(None, _MAX_SHOWN)[:_MAX_SHOWN]
    if statement.parameters:
        parts.append(f"<- {', '.join(map(_literal, statement.parameters[:_MAX_SHOWN]))}")
    parts += (f"-> {', '.join(map(_literal, row[:_MAX_SHOWN]))}" for row in statement.first_rows)
    text = " ".join(parts)
    return f"{statement.failure.message}: {text}" if statement.failure is not None else text


def _literal(value: Value) -> str:
    content = value.value
    if isinstance(content, bytes):
        return f"x'{content[:_MAX_SHOWN].hex()}'"
    return "NULL" if content is None else repr(content[:_MAX_SHOWN]) if isinstance(content, str) else str(content)


def _longest_wait(statement: Statement) -> str:
    """Name the longest phase of a write, with its duration."""
    if statement.lock_wait_seconds is not None:
        return f"{duration(statement.lock_wait_seconds)} lock"
    waits = statement.waits
    return f"{duration(max(waits))} {waits.longest}" if waits is not None else ""


def _result(statement: Statement) -> str:
    if statement.failure is not None:
        return "locked" if statement.failure.is_busy else "failed"
    if statement.outcome == "unanswered":
        return "no reply"
    if statement.outcome == "interrupted":
        return "stopped"
    if statement.rows is not None:
        return counted(statement.rows, "row")
    return "ok" if statement.changes is None else f"{statement.changes:,} changed"


def waited_for(groups: Groups, names: ServerNames, width: int | None) -> list[str]:
    """Return wrapped text that summarizes client latency, lock conflicts and the longest transaction."""
    sentences = [
        *time_breakdown(groups.writes, groups.waits, groups.lock_wait_seconds),
        *_worst_lock_holder(groups, names),
        *_longest_transaction(groups, names),
    ]
    return [line for sentence in sentences for line in wrapped(sentence, width, "")]


def _client(names: ServerNames, client: Endpoint) -> str:
    return f"{names.short(client.host)}:{client.port}"


def _worst_lock_holder(groups: Groups, names: ServerNames) -> Iterator[str]:
    """Yield a sentence about the lock holder that blocked the most statements."""
    held = [(conflict, holder) for conflict in groups.conflicts.known() if (holder := conflict.holder) is not None]
    if not held:
        return
    conflict, holder = max(held, key=lambda pair: pair[0].times)
    client_name = _client(names, holder.stream.source)
    until = holder.until
    wrote = (
        "still held the lock at the end" if until is None else f"held the lock for {duration(holder.seconds(until))}"
    )
    others = sum(conflict.times for conflict, _ in held) - conflict.times
    perhaps = "" if holder.is_certain else ", possibly"
    more = f"; other clients blocked {others:,} more" if others else ""
    found = f"{counted(conflict.times, 'statement')} found the database locked{perhaps} by {client_name}"
    yield f"{found}, which {wrote}: {holder.sql}{more}"


def _longest_transaction(groups: Groups, names: ServerNames) -> Iterator[str]:
    longest = groups.longest
    if longest is not None and longest.seconds is not None:
        client_name = _client(names, longest.stream.source)
        yield (
            f"The longest transaction was open for {duration(longest.seconds)}: tx {longest.number} from "
            f"{client_name}, "
            f"{counted(longest.statements, 'statement')}"
        )


def time_breakdown(changes: int, waits: Waits, lock_wait_seconds: float) -> Iterator[str]:
    """Yield the latency breakdown of the writes, whose number is `changes`.

    `lock_wait_seconds` is included in `waits.execution`.
    """
    if not changes:
        return
    seconds = {**waits._asdict(), "execution": max(waits.execution - lock_wait_seconds, 0.0), "lock": lock_wait_seconds}
    parts = (
        *((f"{duration(lock_wait_seconds)} waiting for the write lock",) if lock_wait_seconds else ()),
        f"{duration(seconds['execution'])} executing",
        f"{duration(waits.followers)} replicating to followers",
        f"{duration(waits.leader)} committing on the leader",
    )
    yield f"{counted(changes, 'write')} took {duration(sum(waits))}: {', '.join(parts)}"
    longest = max(seconds, key=seconds.__getitem__)
    if seconds[longest] > sum(waits) / 2 and seconds[longest] / changes >= _SLOW_SECONDS:
        yield f"On average, a write waits {duration(seconds[longest] / changes)} for {_LONGEST[longest]}"


def top_lines(groups: Sequence[Group], limit: int, style: Style, width: int | None) -> list[str]:
    """Return tables of the statement groups with the highest total time, and their errors. Limit 0 shows all.

    Transaction control and unknown statements come second: their totals sum up many different queries.
    """
    total, failures = sum(group.count for group in groups), sum(group.failures for group in groups)
    lines = [in_all(total, sum(group.seconds for group in groups), failures)]
    lines += _first_groups([group for group in groups if group.is_specific], limit, style, width)
    if others := [group for group in groups if not group.is_specific]:
        lines += ["Transaction control and unknown statements", *_first_groups(others, limit, style, width)]
    if any(group.slowest_seconds > group.seconds for group in groups):
        lines.append("  total: includes each write's share of its COMMIT; slowest: the statement alone")
    return lines + _error_table(groups, limit or None, style, width)


def _first_groups(groups: Sequence[Group], limit: int, style: Style, width: int | None) -> list[str]:
    lines = group_table(groups, limit or None, style, width) if groups else []
    if 0 < limit < len(groups):
        lines.append(f"  and {counted(len(groups) - limit, 'other')}; --limit 0 shows all")
    return lines


def _error_table(groups: Sequence[Group], limit: int | None, style: Style, width: int | None) -> list[str]:
    """List errors by frequency. They need a separate table, because statements that fail fast rank low by time."""
    errors = [(count, error, group) for group in groups for error, count in group.errors.items()]
    errors.sort(key=lambda row: row[0], reverse=True)
    rows = [[f"{count:,}", error, fitted(text_of(group), width)] for count, error, group in errors[:limit]]
    if not rows:
        return []
    head = ["failed", "error", "statement"]
    return ["Errors", *table(head, rows, style, frozenset([0]), width=width, flexible=2, has_pairs=False)]


def in_all(count: int, seconds: float, failures: int) -> str:
    """Return the line with the totals of all statements."""
    failed = f", {failures:,} failed" if failures else ""
    return f"{counted(count, 'statement')}, {duration(seconds)} in total{failed}"


def group_table(groups: Sequence[Group], limit: int | None, style: Style, width: int | None) -> list[str]:
    """Return the table of the first groups, omitting the columns `failed` and `bytes` if they are all zero."""
    head = ["count", "total", "slowest", "failed", "rows", "changed", "bytes", "statement"]
    rows = [
        [
            f"{group.count:,}",
            duration(group.seconds),
            duration(group.slowest_seconds),
            f"{group.failures:,}",
            f"{group.rows:,}",
            f"{group.changes:,}",
            size(group.bytes),
            text_of(group),
        ]
        for group in groups[:limit]
    ]
    left_out = {"failed"} if not any(group.failures for group in groups) else set()
    left_out |= {"bytes"} if not any(group.bytes for group in groups) else set()
    used = [number for number, title in enumerate(head) if title not in left_out]
    widths = [max(len(row[number]) for row in (head, *rows)) for number in used[:-1]]
    left = None if width is None else width - sum(widths) - len(used) - 2
    rows = [[*(row[number] for number in used[:-1]), fitted(row[-1], left)] for row in rows]
    right = frozenset(range(len(used) - 1))
    titles = [head[number] for number in used]
    return table(titles, rows, style, right, width=width, flexible=len(used) - 1, has_pairs=False)


def text_of(group: Group) -> str:
    """Return a group's normalized SQL, or a placeholder if it is unknown."""
    if group.is_overflow:
        return "(other statements: fast, or prepared before the capture)"
    return group.sql if group.sql is not None else _UNKNOWN
