"""The statements of a run that were asked for, in their order, and where some may be missing."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients import Statement, StatementTracker
from raft_dissect.commands.choice import listed, times
from raft_dissect.report.records import MessageRecords
from raft_dissect.report.words import other_connections
from raft_dissect.util.units import counted
from raft_dissect.values import Diagnostic

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.commands.run import Run
    from raft_dissect.values import Stream
    from raft_dissect.values.clients import ClientGap
    from raft_dissect.values.selection import Selection


class Statements:
    def __init__(self, run: Run, selection: Selection, keep_rows: int) -> None:
        """`keep_rows` is how many rows of each query keep their values."""
        self._run = run
        self._selection = selection
        self._is_selective = any(selection)
        self._records = MessageRecords(run.files, run.clock)
        self._clients = StatementTracker(keep_rows, at_once=not run.reads_files)
        self._heard = 0
        self._chosen = 0
        self._passed: dict[Stream, None] = {}
        """Connections of statements that nobody had asked for, until there is one that somebody has."""

    def __iter__(self) -> Iterator[Statement | ClientGap]:
        """Go through the capture once."""
        run, clients = self._run, self._clients
        for batch in run.batches():
            for _, event in batch.others:
                self._records.learn(event)  # which servers there are, so that they can be asked for
                if isinstance(event, Diagnostic) and event.kind == "limit":
                    self._report_limit(event)
            run.names.learn_identities(self._records.identities)
            yield from filter(self._wants, clients.feed(batch, run.dissection.take_clients(), run.end_ns))
        yield from filter(self._wants, clients.close(run.dissection.take_clients()))

    def _report_limit(self, limit: Diagnostic) -> None:
        ends = "" if limit.stream is None else f" ({limit.stream.source} > {limit.stream.destination})"
        self._run.remark(f"{self._run.files[limit.place.file]}: frame {limit.place.frame}{ends}: {limit.detail}")

    def _wants(self, item: Statement | ClientGap) -> bool:
        place = item.begun if isinstance(item, Statement) else item.place
        wanted = not self._is_selective or self._selection.covers(
            place.time_ns, item.stream, self._records.identities, self._run.begin_ns
        )
        if isinstance(item, Statement):
            self._heard += 1
            self._chosen += wanted
            if not self._chosen:
                self._passed[item.stream] = None
        return wanted

    def say_nothing_found(self) -> None:
        """Say why there is nothing to show, if there is not."""
        if self._chosen:
            return
        if self._heard:
            line = f"none of {counted(self._heard, 'statement')} matches the filters"
            self._run.remark(f"{line}; the capture has {self._there()}")
            return
        statistics = self._run.dissection.statistics
        ports = [port for port, _ in statistics.tls_ports.most_common()]
        others = other_connections(statistics.streams, ports)
        self._run.remark(f"no client SQL found in {counted(statistics.packets, 'packet')}{others}")

    def _there(self) -> str:
        """What there is where something else was asked for."""
        there = []
        if self._selection.servers or self._selection.peers:
            servers = [(self._records.identities.receiver(one), one.destination) for one in self._passed]
            there.append(f"clients {listed({str(one.source) for one in self._passed})}")
            there.append(f"servers {listed({one.address or str(end) for one, end in servers})}")
        if self._selection.begin or self._selection.end:
            there.append(times(self._run))
        return "; ".join(there)
