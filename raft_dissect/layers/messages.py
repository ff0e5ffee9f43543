"""The RPC messages as Scapy layers, one class each."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from raft_dissect.layers.base import PREAMBLE, RaftMessage
from raft_dissect.layers.fields import (
    BytesField,
    ConditionalLeftover,
    ConditionalPart,
    ContentField,
    LayoutField,
    ListField,
    TypeNumber,
    integer,
    part,
    unused,
)
from raft_dissect.layers.routes import may_be_result
from raft_dissect.layers.structure import Configuration, Entry, Structure, as_configuration, by_name
from raft_dissect.wire import table

if TYPE_CHECKING:
    from scapy.fields import AnyField

    from raft_dissect.layers.base import Raft

_VOTE, _APPEND = b"vote", b"append"


def _reserved(name: str) -> ConditionalPart:
    return ConditionalLeftover(unused(PREAMBLE[name], name))


def _fields(number: int, *special: AnyField, payload: tuple[AnyField, ...] = ()) -> list[AnyField]:
    """Return the Scapy fields of a message: preamble, layout, the header fields of all forms, and payload."""
    known = {field.name: field for field in special}
    found: dict[str, table.Field] = {}
    for form in (form for message in table.MESSAGES if message.number == number for form in message.forms):
        # The newest form is applied last, so random values get its field sizes.
        found.update(by_name(form.fields))
    return [
        ConditionalPart(integer(TypeNumber, PREAMBLE["type"], names=table.MESSAGE_NAMES, default=number)),
        _reserved("preamble_reserved1"),
        part(PREAMBLE["version"], compute=lambda packet: packet.form.version),
        _reserved("preamble_reserved2"),
        part(PREAMBLE["header_length"], compute=lambda packet: len(packet.header())),
        LayoutField(),
        *(known.get(name) or part(field) for name, field in found.items()),
        ConditionalLeftover(BytesField("extra")),
        *payload,
    ]


class RequestVote(RaftMessage):
    """A candidate asks for a vote: `RequestVote(term=3, candidate_id=1, flags="pre_vote")`."""

    name = "RequestVote"
    numbers = (table.REQUEST_VOTE,)
    exchange = _VOTE
    fields_desc: ClassVar[list[AnyField]] = _fields(table.REQUEST_VOTE)

    def line(self) -> str:
        """Summarize the term, the candidate, its last entry and the flags."""
        last = f"{self.shown('last_log_index')}/{self.shown('last_log_term')}"
        return f"{super().line()} candidate {self.shown('candidate_id')} last {last}{self.flagged()}"


class RequestVoteResult(RaftMessage):
    """The response to RequestVote: `RequestVoteResult(term=3, vote_granted=True)`."""

    name = "RequestVoteResult"
    numbers = (table.REQUEST_VOTE_RESULT,)
    exchange = _VOTE
    fields_desc: ClassVar[list[AnyField]] = _fields(table.REQUEST_VOTE_RESULT)

    def is_answer_to(self, request: Raft) -> bool:
        """Whether the servers and the kind of vote match, and a granted vote is for the requested term.

        A denial carries the voter's own term, which can have any value. Before canonical/raft v0.14.0, a granted pre-
        vote also carries the voter's term, which is then never higher than the requested term.
        """
        if not isinstance(request, RequestVote) or not may_be_result(self, request):
            return False
        if {self.is_pre_vote(), request.is_pre_vote()} == {True, False}:
            return False
        term, requested = self.value("term"), request.value("term")
        if not self.value("vote_granted") or requested is None:
            return True
        return bool(term <= requested if request.is_pre_vote() else term == requested)

    def line(self) -> str:
        """Summarize the term, whether the vote was granted, and the flags."""
        granted = self.value("vote_granted")
        verdict = "?" if granted is None else "granted" if granted else "denied"
        return f"{super().line()} {verdict}{self.flagged()}"


_HEARTBEAT = by_name(table.MESSAGES[table.APPEND_ENTRIES - 1].forms[-1].fields)


def _n_entries(packet: Structure) -> int:
    return len(packet.getfieldval("entries"))


def _contents(packet: Structure) -> bytes:
    return b"".join(entry.content() for entry in packet.getfieldval("entries") if isinstance(entry, Entry))


class AppendEntries(RaftMessage):
    """The leader replicates entries: `AppendEntries(term=3, entries=[Entry(term=3, data=b"...")])`.

    The payload is the concatenated data of the entries. Set `data` to override it.
    """

    name = "AppendEntries"
    numbers = (table.APPEND_ENTRIES,)
    exchange = _APPEND
    fields_desc: ClassVar[list[AnyField]] = _fields(
        table.APPEND_ENTRIES,
        part(_HEARTBEAT["n_entries"], compute=_n_entries),
        ListField("entries", Entry, lambda packet: packet.value("n_entries")),
        payload=(ConditionalLeftover(BytesField("data", None, _contents)),),
    )

    def ends_in(self, name: str) -> bool:
        """Whether some of the entries are missing."""
        return name == "entries" and len(self.value("entries")) != self.value("n_entries")

    def take(self, payload: bytes) -> None:
        """Split the payload among the entries."""
        start = 0
        for entry in self.value("entries"):
            end = start + entry.value("size")
            entry.take(payload[start:end])
            start = end
        if start < len(payload):
            self.fields["data"] = payload

    def line(self) -> str:
        """Summarize the term, the previous entry, the commit index and the entries."""
        previous = f"{self.shown('prev_log_index')}/{self.shown('prev_log_term')}"
        return f"{super().line()} prev {previous} commit {self.shown('leader_commit')} {self._carried()}"

    def _carried(self) -> str:
        entries = self.value("entries")
        announced = self.value("n_entries")
        count = len(entries) if announced is None else announced
        if not count:
            return "heartbeat"
        types = sorted({entry.shown("type") for entry in entries if isinstance(entry, Entry)})
        return f"{count} {'entry' if count == 1 else 'entries'}" + (f" ({', '.join(types)})" if types else "")


class AppendEntriesResult(RaftMessage):
    """The response to AppendEntries and InstallSnapshot: `AppendEntriesResult(term=3, last_log_index=101)`."""

    name = "AppendEntriesResult"
    numbers = (table.APPEND_ENTRIES_RESULT,)
    exchange = _APPEND
    fields_desc: ClassVar[list[AnyField]] = _fields(table.APPEND_ENTRIES_RESULT)

    def is_answer_to(self, request: Raft) -> bool:
        """Whether the servers, the terms and the indexes match; fields that were not captured are not compared."""
        if not isinstance(request, (AppendEntries, InstallSnapshot)) or not may_be_result(self, request):
            return False
        term, requested = self.value("term"), request.value("term")
        if term is None or requested is None:
            return True
        if isinstance(request, InstallSnapshot):
            return term >= requested and self._answers_snapshot(request, is_stale=term > requested)
        return term >= requested and self._answers_entries(request, is_stale=term > requested)

    def _answers_entries(self, request: AppendEntries, *, is_stale: bool) -> bool:
        previous, rejected, last = request.value("prev_log_index"), self.value("rejected"), self.value("last_log_index")
        if previous is None or rejected is None:
            return True
        if rejected:
            return rejected - previous in (0, 1)  # a failed write reports the index of the first new entry
        count = request.value("n_entries") or len(request.value("entries"))
        # The result of a heartbeat overtakes pending writes, so its index may be lower.
        return not is_stale and (not count or last is None or last >= previous + count)

    def _answers_snapshot(self, request: InstallSnapshot, *, is_stale: bool) -> bool:
        index, last = request.value("last_index"), self.value("last_log_index")
        if is_stale or index is None or last is None:
            return True
        return bool(self.value("rejected") == index if self.value("rejected") else last >= index)

    def line(self) -> str:
        """Summarize the term, the rejected index and the last entry."""
        rejected = f"rejected {self.shown('rejected')} " if self.value("rejected") else ""
        return f"{super().line()} {rejected}last {self.shown('last_log_index')}"


class ConfigurationField(ContentField):
    """A configuration whose size is given by `conf_length`."""

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, Any]:
        """Read `conf_length` bytes, or as many as are available."""
        length = pkt.value("conf_length")
        return s[length:], as_configuration(s[:length])


_SNAPSHOT = by_name(table.MESSAGES[table.INSTALL_SNAPSHOT - 1].forms[-1].fields)


class InstallSnapshot(RaftMessage):
    """The leader sends a whole snapshot: `InstallSnapshot(term=2, last_index=9, last_term=2, data=b"...")`.

    `configuration` is a Configuration, or bytes if it is malformed.
    """

    name = "InstallSnapshot"
    numbers = (table.INSTALL_SNAPSHOT,)
    exchange = _APPEND
    fields_desc: ClassVar[list[AnyField]] = _fields(
        table.INSTALL_SNAPSHOT,
        part(_SNAPSHOT["conf_length"], compute=lambda packet: packet.built_length("configuration")),
        ConditionalPart(ConfigurationField("configuration", Configuration())),
        part(_SNAPSHOT["data_length"], compute=lambda packet: packet.built_length("data")),
        payload=(ContentField("data", b""),),
    )

    def ends_in(self, name: str) -> bool:
        """Whether part of the configuration is missing."""
        return name == "configuration" and self.built_length(name) != self.value("conf_length")

    def take(self, payload: bytes) -> None:
        """Store the payload as the snapshot data."""
        self.fields["data"] = payload

    def variable_length(self, header: bytes) -> int:
        """Return the size of the configuration. The layout is detected from the size of the rest of the header."""
        before = 0
        for name, field in _SNAPSHOT.items():
            if name == "conf_length":
                break
            before += field.size
        return int.from_bytes(header[before : before + _SNAPSHOT["conf_length"].size], "little")

    def line(self) -> str:
        """Summarize the term, the last entry, the servers and the snapshot size."""
        last = f"{self.shown('last_index')}/{self.shown('last_term')}"
        configuration = self.value("configuration")
        servers = len(configuration.value("servers")) if isinstance(configuration, Configuration) else "?"
        return f"{super().line()} last {last} {servers} servers {len(self.value('data'))} bytes"


class TimeoutNow(RaftMessage):
    """The leader transfers leadership: `TimeoutNow(term=7, last_log_index=512, last_log_term=7)`."""

    name = "TimeoutNow"
    numbers = (table.TIMEOUT_NOW,)
    fields_desc: ClassVar[list[AnyField]] = _fields(table.TIMEOUT_NOW)

    def line(self) -> str:
        """Summarize the term and the last entry."""
        return f"{super().line()} last {self.shown('last_log_index')}/{self.shown('last_log_term')}"


class ReservedMessage(RaftMessage):
    """A message type that is defined on dqlite's main branch, but that no release sends. Its header is in `extra`."""

    name = "ReservedMessage"
    numbers = tuple(message.number for message in table.MESSAGES if not message.forms)
    fields_desc: ClassVar[list[AnyField]] = _fields(min(numbers))

    def line(self) -> str:
        """Summarize the message name and size."""
        return f"{self.shown('type')}, header of {self.shown('header_length')} bytes"
