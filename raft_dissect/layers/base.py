"""Base classes of the layers: chaining within a segment, the preamble, and the choice of layout."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, ClassVar

from scapy.config import conf
from scapy.layers.inet import TCP

from raft_dissect import wire
from raft_dissect.layers.structure import Structure, by_name
from raft_dissect.wire import table

if TYPE_CHECKING:
    from scapy.fields import AnyField
    from scapy.packet import Packet

    from raft_dissect.layers.frames import Envelope
    from raft_dissect.values import Message

MAX_CHAIN = 50
"""Maximum layers dissected from one segment.

Scapy recurses into each layer, so more layers would overflow the stack.
"""
PREAMBLE = {(f"preamble_{field.name}" if field.kind == "unused" else field.name): field for field in table.PREAMBLE}
"""The preamble's fields. The reserved ones get a prefix, because RequestVoteResult has fields with the same names."""
_HEADER_DIRECTIVE = re.compile(r"%(?:[^%,]*,)?(?:Ether|IP|IPv6|TCP)(?::\d+)?\.\w+%")
"""A directive of `sprintf` that names a field of a synthesized header."""

LAYERS: list[type[Packet]] = []
"""Every subclass of `Raft`. `mysummary` must return this list, or Scapy shows lower Raft layers by name only."""


