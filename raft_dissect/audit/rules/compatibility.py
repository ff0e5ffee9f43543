"""ENC-13: every server can decode what its peers send."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.sightings import Sighting
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.words import id_of
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.facts import ClusterFacts, Incompatibility, ServerName

READABLE = Rule(
    "ENC-13",
    "Peers can decode each other's messages",
    "warning",
    "The receiver's release can decode every message. cowsql/raft since v0.21.0 cannot decode a 32-byte RequestVote. "
    "canonical/raft cannot decode a version byte before v0.17.1, or TimeoutNow before v0.9.15.",
    "measured with the decoder of each release",
    "Two connected servers that have each sent a message that identifies their release.",
    "Releases are identified by their wire format, and pairs with an unidentified server are skipped. Only a note if "
    "some of the receiver's possible releases can decode the message.",
    "Server 2 cannot decode RequestVote from server 1: it closes the connection.",
    "Votes or acknowledgements are lost, which can prevent elections and commits.",
    fault="Incompatible wire formats",
)
_SHORT_REQUEST = table.REQUEST_VOTE, 32
_CONSEQUENCES = {"refused": "it closes the connection", "read_beyond_end": "it reads past the end of the message"}


class CompatibilityRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._firsts: dict[tuple[int, ServerName], dict[ServerName, Sighting]] = {}  # by type and writer, then reader

    def first_of_type(self, step: Step) -> None:
        length = step.message.preamble.header_length
        is_risky = step.version or step.type == table.TIMEOUT_NOW or (step.type, length) == _SHORT_REQUEST
        if is_risky and step.sender is not None and step.receiver is not None:
            readers = self._firsts.setdefault((step.type, step.sender), {})
            if step.receiver not in readers:
                readers[step.receiver] = Sighting(step.place)

    def end(self, facts: ClusterFacts) -> None:
        identified = {server.name for server in facts.servers if server.releases}
        broken = {(pair.writer, pair.reader) for pair in facts.incompatible}
        for flow in facts.traffic:
            if (flow.sender, flow.receiver) in broken:
                continue
            if flow.sender in identified and flow.receiver in identified:
                self.judge.hold(READABLE)
            else:
                self.judge.skip(READABLE, "unknown_release")
        for pair in facts.incompatible:
            self._unreadable(pair)

    def _unreadable(self, pair: Incompatibility) -> None:
        types = (table.MESSAGE_NUMBERS[name] for name in pair.messages)
        known = (self._firsts.get((type_, pair.writer), {}).get(pair.reader) for type_ in types)
        places = sorted(seen.place for seen in known if seen is not None) or [pair.place]
        self.judge.find(
            READABLE,
            places[0],
            f"Server {pair.reader} {'cannot' if pair.certain else 'may be unable to'} decode "
            f"{' and '.join(pair.messages)} from server {pair.writer}: {_CONSEQUENCES[pair.consequence]}.",
            Subject(id_of(pair.writer), id_of(pair.reader)),
            severity=None if pair.certain else "note",
            evidence=places,
            about=pair.messages,
        )
