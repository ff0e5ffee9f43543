"""Filters the messages and diagnostics of a run, and prints lines in blocks."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from raft_dissect.values import Diagnostic, Message

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.cluster import Identities
    from raft_dissect.commands.run import Run
    from raft_dissect.report.records import MessageRecords
    from raft_dissect.values import Stream
    from raft_dissect.values.selection import Selection

_MAX_NAMED = 20
_MAX_BLOCK = 1 << 20
"""Maximum number of buffered characters."""


class MessageFilter:
    def __init__(self, selection: Selection, run: Run, records: MessageRecords) -> None:
        self._selection = selection
        self._run = run
        self._records = records
        self._messages = 0
        self._rejected = _Rejected()
        self.chosen = 0

    def events(self) -> Iterator[Message | Diagnostic]:
        """Read the capture, and yield the messages and diagnostics that match."""
        selection, run, identities = self._selection, self._run, self._records.identities
        selective = any(selection)
        for event in self._records.ahead(run.events(), at_once=not run.reads_files):
            if isinstance(event, Message):
                self._messages += 1
            elif not isinstance(event, Diagnostic):
                continue
            if selective and not selection.wants(event, identities, run.begin_ns):
                if not self.chosen:
                    self._rejected.take(event)
                continue
            self.chosen += 1
            yield event

    def explain_empty_output(self) -> None:
        """If no message matched, explain why on standard error."""
        if self.chosen and self._messages:
            return
        run = self._run
        available = self._rejected.described(self._selection, self._records.identities, run) if self._messages else ""
        run.explain_empty_output(self._messages, available)


class _Rejected:
    """Summarizes the events that the filters rejected, to suggest values that would match."""

    def __init__(self) -> None:
        self._streams: dict[Stream, None] = {}
        self._kinds: dict[str, None] = {}
        self._terms: set[int] = set()

    def take(self, event: Message | Diagnostic) -> None:
        if event.stream is not None:
            self._streams[event.stream] = None
        self._kinds[event.name if isinstance(event, Message) else event.kind] = None
        term = event.fields.get("term") if isinstance(event, Message) else None
        if term is not None:
            self._terms.add(term)

    def described(self, selection: Selection, identities: Identities, run: Run) -> str:
        """List the values that occur in the capture, for each filter that is in use."""
        available = []
        if selection.servers or selection.peers:
            ends = [(identities.sender(stream), stream.source) for stream in self._streams]
            ends += [(identities.receiver(stream), stream.destination) for stream in self._streams]
            run.names.learn_identities(identities)
            names = {run.names.short(end.host if server.id is None else server.id, end.host) for server, end in ends}
            available.append(f"servers {listed(names)}")
        if selection.terms and self._terms:
            available.append(f"terms {min(self._terms)} to {max(self._terms)}")
        if selection.kinds:
            available.append(", ".join(self._kinds))
        if selection.begin or selection.end:
            available.append(times(run))
        return "; ".join(available)


def listed(names: Collection[str]) -> str:
    """Join names in natural order, and truncate a long list."""
    shown = sorted(names, key=lambda name: (len(name), name))[:_MAX_NAMED]
    more = f" and {len(names) - len(shown)} more" if len(names) > len(shown) else ""
    return ", ".join(shown) + more


def times(run: Run) -> str:
    """Describe the time range of the capture."""
    return f"packets from {run.clock.iso(run.begin_ns)} to {run.clock.iso(run.end_ns)}"


class Printer:
    """A context manager that prints `block` lines at a time, and the rest on exit, even after an exception."""

    def __init__(self, block: int) -> None:
        self._block = block
        self._lines: list[str] = []
        self._size = 0

    def __enter__(self) -> Printer:
        return self

    def __exit__(self, *_: object) -> None:
        self._write()

    def print(self, line: str) -> None:
        self._lines.append(line)
        self._size += len(line)
        if len(self._lines) >= self._block or self._size >= _MAX_BLOCK:
            self._write()

    def _write(self) -> None:
        lines, self._lines, self._size = self._lines, [], 0
        if lines:
            lines.append("")
            sys.stdout.write("\n".join(lines))
            if self._block == 1:
                sys.stdout.flush()  # the reader waits for each line