class Raft(Structure):
    """Base class of all layers of a C-Raft stream. `Raft(data)` detects the specific layer.

    `Raft in packet` matches any subclass. If the layer was produced by a Scapy session, `evidence` holds the underlying
    `Message`.
    """

    name = "Raft"
    match_subclass = True
    __slots__ = ["envelope", "evidence", "pair"]
    exchange: ClassVar[bytes] = b""
    """Identifies the request/result pair that this layer belongs to; empty if it belongs to none."""

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **fields: Any) -> type[Packet]:  # noqa: ARG003 - Scapy's
        """Scapy's hook: choose the layer class for arbitrary bytes."""
        from raft_dissect.layers.recognition import classify  # avoids an import cycle

        return classify(bytes(_pkt), fields.get("_underlayer")) if _pkt else cls

    @classmethod
    def tcp_reassemble(cls, data: bytes, metadata: dict[str, Any], session: dict[str, Any]) -> Packet | None:  # noqa: ARG003
        """Scapy's hook for TCPSession: return a stream's first layer, or None if it is incomplete."""
        from raft_dissect.layers.recognition import first_whole  # avoids an import cycle

        segment = metadata.get("original")
        packet, wanted = first_whole(data, segment and segment[TCP])
        if wanted:
            metadata["tcp_min_len"] = wanted
        return packet

    def __init__(self, _pkt: bytes = b"", *args: Any, **fields: Any) -> None:
        self.evidence: Message | None = None
        self.envelope: Envelope | None = None
        """Provides the lower headers of a layer that came from a session."""
        self.pair: int | None = None
        """The number with which a session links a request to its result.

        It is positive for a request, and the result has the negated number. It is 0 for a result without a matching
        request.
        """
        super().__init__(_pkt, *args, **fields)

    @property
    def frame(self) -> int | None:
        """Frame number of the packet that completed the message; None unless the layer came from a session."""
        return self.evidence.place.frame if self.evidence else None

    @property
    def stream(self) -> int | None:
        """Index of the stream (one direction of a TCP connection). `stream // 2` is Wireshark's tcp.stream."""
        return self.evidence.stream.number if self.evidence else None

    @property
    def src(self) -> str | None:
        """Source address and port; None unless the layer came from a session."""
        return str(self.evidence.stream.source) if self.evidence else None

    @property
    def dst(self) -> str | None:
        """Destination address and port; None unless the layer came from a session."""
        return str(self.evidence.stream.destination) if self.evidence else None

    def copy(self) -> Any:
        """Return a deep copy with the same evidence."""
        clone: Any = super().copy()
        clone.evidence, clone.pair, clone.envelope = self.evidence, self.pair, self.envelope
        return clone

    def clone_with(self, payload: Any = None, **kargs: Any) -> Any:
        """Scapy's hook, used during iteration: return a clone with the given field values and the same evidence."""
        clone = super().clone_with(payload, **kargs)
        clone.evidence, clone.pair, clone.envelope = self.evidence, self.pair, self.envelope
        return clone

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the layer together with its evidence and its layout.

        Scapy 2.7 would omit the evidence, and the layout cannot always be derived from the bytes.
        """
        _, (data,), state = super().__reduce__()
        return _unpickled, (type(self), data, self.value("layout"), state, self.evidence, self.pair, self.envelope)

    def outermost_envelope(self) -> Envelope | None:
        """Return the envelope, unless the layer has been stacked on headers of its own."""
        return self.envelope if self.underlayer is None else None

    def _first_frame(self) -> Packet:
        assert self.envelope is not None
        return next(self.envelope.frames(self))

    def _has_header(self, cls: Any) -> bool:
        envelope = self.outermost_envelope()
        return envelope is not None and any(cls in (layer, layer.__name__) for layer in envelope.layers)

    def haslayer(self, cls: Any, _subclass: bool | None = None) -> int:
        """Scapy's hook for `in`: also find the synthesized headers."""
        return super().haslayer(cls, _subclass) or self._has_header(cls)

    def getlayer(self, cls: Any, *args: Any, **fields: Any) -> Any:
        """Scapy's hook for indexing: also find the synthesized headers, in a new copy of the first frame."""
        if self._has_header(cls):
            return self._first_frame().getlayer(cls, *args, **fields)
        return super().getlayer(cls, *args, **fields)

    def sprintf(self, fmt: str, relax: int = 1) -> str:
        """Scapy's hook, which `sessions()` uses: also format the fields of the synthesized headers."""
        if self.outermost_envelope() is not None and _HEADER_DIRECTIVE.search(fmt):
            headers = self._first_frame()
            fmt = _HEADER_DIRECTIVE.sub(lambda directive: headers.sprintf(directive[0]), fmt)
        return super().sprintf(fmt, relax)

    def hashret(self) -> bytes:
        """Scapy's hook: return a key shared by a request and its result. C-Raft has no request ids, only RPC types."""
        return self.exchange or self.payload.hashret()

    def answers(self, other: Packet) -> int:
        """Scapy's hook: whether this layer is the Raft result or the client response that answers `other`.

        A handshake in front of either message is skipped. The method always returns False for a request.
        """
        if not self.exchange:
            return isinstance(self.payload, Raft) and self.payload.answers(other)
        while isinstance(other, Raft) and not other.exchange:
            other = other.payload
        if not isinstance(other, Raft) or other.exchange != self.exchange:
            return False
        if self.pair is None or other.pair is None:
            return self.is_answer_to(other)
        return self.pair == -other.pair < 0

    def is_answer_to(self, request: Raft) -> bool:  # noqa: ARG002 - used by subclasses
        """Whether this layer answers `request`, which has the same `exchange`."""
        return False

    def guess_payload_class(self, payload: bytes) -> type[Packet]:
        """Scapy's hook: the payload is another message, or Raw."""
        return next_message(payload) if self.depth() < MAX_CHAIN else conf.raw_layer

    def depth(self) -> int:
        """Return the number of Raft layers from the lowest one up to and including this one."""
        depth = 1
        below = self.underlayer
        while isinstance(below, Raft):
            depth += 1
            below = below.underlayer
        return depth

    def __init_subclass__(cls) -> None:
        LAYERS.append(cls)

    def line(self) -> str:
        """Return the summary text, without the addresses."""
        return str(self.name)

    def mysummary(self) -> Any:
        """Scapy's hook: return a one-line summary, which includes the addresses if the layer came from a session."""
        where = f"{self.src} > {self.dst} " if self.evidence else ""
        return where + self.line(), [TCP, *LAYERS]


