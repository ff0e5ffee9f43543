"""Statements as lines of text, and what they add up to as a table."""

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

_ROOMY = 120
"""Columns from which on there is room for database, transaction and microseconds."""
_CLIENT, _NARROW_CLIENT = 21, 11
_DATABASE = 12
_START = "{:>7} {:<15}"
_LINE = f"{_START} {{:<{_CLIENT}}} {{:<{_DATABASE}}} {{:>5}} {{:>7}} {{:<17}} {{:<10}} "
"""Frame, time, client, database, transaction, how long, what that mostly went to, and result."""
_NARROW_START = "{:>7} {:<12}"
_NARROW_LINE = f"{{0:>7}} {{1:<12}} {{2:<{_NARROW_CLIENT}}} {{5:>7}} {{7:<10}} "
_SELECTED = re.compile(r"\b(SELECT(?: DISTINCT)?) (?!\.\.\. ).{4,}? FROM\b", re.IGNORECASE | re.DOTALL)
_TO_LAST_FROM = re.compile(r".* FROM\b", re.IGNORECASE | re.DOTALL)
_INSERTED = re.compile(r"\b(INTO \S+) ?\([^()]{4,}\)", re.IGNORECASE)
_SLOW_SECONDS = 0.02
"""What takes less is not slow, whatever part of the time it is."""
_LONGEST = {
    "execution": "SQLite's execution, or statements queued before it",
    "lock": "the write lock",
    "followers": "the followers' disks or the network",
    "leader": "the leader's own disk",
}
_MAX_SHOWN = 2000
"""Words, values, or characters of a value that a line is built from; `visible` shows no more characters than that."""
_UNKNOWN = "(prepared before the capture)"


class StatementLines:
    """Makes the lines of `sql`; `width` is where they end, None for no end. With `values` they show content."""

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
        self._roomy = width is None or width >= _ROOMY
        self._line = _LINE if self._roomy else _NARROW_LINE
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
            self._clock.time(statement.begun.time_ns, 6 if self._roomy else 3),
            self._client(statement.stream),
            self._database(statement.database or "?"),
            "-" if transaction is None else transaction.number,
            "-" if seconds is None else duration(seconds),
            _mostly(statement) if self._roomy else "",
            _result(statement),
        )
        left = None if self._width is None else max(self._width - len(start), 0)
        text = self._text(statement, left)
        return (start + (self._style.paint(text, "red") if statement.failure is not None else text)).rstrip()

    def gap(self, gap: ClientGap) -> str:
        amount = "" if gap.size is None else f"{gap.size:,} "
        text = f"{amount}bytes missing on {gap.stream.source} > {gap.stream.destination}; statements may be missing"
        form = _START if self._roomy else _NARROW_START
        start = form.format(self._frame(gap.place), self._clock.time(gap.place.time_ns, 6 if self._roomy else 3))
        left = None if self._width is None else max(self._width - len(start) - 1, 0)
        return f"{start} {self._style.paint(cut(text, left), 'red')}"

    def _frame(self, place: Place) -> str:
        return f"{place.file + 1}:{place.frame}" if self._several else str(place.frame)

    def _client(self, stream: Stream) -> str:
        """Its host or name, and its port; there are few clients with many statements each."""
        client = self._clients.get(stream)
        if client is None:
            client = shortened(_client(self._names, stream.source), _CLIENT if self._roomy else _NARROW_CLIENT)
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
        said = f"{statement.failure.text}{holder and f' {holder} ({_writing(statement)})'}: {text}"
        if holder and width is not None and len(said) > width:
            said = f"{holder}: {text}"  # the result before it says `locked`
        return cut(said, width)

    def _waited(self, statement: Statement, text: str, width: int | None) -> str:
        """The text of a statement that waited for the lock, with its holder and, if there is room, the transaction."""
        error = "" if statement.failure is None else f"{statement.failure.text}; "
        start = f"{error}waited for a lock held {self._holder(statement)}"
        full = f"{start} ({_writing(statement)}): {text}"
        return full if width is None or len(full) <= width else f"{start}: {text}"

    def _holder(self, statement: Statement) -> str:
        """Who kept a statement from writing, and for how long."""
        holder, ended = statement.locked_by, statement.ended
        if holder is None or ended is None:
            return ""
        by = "by" if holder.is_certain else "possibly by"
        return f"{by} {self._client(holder.stream)} for {duration(holder.seconds(ended))}"


def _writing(statement: Statement) -> str:
    """With what the holder of the lock began to write."""
    holder = statement.locked_by
    if holder is None:
        return ""
    what = f"tx {holder.transaction.number}" if holder.transaction is not None else "one statement"
    return f"{what}, {holder.sql}"


