"""ENC-07: unused bytes are zero, not uninitialized memory."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Literal

from raft_dissect import wire
from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.words import id_of
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire.unused import looks_like_pointer, looks_like_text

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Place, Stream
    from raft_dissect.wire.unused import UnusedKind

UNUSED = Rule(
    "ENC-07",
    "Unused bytes are zero",
    "note",
    "Unused bytes in headers, entries, configurations and handshakes are zero, not uninitialized memory. Leaks that "
    "look like text or pointers are a warning.",
    "observed in all releases of canonical/raft and dqlite, and in cowsql/raft before v0.22.1",
    "Any message with unused bytes. Barrier data is also unused, but is not checked.",
    "All leaks from one server are reported as one finding.",
    "Server 1 leaked 1044 bytes of uninitialized memory: 928 at the end of headers (116 times), 116 in entry headers "
    "(58 times).",
    "None to the database. Process memory, possibly with data or secrets, is exposed on the network.",
    fault="Uninitialized memory in unused fields",
)
LeakKind = Literal["trailer", "entry", "configuration", "reserved", "handshake"]
"""The kinds of `wire.Unused`, plus the padding after a handshake's address."""
_WHERE: dict[str, str] = {
    "trailer": "at the end of headers",
    "entry": "in entry headers",
    "configuration": "in configuration padding",
    "reserved": "in reserved response fields",
    "handshake": "in handshake padding",
}


class LeakRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._leaks: dict[int | str, Leaks] = {}

    def message(self, step: Step) -> None:
        if not step.synchronous:
            return
        message = step.message
        if not step.whole:
            self.judge.skip(UNUSED, "cut_short")
        else:
            mask = wire.unused_mask(step.type, step.version, message.preamble.header_length, len(step.entries))
            if mask and int.from_bytes(message.header, "little") & mask:
                self._unused(step)
            else:
                self.judge.hold(UNUSED)
        if message.changes:
            self._configurations(step)

    def _configurations(self, step: Step) -> None:
        message = step.message
        for number, data in message.changes.items():
            if message.change(number) is not None:
                padding = wire.configuration_padding(data)
                self._leaked(step.sender, message.stream, "configuration", padding, step.place)

    def opened(self, coverage: Coverage, place: Place) -> None:
        handshake = coverage.stream.handshake
        if handshake is not None and handshake.stale:
            self._leaked(coverage.sender, coverage.stream, "handshake", handshake.stale, place)

    def end(self, facts: ClusterFacts) -> None:  # noqa: ARG002  # the hook's signature
        for server, leaks in self._leaks.items():
            self.judge.find(
                UNUSED,
                leaks.first,
                f"Server {server} leaked {leaks.words}.",
                Subject(id_of(server)),
                severity="warning" if leaks.looks_sensitive else "note",
                evidence=(leaks.last,),
            )
        self._leaks.clear()

    def _unused(self, step: Step) -> None:
        clean = True
        for unused in wire.unused_bytes(step.message.preamble, step.message.header):
            if any(unused.data):
                clean = False
                self._leaked(step.sender, step.message.stream, unused.kind, unused.data, step.place)
        if clean:
            self.judge.hold(UNUSED)

    def bypassed_leaks(self, step: Step, kind: UnusedKind, leaked: Mapping[int, int], last: Place) -> None:
        for unused, times in leaked.items():
            data = unused.to_bytes(8, "little")
            self._leaked(step.sender, step.message.stream, kind, data, last, times)

    def _leaked(
        self, sender: int | None, stream: Stream, kind: LeakKind, data: bytes, place: Place, times: int = 1
    ) -> None:
        if not any(data):
            return
        server = stream.source.host if sender is None else sender
        leaks = self._leaks.get(server)
        if leaks is None:
            leaks = self._leaks[server] = Leaks(place)
        leaks.add(kind, data, place, times)


class Leaks:
    """The nonzero unused bytes from one server."""

    def __init__(self, place: Place) -> None:
        self.first = place
        self.last = place
        self._sizes: Counter[str] = Counter()
        self._messages: Counter[str] = Counter()
        self._text = False
        self._addresses = False

    def add(self, kind: LeakKind, data: bytes, place: Place, times: int = 1) -> None:
        """Add the unused bytes of one kind from `times` messages. `place` is the packet of the last message."""
        self.first, self.last = min(self.first, place), max(self.last, place)
        self._sizes[kind] += (len(data) - data.count(0)) * times
        self._messages[kind] += times
        if kind != "entry":  # bytes from different entry headers are not contiguous
            self._text = self._text or looks_like_text(data)
            self._addresses = self._addresses or looks_like_pointer(data)

    @property
    def looks_sensitive(self) -> bool:
        """Whether the bytes look like text or pointers, and so could be sensitive."""
        return self._text or self._addresses

    @property
    def words(self) -> str:
        parts = [f"{size} {_WHERE[kind]} ({_times(self._messages[kind])})" for kind, size in self._sizes.most_common()]
        alike = [word for word, seen in (("text", self._text), ("pointers", self._addresses)) if seen]
        resemblance = f". Some of the leaked bytes look like {' and '.join(alike)}" if alike else ""
        total = sum(self._sizes.values())
        return f"{total} bytes of uninitialized memory: {', '.join(parts)}{resemblance}"


def _times(number: int) -> str:
    return "once" if number == 1 else f"{number} times"