def _unpickled(
    layer: type[Raft],
    data: bytes,
    layout: str | None,
    state: Any,
    evidence: Message | None,
    pair: int | None,
    envelope: Envelope | None = None,
) -> Raft:
    packet = layer(data) if layout is None else layer(data, layout=layout)
    packet.__setstate__(state)
    packet.evidence, packet.pair, packet.envelope = evidence, pair, envelope
    return packet


BY_NUMBER: dict[int, type[RaftMessage]] = {}
"""The class of each message type."""


def next_message(data: bytes) -> type[Packet]:
    """Return the layer class for bytes at a known message boundary, or Raw."""
    preamble = wire.decode_preamble(data)
    if preamble is None or not preamble.reserved_zero:
        return conf.raw_layer
    if not 0 < preamble.header_length <= table.MAX_HEADER_LENGTH:
        return conf.raw_layer
    return BY_NUMBER.get(preamble.type, conf.raw_layer)


def certain_message(data: bytes) -> type[Packet]:
    """Return the layer class for bytes that may not be at a message boundary; Raw unless they pass strict checks."""
    preamble = wire.decode_preamble(data)
    if preamble is None or preamble.type not in BY_NUMBER:
        return conf.raw_layer
    header = data[table.PREAMBLE_LENGTH : table.PREAMBLE_LENGTH + preamble.header_length]
    if len(header) < smallest_header(preamble.type) or not wire.is_consistent(preamble, header):
        return conf.raw_layer
    return BY_NUMBER[preamble.type]


def smallest_header(type_: int) -> int:
    """Return the minimum header size of a message type. Shorter data is not enough to identify a message."""
    forms = [form for message in table.MESSAGES if message.number == type_ for form in message.forms]
    return min((sum(f.size for f in form.fields if f.kind != "unused") for form in forms), default=0)


