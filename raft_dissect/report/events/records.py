"""Events as JSON objects, one per line."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis import Finding
from raft_dissect.events.kinds import ConnectionChange, EstimatedLeader, Restart, VoterCount
from raft_dissect.report.fact_records import FactRecords, finding_record
from raft_dissect.report.records import MessageRecords
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.values import Diagnostic

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.events import ClusterEvent
    from raft_dissect.report.fact_records import Record
    from raft_dissect.report.times import Clock

_PLACED = ("frame", "time", "file", "time_ns")


class EventRecords:
    """Builds the JSON records of events: the kind, the packet, and the fact's keys as in `report --json`."""

    def __init__(self, files: Sequence[str], clock: Clock) -> None:
        self._clock = clock
        self._facts = FactRecords(files, clock)
        self._records = MessageRecords(files, clock)

    def record(self, event: ClusterEvent) -> Record:
        """Return the record of an event. `cluster` is zero-based."""
        keys = {key: value for key, value in self._fact(event.fact).items() if key not in _PLACED}
        if event.kind == "finding_ended":
            keys["superseded_by"] = event.superseded_by
        return {
            "event": event.kind,
            **self._facts.place(event.place),
            "time_ns": self._clock.nanoseconds(event.place.time_ns),
            "cluster": event.cluster,
            **keys,
        }

    def _fact(self, fact: object) -> Record:
        if isinstance(fact, Restart):
            return with_id_strings({"server": fact.server}, "server")
        if isinstance(fact, (VoterCount, EstimatedLeader)):
            return with_id_strings(fact._asdict(), "missing", "leader")
        if isinstance(fact, Finding):
            return finding_record(fact, self._facts)
        if isinstance(fact, ConnectionChange):
            record = {"sender": fact.sender, "receiver": fact.receiver, "stream": fact.event.stream}
            return with_id_strings(record, "sender", "receiver")
        return self._records.diagnostic(fact) if isinstance(fact, Diagnostic) else self._facts.fact(fact)
