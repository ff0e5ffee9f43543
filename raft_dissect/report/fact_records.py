"""Facts as JSON objects, shared by `report` and `events`."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any

from raft_dissect.cluster.facts import Refusal
from raft_dissect.report.annotations import names_servers
from raft_dissect.report.records import configuration_record
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.tables import ENCRYPTED, FACTS
from raft_dissect.util.percentiles import Spread
from raft_dissect.values import Endpoint, Place
from raft_dissect.wire import ConfigurationServer

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.diagnosis import Finding
    from raft_dissect.report.tables import Columns
    from raft_dissect.report.times import Clock

Record = dict[str, Any]
_KINDS = {fact.type: fact for fact in (*FACTS.values(), *ENCRYPTED) if fact.type}


class FactRecords:
    """Builds the records of facts.

    Times are in ISO 8601 format in the clock's time zone, durations are in seconds, and sizes are in bytes.
    """

    def __init__(self, files: Sequence[str], clock: Clock) -> None:
        self._clock = clock
        self._files = files if len(files) > 1 else ()

    def place(self, place: Place) -> Record:
        """Return the frame, the time and, with several files, the file. A time between packets has no frame."""
        record: Record = {"frame": place.frame or None, "time": self._clock.iso(place.time_ns)}
        if self._files:
            record["file"] = self._files[place.file]
        return record

    def fact(self, fact: object) -> Record:
        owner: type = type(fact)
        kind = _KINDS[owner.__name__]
        place = getattr(fact, kind.place)
        shown = {"frame": None, "time": None} if place is None else self.place(place)
        record = shown | {key: self._value(fact, of) for key, of in kind.keys.items()}
        return with_id_strings(record, *_server_keys(owner))

    def _value(self, fact: object, of: str | Columns) -> object:
        if isinstance(of, dict):
            return {key: self._value(fact, attribute) for key, attribute in of.items()}
        name, _, time = of.partition(".")
        value = getattr(fact, name)
        if time:
            return None if value is None else self._clock.iso(value.time_ns)
        if isinstance(value, tuple):
            return self._encoded(value)
        return dict(value) if isinstance(value, dict) else value

    def _encoded(self, value: object) -> object:
        """Convert a tuple, packet, endpoint or nested fact to its JSON form. Other values are returned unchanged."""
        if type(value) is tuple:
            return [self._encoded(item) for item in value]
        if isinstance(value, Place):
            return self.place(value)
        if isinstance(value, Endpoint):
            return str(value)
        if isinstance(value, ConfigurationServer):
            return configuration_record([value])[0]
        if type(value).__name__ in _KINDS:
            return self.fact(value)
        if isinstance(value, Refusal):
            return with_id_strings(value._asdict(), "voter")
        return value._asdict() if isinstance(value, Spread) else value


@cache
def _server_keys(fact: type) -> list[str]:
    """Return the keys of a fact class that hold servers."""
    keys = _KINDS[fact.__name__].keys
    return [key for key, of in keys.items() if isinstance(of, str) and names_servers(fact, of)]


def finding_record(finding: Finding, facts: FactRecords) -> Record:
    """Return the JSON record of a finding, as written by `report` and `events`."""
    places = [facts.place(place) for place in finding.evidence]
    return {
        **(places[0] if places else {"frame": None, "time": None}),
        "severity": finding.severity,
        "kind": finding.kind,
        "text": finding.text,
        "advice": finding.advice,
        "cluster": finding.cluster,
        **with_id_strings({"servers": list(finding.servers)}, "servers"),
        "evidence": places,
        "ended": None if finding.ended is None else facts.place(finding.ended),
        "may_continue": finding.may_continue,
        "effects": [
            {
                "kind": effect.kind,
                "text": effect.text,
                **with_id_strings({"servers": list(effect.servers)}, "servers"),
                "evidence": [facts.place(place) for place in effect.evidence],
            }
            for effect in finding.effects
        ],
        "caused_by": finding.caused_by,
    }
