"""Scapy layers for the requests and responses of dqlite's client protocol. The fields depend on the message type."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar

from scapy.config import conf
from scapy.fields import ConditionalField, Field
from scapy.layers.inet import TCP

from raft_dissect.layers.base import Raft
from raft_dissect.layers.fields import INTEGER_NAMES, TypeNumber, integer, named
from raft_dissect.layers.openings import CLIENT_EXCHANGE
from raft_dissect.layers.routes import may_be_response
from raft_dissect.util.escape import visible
from raft_dissect.wire import client_codec, client_table
from raft_dissect.wire.client_codec import Value
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from scapy.fields import AnyField
    from scapy.packet import Packet

    from raft_dissect.wire import table
    from raft_dissect.wire.client_table import ClientForm, ClientMessageType

_HEAD = {field.name: field for field in client_table.CLIENT_HEAD}
_TYPES = {bool: 11, int: 1, float: 2, str: 3, bytes: 4, type(None): 5}
"""The protocol's type number for each Python type."""
_LONGEST = 60


def _value(value: object) -> Value:
    return value if isinstance(value, Value) else Value(_TYPES[type(value)], value)  # type: ignore[arg-type]


def _values(values: Iterable[object]) -> tuple[Value, ...]:
    return tuple(map(_value, values))


def _rows(rows: Iterable[Iterable[object]]) -> tuple[tuple[Value, ...], ...]:
    return tuple(map(_values, rows))


_TUPLES: dict[str, Callable[[Any], tuple[Any, ...]]] = {
    "list": tuple,
    "parameters": _values,
    "parameters32": _values,
    "rows": _rows,
    "rows_before_error": _rows,
}
"""Converters from lists to tuples, by field kind. Scapy would expand a list into a set of packets."""


class Part(Field[Any, bytes]):
    """One body field as a Python number, string or tuple. The layer encodes all body fields together."""

    __slots__ = ["kind"]

    def __init__(self, field: table.Field) -> None:
        self.kind = field.kind
        super().__init__(field.name, None, "0s")

    def any2i(self, pkt: Packet | None, x: Any) -> Any:  # noqa: ARG002 - Scapy's signature
        """Convert Python lists and their values to the codec's types."""
        as_tuple = _TUPLES.get(self.kind)
        return as_tuple(x) if as_tuple is not None and x is not None else x

    def addfield(self, pkt: Packet, s: bytes, val: Any) -> bytes:  # noqa: ARG002 - Scapy's signature
        """Append nothing: the body is written as a whole."""
        return s

    def i2repr(self, pkt: Packet | None, x: Any) -> str:  # noqa: ARG002 - Scapy's signature
        """Return the value's `repr`, truncated if it is long."""
        text = repr([parameter.value for parameter in x]) if self.kind.startswith("parameters") and x else repr(x)
        return visible(text if len(text) <= _LONGEST else f"{text[:_LONGEST]}...")

    def randval(self) -> Any:
        """Return None: this field has no random value."""
        return None


def _is_set(name: str, packet: Packet) -> bool:
    return packet.getfieldval(name) is not None


def _type_name(field: table.Field, fields: Iterable[table.Field]) -> str:
    """Return the type for ls(). An integer can have different sizes in different messages."""
    if not field.size:
        return "TupleField" if field.kind in _TUPLES else "StrNullField"
    sizes = sorted({other.size for other in fields if other.name == field.name})
    return "Or".join(INTEGER_NAMES[size] for size in sizes) + "Field"


def _parts(messages: Iterable[ClientMessageType]) -> list[AnyField]:
    """Return one conditional field for each field name in the bodies of `messages`."""
    fields = [field for kind in messages for form in kind.forms for field in form.fields if field.kind != "unused"]
    found = {field.name: field for field in fields}
    return [
        ConditionalField(named(Part, _type_name(field, fields))(field), partial(_is_set, name))
        for name, field in found.items()
    ]


class _Message(Raft):
    """A header and a body. A dissected message that is not modified rebuilds to the same bytes."""

    messages: ClassVar[dict[int, ClientMessageType]] = {}
    is_request = True
    exchange = CLIENT_EXCHANGE

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **fields: Any) -> type[Packet]:  # noqa: ARG003 - Scapy's
        """Scapy's hook: always use this class."""
        return cls

    def do_dissect(self, s: bytes) -> bytes:
        """Scapy's hook: set the fields and return the remaining bytes. A malformed body is left undissected."""
        self.raw_packet_cache, self.raw_packet_cache_fields = b"", {}
        if len(s) < client_table.CLIENT_HEAD_LENGTH:
            return s
        words, type_, schema, _ = client_codec.HEAD.unpack_from(s)
        end = client_table.CLIENT_HEAD_LENGTH + words * 8
        decode = client_codec.decode_request if self.is_request else client_codec.decode_response
        try:
            self.fields.update(decode(type_, schema, s[client_table.CLIENT_HEAD_LENGTH : end]))
        except MalformedError:
            return s
        self.fields.update(type=type_, schema=schema)
        self.explicit = 1
        self.raw_packet_cache = s[:end]
        return s[end:]

    def self_build(self) -> bytes:
        """Scapy's hook: encode this layer. Raises KeyError for fields that the message type does not have."""
        if self.raw_packet_cache is not None:
            return bytes(self.raw_packet_cache)
        type_, schema = self.getfieldval("type"), self.getfieldval("schema")
        given = {name: value for name, value in self.fields.items() if name not in _HEAD and value is not None}
        encode = client_codec.encode_request if self.is_request else client_codec.encode_response
        return encode(type_, _completed(self.messages[type_].forms, schema, given), schema=schema)

    def guess_payload_class(self, payload: bytes) -> type[Packet]:
        """Scapy's hook: the payload is another message from the same side, such as more rows, or Raw."""
        return type(self) if are_messages(payload, is_request=self.is_request) else conf.raw_layer

    def line(self) -> str:
        """Return the message name, with the SQL or the error message."""
        detail = self.fields.get("sql") or self.fields.get("message") or ""
        return visible(f"{type(self).__name__} {self.messages[self.getfieldval('type')].name} {detail}".rstrip())


