"""The command `events`: what happened in a capture, one line for each thing, as `live` tells it while it happens."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.commands.arguments import add_command, add_period, add_server, period_of
from raft_dissect.commands.members import load_members
from raft_dissect.commands.run import Run
from raft_dissect.commands.table_outputs import add_table_formats, export_table, prepare_parquet
from raft_dissect.util.units import counted
from raft_dissect.values.period import Period

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.cluster import Analysis, Clusters
    from raft_dissect.commands.arguments import Commands
    from raft_dissect.events import ClusterEvent
    from raft_dissect.events.folding import Folding
    from raft_dissect.values.selection import Moment

    LineMaker = Callable[[Sequence[ClusterEvent], int, bool], Iterable[str]]
    """Takes the events of a beat, its time, and whether it is the last."""

_CERTAIN_NS = 10_000_000_000
"""Nanoseconds after which it is certain what an event was."""


def add(commands: Commands) -> None:
    command = add_command(commands, "events", "one line for each cluster event", run)
    add_table_formats(command, "events")
    looking = command.add_argument_group("filters")
    add_period(looking)
    add_server(looking, "only events about this server")


def run(options: argparse.Namespace) -> int:
    from raft_dissect.cluster import Analysis, Clusters  # start-up counts: each command imports what it needs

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
    asked = _Asked(options, begin, end, run, clusters)
    if options.csv or options.parquet is not None:
        from raft_dissect.report.tabular.events import event_table

        events = (event for found, _, _ in _looks(run, clusters, None) for event in asked.of(found))
        export_table(options, run, "events", event_table(events, run.files, run.clock, run.names))
    else:
        lines, folding = _line_maker(options, run)
        somebody_waits = not run.reads_files
        for found, now_ns, is_last in _looks(run, clusters, folding):
            _print(lines(asked.of(found), now_ns, is_last), flush=somebody_waits or is_last)
    if not clusters.present() and not asked.all:
        run.say_nothing_found(0)
    elif missed := asked.missed():
        run.remark(missed)
    return run.finish()


def _looks(
    run: Run, clusters: Clusters[Analysis], folding: Folding | None
) -> Iterator[tuple[Sequence[ClusterEvent], int, bool]]:
    """Read the capture; yield the events of each beat, its time, and whether it is the last."""
    from raft_dissect.events import Watch  # as above
    from raft_dissect.events.following import Following
    from raft_dissect.events.watch import BEAT_NS

    watch = Watch(clusters, run.dissection)
    following = Following(clusters, watch, run.dissection, folding)
    for batch, beat_ns in run.beats(BEAT_NS, together=True):
        for now_ns, events in following.take(batch, beat_ns):
            if events:
                run.names.learn_from(clusters.present())
            yield events, now_ns, False
    run.names.learn_from(clusters.present())
    yield watch.look(run.end_ns, is_last=True), run.end_ns, True


class _Asked:
    """Chooses the events that the options ask for."""

    def __init__(
        self,
        options: argparse.Namespace,
        begin: Moment | None,
        end: Moment | None,
        run: Run,
        clusters: Clusters[Analysis],
    ) -> None:
        from raft_dissect.commands.meant import Meant  # start-up counts: it needs the analysis

        self._begin, self._end, self._run, self._clusters = begin, end, run, clusters
        self._meant = Meant(options)
        self.all = 0
        """How many events there were."""
        self.chosen = 0

    def of(self, events: Sequence[ClusterEvent]) -> Sequence[ClusterEvent]:
        """Those of some events."""
        self.all += len(events)
        if self._begin is not None and events:
            begin_ns = self._begin.nanoseconds(self._run.begin_ns)
            events = [event for event in events if event.place.time_ns >= begin_ns]
        if self._end is not None and events:
            end_ns = self._end.nanoseconds(self._run.begin_ns)
            events = [event for event in events if event.place.time_ns < end_ns]
        if self._meant and events:
            from raft_dissect.cluster.subjects import is_about  # as above

            for analysis in self._clusters.present():
                for name, address in analysis.servers.identities.addresses.items():
                    self._meant.learn(name, [address])
            events = [event for event in events if is_about(event.fact, self._meant)]
        self.chosen += len(events)
        return events

    def missed(self) -> str | None:
        """What there is, if there was nothing of what was asked for."""
        if self.chosen or not self.all:
            return self._meant.unknown()
        first, last = (self._run.clock.iso(time_ns) for time_ns in (self._run.begin_ns, self._run.end_ns))
        return f"none of {counted(self.all, 'event')} matches the filters; the capture covers {first} to {last}"


def _line_maker(options: argparse.Namespace, run: Run) -> tuple[LineMaker, Folding | None]:
    """What makes the lines of a beat, as the options ask for it, and what folds them: only lines for people."""
    if options.json:
        import json  # start-up counts: it is for programs

        from raft_dissect.report.events.records import EventRecords

        records = EventRecords(run.files, run.clock)
        return lambda events, *_: (json.dumps(records.record(event)) for event in events), None
    from raft_dissect.report.events.text import EventText

    text = EventText(run.clock, run.style, run.width, len(run.files) > 1, run.names)
    return lambda events, now_ns, is_over: (*text.folded(events), *text.passed(now_ns, is_over=is_over)), text.folding


def _print(lines: Iterable[str], *, flush: bool) -> None:
    for line in lines:
        print(line, flush=flush)
