"""The command `events`: prints one line for each cluster event, in the same format as `live`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.capture.period import Period
from raft_dissect.commands.arguments import add_command, add_period, add_server, period_of
from raft_dissect.commands.members import load_members
from raft_dissect.commands.run import Run
from raft_dissect.commands.table_outputs import add_table_formats, export_table, prepare_parquet
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.cluster import Analysis, Clusters
    from raft_dissect.commands.arguments import Commands
    from raft_dissect.events import ClusterEvent
    from raft_dissect.events.folding import Folding
    from raft_dissect.values.selection import Moment

    LineMaker = Callable[[Sequence[ClusterEvent], int, bool], Iterable[str]]
    """A callback that takes a tick's events, the tick's time, and whether it is the last tick."""

_CERTAIN_NS = 10_000_000_000
"""How far to read past `--to`, because an event can be confirmed this much later."""


def add(commands: Commands) -> None:
    command = add_command(commands, "events", "one line for each cluster event", run)
    command.description = (
        "Print one line for each cluster event. An event is printed once it is certain, with the time at which it "
        "began, so lines can be out of order. A duration ends at the moment of detection."
    )
    add_table_formats(command, "events")
    filters = command.add_argument_group("filters")
    add_period(filters)
    add_server(filters, "only events about this server")


def run(options: argparse.Namespace) -> int:
    from raft_dissect.cluster import Analysis, Clusters  # imported lazily: start-up time

    begin, end = period_of(options)
    members = load_members(options)
    prepare_parquet(options, ["events"])
    run = Run(
        options,
        prints_lines=options.parquet is None,
        analyzes=True,
        watch_sealed=True,
        period=Period(None, end, _CERTAIN_NS),
        members=members,
    )
    clusters = Clusters(Analysis)
    matching = _EventFilter(options, begin, end, run, clusters)
    if options.csv or options.parquet is not None:
        from raft_dissect.report.tabular.events import event_table

        events = (event for found, _, _ in _polls(run, clusters, None) for event in matching.of(found))
        export_table(options, run, "events", event_table(events, run.files, run.clock, run.names))
    else:
        lines, folding = _line_maker(options, run)
        is_streaming = not run.reads_files
        for found, now_ns, is_last in _polls(run, clusters, folding):
            _print(lines(matching.of(found), now_ns, is_last), flush=is_streaming or is_last)
    if not clusters.present() and not matching.all:
        run.explain_empty_output(0)
    elif missed := matching.missed():
        run.remark(missed)
    return run.finish()


def _polls(
    run: Run, clusters: Clusters[Analysis], folding: Folding | None
) -> Iterator[tuple[Sequence[ClusterEvent], int, bool]]:
    """Read the capture. For each tick with output, yield its events, its time, and whether it is the last tick."""
    from raft_dissect.events import Watch  # imported lazily: start-up time
    from raft_dissect.events.driver import WatchDriver
    from raft_dissect.events.watch import TICK_NS

    watch = Watch(clusters, run.dissection, has_view=False)
    following = WatchDriver(clusters, watch, run.dissection, folding)
    for batch, tick_ns in run.beats(TICK_NS, together=True):
        for now_ns, events in following.take(batch, tick_ns):
            if events:
                run.names.learn_from(clusters.present())
            if events or (folding is not None and now_ns >= folding.due_ns()):
                yield events, now_ns, False
    run.names.learn_from(clusters.present())
    yield watch.poll(run.dissection.end_ns, is_last=True), run.dissection.end_ns, True


class _EventFilter:
    """Applies `--from`, `--to` and `--server` to events."""

    def __init__(
        self,
        options: argparse.Namespace,
        begin: Moment | None,
        end: Moment | None,
        run: Run,
        clusters: Clusters[Analysis],
    ) -> None:
        from raft_dissect.commands.server_filter import ServerFilter  # imported lazily: start-up time

        self._begin, self._end, self._run, self._clusters = begin, end, run, clusters
        self._servers = ServerFilter(options)
        self.all = 0
        """Number of events before filtering."""
        self.chosen = 0

    def of(self, events: Sequence[ClusterEvent]) -> Sequence[ClusterEvent]:
        """Return the events that match."""
        self.all += len(events)
        if self._servers and events:
            for analysis in self._clusters.present():
                for server in analysis.servers.all():
                    self._servers.learn(server.name, server.addresses)
        if self._begin is not None and events:
            begin_ns = self._begin.nanoseconds(self._run.begin_ns)
            events = [event for event in events if event.place.time_ns >= begin_ns]
        if self._end is not None and events:
            end_ns = self._end.nanoseconds(self._run.begin_ns)
            events = [event for event in events if event.place.time_ns < end_ns]
        if self._servers and events:
            from raft_dissect.cluster.subjects import is_about  # imported lazily: start-up time

            events = [event for event in events if is_about(event.fact, self._servers)]
        self.chosen += len(events)
        return events

    def missed(self) -> str | None:
        """Return an explanation if the filters matched nothing."""
        unknown = self._servers.unknown(self._run.names)
        if unknown or self.chosen or not self.all:
            return unknown
        first, last = (self._run.clock.iso(time_ns) for time_ns in (self._run.begin_ns, self._run.end_ns))
        return f"none of {counted(self.all, 'event')} matches the filters; the capture covers {first} to {last}"


def _line_maker(options: argparse.Namespace, run: Run) -> tuple[LineMaker, Folding | None]:
    """Return a function that formats a tick's events, and the object that collapses repeats (None for JSON)."""
    if options.json:
        import json  # imported lazily: start-up time

        from raft_dissect.report.events.records import EventRecords

        records = EventRecords(run.files, run.clock)
        return lambda events, *_: (json.dumps(records.record(event)) for event in events), None
    from raft_dissect.report.events.text import EventText

    text = EventText(run.clock, run.style, run.width, len(run.files) > 1, run.names)
    return lambda events, now_ns, is_over: (*text.folded(events), *text.passed(now_ns, is_over=is_over)), text.folding


def _print(lines: Iterable[str], *, flush: bool) -> None:
    for line in lines:
        print(line, flush=flush)
