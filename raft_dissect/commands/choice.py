"""The messages and diagnostics of a run that were asked for, and printing them a few at a time."""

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

_MOST_NAMED = 20
_MAX_BLOCK = 1 << 20
"""Characters that wait to be printed."""


class Choice:
    def __init__(self, selection: Selection, run: Run, records: MessageRecords) -> None:
        self._selection = selection
        self._run = run
        self._records = records
        self._messages = 0
        self._passed = _Passed()
        self.chosen = 0

    def events(self) -> Iterator[Message | Diagnostic]:
        """Go through the capture once."""
        selection, run, identities = self._selection, self._run, self._records.identities
        selective = any(selection)
        for event in self._records.ahead(run.events(), at_once=not run.reads_files):
            if isinstance(event, Message):
                self._messages += 1
            elif not isinstance(event, Diagnostic):
                continue
            if selective and not selection.wants(event, identities, run.begin_ns):
                if not self.chosen:
                    self._passed.take(event)
                continue
            self.chosen += 1
            yield event

    def say_nothing_found(self) -> None:
        """Say why there is nothing to show, if there is not."""
        if self.chosen and self._messages:
            return
        run = self._run
        there = self._passed.described(self._selection, self._records.identities, run) if self._messages else ""
        run.say_nothing_found(self._messages, there)


class _Passed:
    """What there was that nobody had asked for."""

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
        """What there is where something else was asked for."""
        there = []
        if selection.servers or selection.peers:
            ends = [(identities.sender(one), one.source) for one in self._streams]
            ends += [(identities.receiver(one), one.destination) for one in self._streams]
            names = {one.address or end.host if one.id is None else str(one.id) for one, end in ends}
            there.append(f"servers {listed(names)}")
        if selection.terms and self._terms:
            there.append(f"terms {min(self._terms)} to {max(self._terms)}")
        if selection.kinds:
            there.append(", ".join(self._kinds))
        if selection.begin or selection.end:
            there.append(times(run))
        return "; ".join(there)


def listed(names: Collection[str]) -> str:
    """Names in their order, the first ones of many."""
    shown = sorted(names, key=lambda name: (len(name), name))[:_MOST_NAMED]
    more = f" and {len(names) - len(shown)} more" if len(names) > len(shown) else ""
    return ", ".join(shown) + more


def times(run: Run) -> str:
    """When the packets of a run came."""
    return f"packets from {run.clock.iso(run.begin_ns)} to {run.clock.iso(run.end_ns)}"


class Printer:
    """Prints lines, so many at a time; the last ones when the `with` statement is left, in whatever way."""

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
                sys.stdout.flush()  # somebody waits for it
