"""Scapy fields that read and write the fields of the wire table."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from scapy.compat import bytes_encode
from scapy.fields import ConditionalField, EnumField, Field, FlagsField, PacketListField
from scapy.packet import Packet
from scapy.volatile import RandBin

from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.layers.structure import Element, Structure

_FORMATS = {1: "<B", 2: "<H", 4: "<I", 8: "<Q"}
INTEGER_NAMES = {1: "Byte", 2: "LEShort", 4: "LEInt", 8: "LELong"}
"""Scapy's names for little-endian integers, by size in bytes."""
_SHOWN = 32
"""Maximum bytes of entry or snapshot data that show() prints."""
MAX_ELEMENTS = 1 << 16
"""Maximum entries or servers per message that are dissected into packets (about 2 KB each).

The rest remain raw bytes.
"""
YES_NO = {0: "no", 1: "yes"}
_DEFAULTS = {"term": 1, "candidate_id": 1, "id": 1, "protocol": 1, "format": 1}
"""Defaults for the fields in which servers reject 0. All other numbers default to 0."""


class _Absent:
    """The value of a field whose bytes are missing."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "absent"


ABSENT = _Absent()


def named[F](base: type[F], name: str) -> type[F]:
    """Return a subclass that differs only in its name, because ls() shows nothing else of a field's type."""
    return type(name, (base,), {"__slots__": []})


def _pack(name: str, number: int, width: int) -> bytes:
    if not 0 <= number < 1 << 8 * width:
        raise OverflowError(f"{name} is {number}, which does not fit into {width} bytes")
    return number.to_bytes(width, "little")


class Integer(EnumField[int]):
    """A little-endian unsigned integer, sized by the wire table. Values that have a name are shown by name."""

    __slots__ = ["compute"]

    def __init__(
        self,
        field: table.Field,
        *,
        names: dict[int, str] | None = None,
        default: int | None = None,
        compute: Callable[[Any], int] | None = None,
    ) -> None:
        self.compute = compute
        if default is None and compute is None:
            default = _DEFAULTS.get(field.name, 0)
        super().__init__(field.name, default, names or {}, _FORMATS[field.size])

    def any2i_one(self, pkt: Packet | None, x: Any) -> int:
        """Convert a name to its number. Raises ValueError for an unknown name."""
        if isinstance(x, str) and x not in (self.s2i or ()):
            known = ", ".join(self.s2i or ()) or "only numbers"
            raise ValueError(f"{self.name} cannot be {x!r}; it can be: {known}")
        return super().any2i_one(pkt, x)

    def i2m(self, pkt: Packet | None, x: Any) -> int:
        """Return the number to write, computed from the rest of the packet if it is not set."""
        if x is None:
            return self.compute(pkt) if self.compute else 0
        return int(x)

    def addfield(self, pkt: Any, s: bytes, val: Any) -> bytes:
        """Append the number; raises OverflowError when it does not fit."""
        return s + _pack(self.name, self.i2m(pkt, val), pkt.width(self.name))

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, Any]:
        """Read the number, or ABSENT if it is truncated."""
        width = pkt.width(self.name)
        if len(s) < width:
            return s, ABSENT
        return s[width:], int.from_bytes(s[:width], "little")


class TypeNumber(Integer):
    """A number that identifies the message type. fuzz() leaves it unchanged."""

    def randval(self) -> Any:
        """Return None: a random type would turn the message into a different one."""
        return None


class Bits(FlagsField):
    """Named bits in a little-endian word."""

    def __init__(self, field: table.Field) -> None:
        names = [*field.bits, *(f"bit_{bit}" for bit in range(len(field.bits), 64))]
        super().__init__(field.name, 0, 8 * field.size, names)

    def any2i(self, pkt: Packet | None, x: Any) -> Any:
        """Also accept flag names with hyphens, as summaries print them."""
        return super().any2i(pkt, x.replace("-", "_") if isinstance(x, str) else x)

    def addfield(self, pkt: Any, s: Any, val: Any) -> bytes:
        """Append the word; raises OverflowError if a bit is out of range."""
        return bytes(s) + _pack(self.name, int(val or 0), pkt.width(self.name))

    def getfield(self, pkt: Any, s: Any) -> tuple[bytes, Any]:
        """Read the word, or ABSENT if it is truncated."""
        width = pkt.width(self.name)
        if len(s) < width:
            return s, ABSENT
        return s[width:], self.m2i(pkt, int.from_bytes(s[:width], "little"))


