"""The table of events: the common keys of `events --json`, the message text, and the remaining keys as JSON."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from raft_dissect.report.events.records import EventRecords
from raft_dissect.report.events.text import EventText
from raft_dissect.report.server_ids import SUFFIX
from raft_dissect.report.tabular.schema import PLACE, Table, placed, row_of
from raft_dissect.report.text.terminal import Style

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.events import ClusterEvent
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.tabular.schema import Row, Schema
    from raft_dissect.report.times import Clock

_SERVERS = ("server", "leader", "follower", "candidate", "target", "sender", "receiver")
EVENTS: Schema = {
    **PLACE,
    "cluster": "int",
    "event": "text",
    **dict.fromkeys(_SERVERS, "text"),
    "term": "uint",
    "index": "uint",
    **dict.fromkeys(("kind", "cause", "reason", "outcome"), "text"),
    "seconds": "float",
    "text": "text",
    "details": "text",
}


def event_table(
    events: Iterable[ClusterEvent], files: Sequence[str], clock: Clock, names: ServerNames | None = None
) -> Table:
    """Return the table of events. The column `text` uses the server `names`, and the other columns use ids."""
    return Table(EVENTS, _rows(events, files, clock, names))


def _rows(
    events: Iterable[ClusterEvent], files: Sequence[str], clock: Clock, names: ServerNames | None
) -> Iterator[Row]:
    records, text = EventRecords(files, clock), EventText(clock, Style(), None, len(files) > 1, names)
    for event in events:
        record = placed(records.record(event), files[event.place.file] if files else None)
        details = {key: value for key, value in record.items() if key.removesuffix(SUFFIX) not in EVENTS}
        record.update(cluster=event.cluster + 1, text=text.sentence(event), details=json.dumps(details))
        record.setdefault("server", record.get("name"))
        yield row_of(EVENTS, record)
