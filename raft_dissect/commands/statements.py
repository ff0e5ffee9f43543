"""Reads and filters the SQL statements of a run, along with the capture gaps that may hide statements."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients import Statement, StatementTracker
from raft_dissect.commands.message_filter import listed, times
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
        """`keep_rows` is the number of result rows per query whose values are retained."""
        self._run = run
        self._selection = selection
        self._is_selective = any(selection)
        self._records = MessageRecords(run.files, run.clock)
        self._clients = StatementTracker(keep_rows, at_once=not run.reads_files)
        self._total = 0
        self._matched = 0
        self._rejected: dict[Stream, None] = {}
        """The connections of the statements that the filters rejected, collected until the first match."""

    def __iter__(self) -> Iterator[Statement | ClientGap]:
        """Read the capture, and yield the statements and gaps that match."""
        run, clients = self._run, self._clients
        for batch in run.batches():
            for _, event in batch.others:
                self._records.learn(event)  # server ids are needed for --server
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
            self._total += 1
            self._matched += wanted
            if not self._matched:
                self._rejected[item.stream] = None
        return wanted

    def explain_empty_output(self) -> None:
        """If no statement was printed, explain why on standard error."""
        if self._matched:
            return
        if self._total:
            line = f"none of {counted(self._total, 'statement')} matches the filters"
            self._run.remark(f"{line}; the capture has {self._available()}")
            return
        statistics = self._run.dissection.statistics
        ports = [port for port, _ in statistics.tls_ports.most_common()]
        others = other_connections(statistics.streams, ports)
        self._run.remark(f"no client SQL found in {counted(statistics.packets, 'packet')}{others}")

    def _available(self) -> str:
        """List the values that occur in the capture, for each filter that is in use."""
        available = []
        if self._selection.servers or self._selection.peers:
            servers = [(self._records.identities.receiver(stream), stream.destination) for stream in self._rejected]
            available.append(f"clients {listed({str(stream.source) for stream in self._rejected})}")
            available.append(f"servers {listed({server.address or str(end) for server, end in servers})}")
        if self._selection.begin or self._selection.end:
            available.append(times(self._run))
        return "; ".join(available)