def fitted(sql: str, width: int | None) -> str:
    """A statement in its normal form; a long one without names of columns, so that tables and conditions are seen."""
    if width is None or len(sql) <= width:
        return sql
    # Each SELECT after the last FROM would search to the end of the text in vain, which is quadratic.
    end = found.end() if (found := _TO_LAST_FROM.match(sql)) else 0
    return _INSERTED.sub(r"\1 (...)", _SELECTED.sub(r"\1 ... FROM", sql[:end]) + sql[end:])


def _open_for(statement: Statement) -> str:
    """How long the transaction was open that a statement has ended."""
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


def _mostly(statement: Statement) -> str:
    """What most of the time of a change went to."""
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
    """What clients have waited for, as far as the capture shows it: sentences, a line or more for each."""
    sentences = [
        *where_time_went(groups.writes, groups.waits, groups.lock_wait_seconds),
        *_who_locked(groups, names),
        *_longest_transaction(groups, names),
    ]
    return [line for sentence in sentences for line in wrapped(sentence, width, "")]


def _client(names: ServerNames, client: Endpoint) -> str:
    return f"{names.short(client.host)}:{client.port}"


def _who_locked(groups: Groups, names: ServerNames) -> Iterator[str]:
    """Who kept most statements from writing."""
    held = [(conflict, holder) for conflict in groups.conflicts.known() if (holder := conflict.holder) is not None]
    if not held:
        return
    conflict, holder = max(held, key=lambda one: one[0].times)
    who = _client(names, holder.stream.source)
    until = holder.until
    wrote = (
        "still held the lock at the end" if until is None else f"held the lock for {duration(holder.seconds(until))}"
    )
    others = sum(conflict.times for conflict, _ in held) - conflict.times
    perhaps = "" if holder.is_certain else ", possibly"
    more = f"; other clients blocked {others:,} more" if others else ""
    found = f"{counted(conflict.times, 'statement')} found the database locked{perhaps} by {who}"
    yield f"{found}, which {wrote}: {holder.sql}{more}"


def _longest_transaction(groups: Groups, names: ServerNames) -> Iterator[str]:
    longest = groups.longest
    if longest is not None and longest.seconds is not None:
        who = _client(names, longest.stream.source)
        yield (
            f"The longest transaction was open for {duration(longest.seconds)}: tx {longest.number} from {who}, "
            f"{counted(longest.statements, 'statement')}"
        )


def where_time_went(changes: int, waits: Waits, lock_wait_seconds: float) -> Iterator[str]:
    """What so many changes have waited for together; `lock_wait_seconds` is part of `waits.execution`."""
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
    """The table of the groups that took most time, and how many others there are; a limit of 0 shows all."""
    total, failures = sum(group.count for group in groups), sum(group.failures for group in groups)
    lines = [in_all(total, sum(group.seconds for group in groups), failures)]
    lines += group_table(groups, limit or None, style, width)
    if any(group.slowest_seconds > group.seconds for group in groups):
        lines.append("  total: includes each write's share of its COMMIT; slowest: the statement alone")
    if 0 < limit < len(groups):
        lines.append(f"  and {counted(len(groups) - limit, 'other')}; --limit 0 shows all")
    return lines + _error_table(groups, limit or None, style, width)


def _error_table(groups: Sequence[Group], limit: int | None, style: Style, width: int | None) -> list[str]:
    """Why statements failed, the most frequent first. A statement that fails at once is far down by its time."""
    errors = [(count, error, group) for group in groups for error, count in group.errors.items()]
    errors.sort(key=lambda row: row[0], reverse=True)
    rows = [[f"{count:,}", error, fitted(text_of(group), width)] for count, error, group in errors[:limit]]
    if not rows:
        return []
    head = ["failed", "error", "statement"]
    return ["Errors", *table(head, rows, style, frozenset([0]), width=width, flexible=2, has_pairs=False)]


def in_all(count: int, seconds: float, failures: int) -> str:
    """What all statements add up to."""
    failed = f", {failures:,} failed" if failures else ""
    return f"{counted(count, 'statement')}, {duration(seconds)} in total{failed}"


def group_table(groups: Sequence[Group], limit: int | None, style: Style, width: int | None) -> list[str]:
    """A head and a line for each of the first groups, without columns that say nothing of any group."""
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
    """What the statements of a group have in common, or why that is not said."""
    if group.is_rest:
        return "(other statements: fast, or prepared before the capture)"
    return group.sql if group.sql is not None else _UNKNOWN