class BytesField(Field[Any, bytes]):
    """All remaining bytes. If the value is None, it is computed from the rest of the packet."""

    __slots__ = ["compute"]

    def __init__(self, name: str, default: Any = b"", compute: Callable[[Any], bytes] | None = None) -> None:
        self.compute = compute
        super().__init__(name, default, "0s")

    def any2i(self, pkt: Packet | None, x: Any) -> Any:  # noqa: ARG002 - Scapy's signature
        """Accept text as well as bytes."""
        return bytes_encode(x) if isinstance(x, str | bytearray | memoryview) else x

    def i2m(self, pkt: Packet | None, x: Any) -> bytes:
        """The bytes to write."""
        if x is None:
            return self.compute(pkt) if self.compute else b""
        return bytes_encode(x)

    def addfield(self, pkt: Packet, s: bytes, val: Any) -> bytes:
        """Append the bytes."""
        return s + self.i2m(pkt, val)

    def getfield(self, pkt: Packet, s: bytes) -> tuple[bytes, Any]:  # noqa: ARG002 - Scapy's signature
        """Consume all remaining bytes."""
        return b"", s

    def i2repr(self, pkt: Packet | None, x: Any) -> str:
        """Return the bytes for display. A long value is shown as its first bytes and its size."""
        if isinstance(x, bytes) and len(x) > _SHOWN:
            return f"{x[:_SHOWN]!r}... ({len(x)} bytes)"
        return super().i2repr(pkt, x)

    def randval(self) -> Any:
        """Return None: fuzz() skips the bytes that receivers ignore."""
        return None


class TextField(BytesField):
    """Text up to a NUL byte. The NUL belongs to the padding field that follows."""

    def getfield(self, pkt: Packet, s: bytes) -> tuple[bytes, Any]:  # noqa: ARG002 - Scapy's signature
        """Read up to the NUL byte, or to the end if there is none."""
        text = s.partition(b"\0")[0]
        return s[len(text) :], text


class TextNullField(BytesField):
    """NUL-terminated text. The NUL byte is not part of the value."""

    def addfield(self, pkt: Packet, s: bytes, val: Any) -> bytes:
        """Append the text and a NUL byte."""
        return s + self.i2m(pkt, val) + b"\0"

    def getfield(self, pkt: Packet, s: bytes) -> tuple[bytes, Any]:  # noqa: ARG002 - Scapy's signature
        """Read up to the NUL byte, or return ABSENT if there is none."""
        text, nul, rest = s.partition(b"\0")
        return (rest, text) if nul else (s, ABSENT)


class UnusedField(BytesField):
    """Unused bytes, sized by the wire table."""

    def __init__(self, field: table.Field, name: str) -> None:
        super().__init__(name, bytes(field.size))

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, Any]:
        """Read the bytes, or ABSENT if they are truncated."""
        width = pkt.width(self.name)
        return (s[width:], s[:width]) if len(s) >= width else (s, ABSENT)

    def i2repr(self, pkt: Packet | None, x: Any) -> str:
        """Return the bytes as hexadecimal digits."""
        return x.hex() if isinstance(x, bytes) else super().i2repr(pkt, x)


class ContentField(BytesField):
    """Bytes that may hold a nested structure, in which case the value is a packet."""

    holds_packets = 1
    ismutable = True

    def randval(self) -> Any:
        """Return random bytes, unless the field's default value is a packet."""
        return None if isinstance(self.default, Packet) else RandBin()


class ListField(PacketListField):
    """A counted list of structures. If the data is truncated, the list has fewer items than the count."""

    __slots__ = ["count", "element"]

    def __init__(self, name: str, element: type[Element], count: Callable[[Any], int | None]) -> None:
        self.element = element
        self.count = count
        super().__init__(name, [], element)

    def getfield(self, pkt: Packet, s: bytes) -> tuple[bytes, Any]:
        """Read the complete structures, at most MAX_ELEMENTS."""
        found: list[Packet] = []
        count = min(self.count(pkt) or 0, MAX_ELEMENTS)
        start = 0
        end = self.element.end_of(s, start)
        while len(found) < count and end:
            found.append(self.element(s[start:end], _parent=pkt))
            start = end
            end = self.element.end_of(s, start)
        return s[start:], found


