"""The command `ladder`: the messages as a sequence diagram."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.commands.argument_types import count
from raft_dissect.commands.arguments import add_command, add_selection, selection_of
from raft_dissect.commands.members import load_members
from raft_dissect.commands.message_filter import MessageFilter
from raft_dissect.commands.run import Run

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Iterator

    from raft_dissect.commands.arguments import Commands
    from raft_dissect.values import Diagnostic, Message

    Event = Message | Diagnostic

_BEFORE = 12
"""Maximum number of messages shown before the most notable event."""
_STEPS = 100
"""Default of `--limit`."""


def add(commands: Commands) -> None:
    command = add_command(commands, "ladder", "the messages as a sequence diagram", run)
    command.add_argument("--mermaid", action="store_true", help="print a Mermaid sequence diagram")
    command.add_argument(
        "--limit",
        type=count,
        default=_STEPS,
        metavar="N",
        help=f"show at most N messages, or all with 0 (default: {_STEPS})",
    )
    command.add_argument("--all", action="store_true", help="do not collapse repeated heartbeats")
    add_selection(command)


def run(options: argparse.Namespace) -> int:
    from raft_dissect.report.records import MessageRecords
    from raft_dissect.report.text.ladder import Ladder, ladder_mermaid, ladder_text

    load_members(options)
    selection = selection_of(options)
    run = Run(options)
    records = MessageRecords(run.files, run.clock)
    matching = MessageFilter(selection, run, records)
    ladder = Ladder(records.identities, run.names, options.limit, options.all)
    events = matching.events()
    if options.limit and run.reads_files and not any(selection):
        try:
            highlight_ns = _highlight(options)
        except Exception:
            run.dissection.close()
            raise
        if highlight_ns is not None:
            events = _from_shortly_before(events, highlight_ns, min(_BEFORE, options.limit // 4))
            run.remark("showing the most eventful interval; use --from 0 to start at the beginning")
    for event in events:
        ladder.add(event)
    several = len(run.files) > 1
    if ladder.steps or ladder.folded:
        if options.mermaid:
            lines = ladder_mermaid(ladder, run.clock, several)
        else:
            lines = ladder_text(ladder, run.clock, run.style, run.width, several)
        for line in lines:
            print(line)
    matching.explain_empty_output()
    return run.finish()


def _highlight(options: argparse.Namespace) -> int | None:
    """Return the time of the most notable event in nanoseconds since the epoch, or None if all messages fit."""
    from raft_dissect.report.highlights import highlight_times
    from raft_dissect.results.builder import ReportBuilder  # imported lazily: start-up time

    run = Run(options)
    builder = ReportBuilder()
    for batch in run.batches():
        builder.feed(batch)
    report = builder.report(run.dissection)
    if report.capture.messages <= options.limit:
        return None
    return next((time for number in range(len(report.clusters)) for time in highlight_times(report, number)), None)


def _from_shortly_before(events: Iterable[Event], time_ns: int, count: int) -> Iterator[Event]:
    """Yield the events from `time_ns` onwards, preceded by the last `count` events before that time."""
    events = iter(events)
    before: deque[Event] = deque(maxlen=count)
    for event in events:
        if event.place.time_ns >= time_ns:
            yield from (*before, event)
            break
        before.append(event)
    yield from events