class RaftMessage(Raft):
    """An RPC message: preamble, header and payload.

    `RaftMessage(data)` dissects bytes that are known to start a message, even one that no server would send.

    When you build a message, `layout` selects its fields (default: the newest layout). `version`, `header_length` and
    all other lengths and counts are computed unless you set them; setting one changes only that field on the wire.
    `extra` holds any header bytes after the layout's fields.
    """

    name = "RaftMessage"
    __slots__ = ["asked"]
    numbers: ClassVar[tuple[int, ...]] = ()
    """The message type numbers that this class handles."""
    by_layout: ClassVar[dict[str, table.Form]] = {"": table.Form((), 0, ())}
    """The header form in each layout that supports this message, oldest first."""
    sizes_by_layout: ClassVar[dict[str, dict[str, table.Field]]] = {"": {}}
    header_fields: ClassVar[list[AnyField]] = []
    """The union of the Scapy fields of all forms."""

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **fields: Any) -> type[Packet]:  # noqa: ARG003 - Scapy's
        """Scapy's hook: choose the layer class for bytes that start a message."""
        return next_message(bytes(_pkt)) if _pkt else cls

    def __init__(self, _pkt: bytes = b"", *args: Any, **fields: Any) -> None:
        self.asked: str | None = fields.pop("layout", None) if _pkt else None
        super().__init__(_pkt, *args, **fields)

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        forms = [form for m in table.MESSAGES if m.number in cls.numbers for form in m.forms]
        forms = forms or [table.Form(tuple(layout.label for layout in table.LAYOUTS), 0, ())]
        labels = [layout.label for layout in table.LAYOUTS]
        cls.by_layout = {label: form for label in labels for form in forms if label in form.layouts}
        cls.sizes_by_layout = {label: by_name(form.fields) for label, form in cls.by_layout.items()}
        names = {name for fields in cls.sizes_by_layout.values() for name in fields}
        cls.header_fields = [field for field in cls.fields_desc if field.name in names]
        BY_NUMBER.update(dict.fromkeys(cls.numbers, cls))

    @property
    def form(self) -> table.Form:
        """The header form of the requested or detected layout (default: the newest)."""
        return self.by_layout[self._label()]

    def _label(self) -> str:
        found = self.getfieldval("layout")
        return next(reversed(self.by_layout)) if found is None else str(found)

    def width(self, name: str) -> int:
        """The size of a field in bytes, which may depend on the layout."""
        return (self.sizes_by_layout[self._label()].get(name) or PREAMBLE[name]).size

    def has(self, name: str) -> bool:
        """Whether the layout has this field."""
        return name in self.sizes_by_layout[self._label()] or all(f.name != name for f in self.header_fields)

    def header(self) -> bytes:
        """The header's bytes."""
        return self.built([*self.header_fields, self.get_field("extra")])

    def do_dissect(self, s: bytes) -> bytes:
        """Scapy's hook: set the fields, and return the bytes after the message."""
        self.explicit = 1
        s = self.read((self.get_field(name) for name in PREAMBLE), s)
        header_length = self.value("header_length")
        header = s[: header_length or 0]
        self.fields["layout"] = self._choose(header_length, header)
        self.fields["extra"] = self.read(self.header_fields, header)
        payload = s[len(header) :]
        size = self.payload_length(header) if len(header) == header_length else None
        self.take(payload[: size or 0])
        return payload[size or 0 :]

    def payload_length(self, header: bytes) -> int | None:
        """Return the payload size that a complete header announces; None if it is malformed or its type is reserved."""
        try:
            return wire.payload_length(self.numbers[0], header) if self.header_fields else None
        except wire.MalformedError:
            return None

    def take(self, payload: bytes) -> None:
        """Store the payload in the corresponding fields."""

    def variable_length(self, header: bytes) -> int:  # noqa: ARG002 - used by InstallSnapshot
        """Return the size of the header's variable part, if it is needed to detect the layout; otherwise 0."""
        return 0

    def _choose(self, header_length: int | None, header: bytes) -> str:
        """Return the newest layout with this version and header length.

        If no layout has this length, return the longest layout that fits.
        """
        newest_first = list(reversed(self.by_layout))
        if header_length is None:
            return newest_first[0]
        fixed = header_length - self.variable_length(header)
        version = self.value("version")
        lengths = {label: sum(f.size for f in form.fields) for label, form in self.by_layout.items()}
        exact = [n for n in newest_first if lengths[n] == fixed and self.by_layout[n].version == version]
        if self.asked in exact:
            return self.asked
        fitting = [label for label in newest_first if lengths[label] <= fixed]
        same_version = [label for label in fitting if self.by_layout[label].version == version]
        longest_first = sorted(same_version or fitting, key=lengths.__getitem__, reverse=True)
        return (exact or longest_first or newest_first[-1:])[0]

    def guess_payload_class(self, payload: bytes) -> type[Packet]:
        """Scapy's hook: treat the payload as another message.

        Strict checks apply if it is uncertain where the current message ends.
        """
        if self.payload_length(self.header()) is None:
            return certain_message(payload) if self.depth() < MAX_CHAIN else conf.raw_layer
        return super().guess_payload_class(payload)

    def line(self) -> str:
        """Return the summary text, without the addresses."""
        return f"{self.shown('type')} term {self.shown('term')}"

    def is_pre_vote(self) -> bool | None:
        """Whether the flag `pre_vote` is set; None if the layout or the capture lacks the flags."""
        flags = self.value("flags")
        return None if flags is None else bool(flags & "pre_vote")

    def flagged(self) -> str:
        """The flags that are set, formatted for the end of a summary line."""
        names = [name for name in self.shown("flags").split("+") if name not in ("", "?")]
        if self.value("disrupt_leader"):
            names.append("disrupt_leader")
        return "".join(f" {name.replace('_', '-')}" for name in names)