class LayoutField(Field[Any, bytes]):
    """A pseudo-field for the message's layout. It takes no bytes on the wire, but selects the other fields."""

    def __init__(self) -> None:
        super().__init__("layout", None, "0s")

    def any2i(self, pkt: Any, x: Any) -> Any:
        """Accept a layout that supports this message; raises ValueError for any other layout."""
        if pkt is not None and x is not None and x not in pkt.by_layout:
            raise ValueError(f"{pkt.name} has no layout {x!r}; it has: {', '.join(pkt.by_layout)}")
        return x

    def addfield(self, pkt: Packet, s: bytes, val: Any) -> bytes:  # noqa: ARG002 - Scapy's signature
        """Append nothing."""
        return s

    def i2repr(self, pkt: Any, x: Any) -> str:  # noqa: ARG002 - Scapy's signature
        """Return the ranges of layouts that have the same fields as this message."""
        labels = [layout.label for layout in table.LAYOUTS]
        shared = [label in pkt.form.layouts for label in labels]
        starts = [i for i, here in enumerate(shared) if here and not (i and shared[i - 1])]
        ranges = []
        for start in starts:
            end = start
            while end + 1 < len(labels) and shared[end + 1]:
                end += 1
            ranges.append(labels[start] if start == end else f"{labels[start]}..{labels[end]}")
        return ", ".join(ranges)

    def randval(self) -> Any:
        """Return None: this field has no random value."""
        return None


class ConditionalPart(ConditionalField):
    """A field that can be absent: not in the layout, not captured, or set to None to omit it.

    An absent field is stored as ABSENT in the packet's `fields`, and attribute access returns None.
    """

    def __init__(self, fld: Field[Any, Any]) -> None:
        super().__init__(fld, self._is_present)

    def _is_present(self, pkt: Any) -> bool:
        return pkt.has(self.fld.name) and pkt.getfieldval(self.fld.name) is not ABSENT

    def any2i(self, pkt: Packet | None, x: Any) -> Any:
        """Convert None to ABSENT, which omits the field, unless the field computes its own value."""
        if x is ABSENT or (x is None and getattr(self.fld, "compute", None) is None):
            return ABSENT
        return self.fld.any2i(pkt, x)

    def getfield(self, pkt: Packet, s: bytes) -> tuple[bytes, Any]:
        """Read the field, even if it is currently marked as absent."""
        return self.fld.getfield(pkt, s)


class ConditionalLeftover(ConditionalPart):
    """Bytes that show() prints only if they are present and not all zero."""

    def _is_present(self, pkt: Any) -> bool:
        value = pkt.getfieldval(self.fld.name)
        return bool(value) and value is not ABSENT and any(bytes(value))

    def i2h(self, pkt: Packet | None, val: Any) -> Any:
        """Return the bytes, even if show() hides them."""
        return None if val is ABSENT else self.fld.i2h(pkt, val)

    def addfield(self, pkt: Packet, s: bytes, val: Any) -> bytes:
        """Append the bytes, even if show() hides them."""
        return s if val is ABSENT else self.fld.addfield(pkt, s, val)


def integer(base: type[Integer], field: table.Field, names: dict[int, str] | None = None, **options: Any) -> Integer:
    """Return an integer field that ls() shows like Scapy's own, such as LELongField or ByteEnumField."""
    name = f"{INTEGER_NAMES[field.size]}{'Enum' if names else ''}Field"
    return named(base, name)(field, names=names, **options)


def unused(field: table.Field, name: str) -> UnusedField:
    """Return a field of unused bytes that ls() shows with its size."""
    return named(UnusedField, f"Unused{field.size}ByteField")(field, name)


def part(
    field: table.Field,
    *,
    names: dict[int, str] | None = None,
    default: int | None = None,
    compute: Callable[[Structure], int] | None = None,
) -> ConditionalPart:
    """Return the Scapy field for a fixed-size field of the wire table."""
    if field.kind == "bits":
        return ConditionalPart(named(Bits, f"{INTEGER_NAMES[field.size]}FlagsField")(field))
    if field.kind == "unused":
        return ConditionalPart(unused(field, field.name))
    if field.kind == "boolean":
        names = YES_NO
    return ConditionalPart(integer(Integer, field, names, default=default, compute=compute))
