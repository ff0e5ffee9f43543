"""The block format of pcapng files, and plausibility checks for finding blocks after damage."""

from __future__ import annotations

import re
import struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.records import LARGEST_RECORD
from raft_dissect.capture.recovery import Rules

if TYPE_CHECKING:
    from collections.abc import Sequence

MAGIC = b"\x0a\x0d\x0d\x0a"
"""Type of the Section Header Block, the same in both byte orders: the first four bytes of a file."""

SECTION = 0x0A0D0D0A
INTERFACE = 1
PACKET = 2
SIMPLE_PACKET = 3
STATISTICS = 5
ENHANCED_PACKET = 6
SECRETS = 10
TLS_KEY_LOG = 0x544C534B
"""The secrets type of a Decryption Secrets Block that holds a TLS key log."""
COUNTED_AS_FRAMES = frozenset({9, 0x00000BAD, 0x40000BAD})
"""Blocks without a packet that Wireshark numbers like packets: systemd journal entries and custom blocks."""
EVENTS_INTERFACE = "raft_dissect process events"
"""The name of the packetless interface whose statistics blocks hold process events."""
PORTS_COMMENT = b"raft_dissect ports="
"""The start of the section comment that lists the Raft ports of a recording."""

SMALLEST_BLOCK = 12
BODY = 8
"""Offset of a block's body: after its type and its length."""
TRAILER_SIZE = 4

KNOWN_BLOCKS = frozenset({SECTION, *range(1, 11), 0x00000BAD, 0x40000BAD})
"""The block types that the specification defines. Only these are searched for after damage."""

_BYTE_ORDERS = {b"\x1a\x2b\x3c\x4d": ">", b"\x4d\x3c\x2b\x1a": "<"}

# Only a prefilter: the type, and a length that is a multiple of 4, not 0, and below 32 MiB. A section header can follow
# in either byte order. The search is several times faster if the pattern does not start with a zero, so for big-endian
# files it starts with the last byte of the type.
_TYPE = rb"[\x01-\x0a\xad]"
_LOW = b"[" + b"".join(b"\\x%02x" % low for low in range(0, 256, 4)) + b"]"
_LITTLE = _TYPE + rb"(?:[\x00\x0b]\x00[\x00\x40](?!\x00{4})" + _LOW + rb"..[\x00\x01]|\r\r\n)"
_BIG = _TYPE + rb"(?:(?<=[\x00\x40]\x00[\x00\x0b].)(?!\x00{4})[\x00\x01].." + _LOW + rb"|(?<=\n\r\r.))"
_PATTERNS = {"<": (_LITTLE, 0), ">": (_BIG, 3)}
"""By byte order: a pattern that matches every block in `KNOWN_BLOCKS`, and its offset within the block."""

MAX_INTERFACES = 65536
"""Maximum interfaces per section, to bound memory."""


class BlockLayout:
    """The fixed fields of each block type in one byte order, relative to the start of the block's body."""

    def __init__(self, order: str) -> None:
        self.order = order
        self.block = struct.Struct(order + "II")
        self.length = struct.Struct(order + "I")
        self.section = struct.Struct(order + "4xHHq")
        self.interface = struct.Struct(order + "HHI")
        self.enhanced = struct.Struct(order + "IIIII")
        self.enhanced_block = struct.Struct(order + "IIIIIII")
        """An Enhanced Packet Block, including its type and length."""
        self.packet = struct.Struct(order + "HHIIII")
        self.statistics = struct.Struct(order + "III")
        self.option = struct.Struct(order + "HH")
        self.seconds = struct.Struct(order + "q")


LAYOUTS = {order: BlockLayout(order) for order in "<>"}


class Interface(NamedTuple):
    """The settings of one interface. A packet's time is `ticks * multiplier // divisor + offset_ns`."""

    link_type: int
    snaplen: int
    multiplier: int
    divisor: int
    offset_ns: int


def section_layout(buffer: bytes, position: int) -> BlockLayout | None:
    """Return the layout for the byte order of the section header at `position`; None if its magic is invalid."""
    order = _BYTE_ORDERS.get(buffer[position + BODY : position + BODY + 4])
    return LAYOUTS[order] if order else None


def plausible_length(length: int) -> bool:
    return SMALLEST_BLOCK <= length <= LARGEST_RECORD and length % 4 == 0


def lengths_agree(buffer: bytes, start: int, stop: int) -> bool:
    """Whether the leading and trailing length fields of the block `buffer[start:stop]` are equal."""
    return buffer[start + 4 : start + 8] == buffer[stop - 4 : stop]


def search_rules(layout: BlockLayout, interfaces: Sequence[object | None]) -> Rules:
    """Return the rules for finding blocks after damage. In `interfaces`, None marks a damaged description."""
    pattern, lead = _PATTERNS[layout.order]
    return Rules(
        re.compile(pattern, re.DOTALL),  # compiled lazily: few captures are damaged
        lead,
        SMALLEST_BLOCK,
        lambda: _BlockChain(layout, interfaces),
        # A capture nested in a packet never chains into real blocks, because the packet's own trailer intervenes.
        lambda _buffer, _position: False,
        0,
    )


class _BlockChain:
    """Validates candidate blocks after damage. The first must be readable; later ones need only valid framing."""

    def __init__(self, layout: BlockLayout, interfaces: Sequence[object | None]) -> None:
        self._layout = layout
        self._interfaces = interfaces
        self._is_first = True

    def length(self, buffer: bytes, position: int) -> int:
        block_type, length = self._layout.block.unpack_from(buffer, position)
        if block_type == SECTION:
            layout = section_layout(buffer, position)
            if layout is None:
                return 0
            self._layout = layout
            _type, length = layout.block.unpack_from(buffer, position)
        return int(length) if block_type in KNOWN_BLOCKS and plausible_length(length) else 0

    def accept(self, buffer: bytes, position: int, length: int) -> bool:
        if not lengths_agree(buffer, position, position + length):
            return False
        is_first, self._is_first = self._is_first, False
        return not is_first or self._is_readable(buffer, position, length - SMALLEST_BLOCK)

    def _is_readable(self, buffer: bytes, position: int, size: int) -> bool:
        """Whether a block with a body of `size` bytes is valid for its type."""
        block_type, _length = self._layout.block.unpack_from(buffer, position)
        body = position + BODY
        if block_type == SECTION:
            return size >= 16 and bool(self._layout.section.unpack_from(buffer, body)[0] == 1)
        if block_type == INTERFACE:
            return size >= 8 and len(self._interfaces) < MAX_INTERFACES
        if block_type == SIMPLE_PACKET:
            return size >= 4 and self._knows(0)
        if block_type not in {PACKET, ENHANCED_PACKET}:
            return True
        if size < 20:
            return False
        fields = self._layout.packet if block_type == PACKET else self._layout.enhanced
        interface, *_times, captured, _original = fields.unpack_from(buffer, body)
        return captured <= size - 20 and self._knows(interface)

    def _knows(self, number: int) -> bool:
        return number < len(self._interfaces) and self._interfaces[number] is not None