def _completed(forms: Iterable[ClientForm], schema: int, given: dict[str, Any]) -> dict[str, Any]:
    """Fill in `given` with empty values so that it matches the shortest form that has all the given fields."""
    fitting = [form.fields for form in forms if form.schema == schema]
    fitting = [fields for fields in fitting if given.keys() <= {field.name for field in fields}]
    if not fitting:
        return given
    shortest = min(fitting, key=len)
    empty = {field.name: _empty_value(field) for field in shortest if field.kind != "unused"}
    return {**empty, **given}


def _empty_value(field: table.Field) -> Any:
    if field.name == "end":
        return client_table.ROWS_DONE
    return 0 if field.size else "" if field.kind == "text" else ()


class DqliteRequest(_Message):
    """A client request: `DqliteRequest(type="EXEC_SQL", sql="INSERT INTO t VALUES (?)", parameters=[1])`."""

    name = "DqliteRequest"
    messages: ClassVar[dict[int, ClientMessageType]] = {kind.number: kind for kind in client_table.REQUESTS}
    fields_desc: ClassVar[list[AnyField]] = [
        integer(TypeNumber, _HEAD["type"], names={kind.number: kind.name for kind in client_table.REQUESTS}),
        integer(TypeNumber, _HEAD["schema"]),
        *_parts(client_table.REQUESTS),
    ]


class DqliteResponse(_Message):
    """A server's response: `DqliteResponse(type="FAILURE", code=5, message="database is locked")`."""

    name = "DqliteResponse"
    is_request = False
    messages: ClassVar[dict[int, ClientMessageType]] = {kind.number: kind for kind in client_table.RESPONSES}
    fields_desc: ClassVar[list[AnyField]] = [
        integer(TypeNumber, _HEAD["type"], names={kind.number: kind.name for kind in client_table.RESPONSES}),
        integer(TypeNumber, _HEAD["schema"]),
        *_parts(client_table.RESPONSES),
    ]

    def is_answer_to(self, request: Raft) -> bool:
        """Whether this is a FAILURE or the expected response type for the request, on the same connection."""
        if isinstance(request, DqliteResponse) or not may_be_response(self, request):
            return False
        type_, asked = self.getfieldval("type"), DqliteRequest.messages.get(request.getfieldval("type"))
        return type_ == client_table.FAILURE or (
            asked is not None and type_ == client_table.RESPONSE_NUMBERS[asked.answer]
        )


def are_messages(data: bytes, *, is_request: bool) -> bool:
    """Whether `data` consists entirely of valid requests, or entirely of valid responses."""
    decode = client_codec.decode_request if is_request else client_codec.decode_response
    start = 0
    while start + client_table.CLIENT_HEAD_LENGTH < len(data):
        words, type_, schema, extra = client_codec.HEAD.unpack_from(data, start)
        start += client_table.CLIENT_HEAD_LENGTH
        try:
            decode(type_, schema, data[start : start + words * 8])
        except MalformedError:
            return False
        if extra or not words:
            return False
        start += words * 8
    return start == len(data) > 0


def client_layer(data: bytes, below: Packet | None) -> type[Packet]:
    """Return the client protocol layer for a segment; Raw if it is neither a request nor a response.

    If the segment could be either, the side with the lower port is assumed to be the server. If there is no TCP layer
    to provide the ports, an ambiguous segment is Raw.
    """
    sides = [layer for layer in (DqliteRequest, DqliteResponse) if are_messages(data, is_request=layer.is_request)]
    if len(sides) == 2 and isinstance(below, TCP):
        return DqliteRequest if below.dport < below.sport else DqliteResponse
    return sides[0] if len(sides) == 1 else conf.raw_layer


def client_length(data: bytes) -> int:
    """Return the size in bytes of the request or response that appears to start here, or 0 if there is none.

    Type 0 is excluded, because its messages are so short that any small integer looks like one.
    """
    if len(data) < client_table.CLIENT_HEAD_LENGTH:
        return 0
    words, type_, schema, extra = client_codec.HEAD.unpack_from(data)
    known = type_ in DqliteRequest.messages or type_ in DqliteResponse.messages
    return client_table.CLIENT_HEAD_LENGTH + words * 8 if known and type_ and words and schema <= 1 and not extra else 0
