"""Reader of the pcapng format: sections in both byte orders, several interfaces, any time resolution.

Source: draft-ietf-opsawg-pcapng; the obsolete Packet Block is in its appendix.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from raft_dissect.capture.pcapng_blocks import (
    BODY,
    COUNTED_AS_FRAMES,
    ENHANCED_PACKET,
    EVENTS_INTERFACE,
    INTERFACE,
    KNOWN_BLOCKS,
    LAYOUTS,
    MAX_INTERFACES,
    PACKET,
    PORTS_COMMENT,
    SECRETS,
    SECTION,
    SIMPLE_PACKET,
    SMALLEST_BLOCK,
    STATISTICS,
    TLS_KEY_LOG,
    TRAILER_SIZE,
    BlockLayout,
    Interface,
    lengths_agree,
    plausible_length,
    search_rules,
    section_layout,
)
from raft_dissect.capture.pcapng_scan import scan_blocks
from raft_dissect.capture.records import LARGEST_RECORD, OF_PROCESS, RecordReader
from raft_dissect.values import Place, TlsSecrets
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.capture.inferred_events import InferredEvents
    from raft_dissect.capture.records import Item

_OPTION_END = 0
_OPTION_COMMENT = 1
_OPTION_NAME = 2
_OPTION_TSRESOL = 9
_OPTION_TSOFFSET = 14

_OWN_RECORD = re.compile(rb"dropped packets=|recording")
"""Matches the comments that a live capture stores in the statistics blocks of an ordinary interface."""
_PORTS = re.compile(re.escape(PORTS_COMMENT) + rb"(\d{1,5}(?:,\d{1,5})*)")
_LARGEST_OWN_HEADER = 4096
_PROCESS = re.compile(rb".*\[\d+\]", re.DOTALL)
"""Matches the interface names that `live --process` gives to processes."""
_LARGEST_TIME = 2**62
"""Maximum distance from the epoch in nanoseconds (146 years), so that time differences fit in 64 bits."""


class _DamagedBlockError(Exception):
    """A block is invalid or inconsistent. The message describes the defect."""


class _DamagedBodyError(_DamagedBlockError):
    """A block has a damaged body, but a known end."""


class _UnknownVersionError(_DamagedBlockError):
    """A section has an unknown format version."""


class PcapngReader(RecordReader):
    def __init__(self, file: int = 0) -> None:
        super().__init__(file)
        self._needed = SMALLEST_BLOCK
        # Either byte order works for the first block: the type of a section header is a palindrome.
        self._layout = LAYOUTS["<"]
        self._in_section = False
        self._interfaces: list[Interface | None] = []
        """The interfaces of the current section; None for one whose description is damaged."""
        self._event_interfaces: set[int] = set()
        self._processes = 0
        self._inferred: InferredEvents | None = None
        """Set as long as the file has contained exactly one process and no process events."""

    def _end_block(self, buffer: bytes, items: list[Item]) -> None:
        count = len(items)
        super()._end_block(buffer, items)
        if self._inferred is not None and len(items) > count:
            block = items[-1]
            if isinstance(block, PacketBlock) and block.is_from_process:
                items[-1:] = self._inferred.annotate(block)

    def _read_records(self, buffer: bytes, position: int, items: list[Item]) -> int:
        end = len(buffer)
        self._needed = SMALLEST_BLOCK
        try:
            while end - position >= SMALLEST_BLOCK:
                position = self._scan(buffer, position)
                if end - position < SMALLEST_BLOCK:
                    break
                block_type, length = self._layout.block.unpack_from(buffer, position)
                if block_type == SECTION:
                    self._layout = _section_layout(buffer, position)
                    block_type, length = self._layout.block.unpack_from(buffer, position)
                elif not self._in_section:
                    raise _DamagedBlockError("there is no section header at the start")
                if not plausible_length(length):
                    raise _DamagedBlockError(_impossible_length(block_type, length))
                stop = position + length
                if stop > end:
                    self._wait(position, block_type, length)
                    break
                if not lengths_agree(buffer, position, stop):
                    raise _DamagedBlockError(_lengths_differ(buffer, position, stop))
                self._read_block(block_type, buffer, position + BODY, stop - TRAILER_SIZE, items)
                if length > self._longest:
                    self._longest = length
                position = stop
        except _DamagedBlockError as damage:
            self._end_block(buffer, items)
            self._leave_block(buffer, position, damage, items)
        self._end_block(buffer, items)
        return position

    def _scan(self, buffer: bytes, position: int) -> int:
        """Read ordinary packets of the current link type in bulk, and return the offset after them."""
        before = self._rows
        self._rows, position, longest = scan_blocks(
            self._layout, self._interfaces, self._link_type, self._columns, before, buffer, position
        )
        self.frame += self._rows - before
        self._longest = max(self._longest, longest)
        return position

    def _wait(self, position: int, block_type: int, length: int) -> None:
        """Request the rest of the block at `position`. At the end of the file, check whether it really is a block."""
        self._needed = length
        if self._at_end and block_type not in KNOWN_BLOCKS and self.offset + position != self._accepted:
            detail = f"a block of the unknown type {block_type:#x} claims {length} bytes"
            rules = search_rules(self._layout, self._interfaces)
            self._search_behind(position, detail, position + 1, rules, is_certain=False)

    def _leave_block(self, buffer: bytes, position: int, damage: _DamagedBlockError, items: list[Item]) -> None:
        """Start searching after the damaged block at `position`, or stop if the rest cannot be interpreted."""
        if not self._in_section or isinstance(damage, _UnknownVersionError):
            items.append(self._stop("file_damaged", position, str(damage)))
            return
        block_type, length = self._layout.block.unpack_from(buffer, position)
        if block_type == SECTION:
            # The following blocks no longer belong to the previous section.
            self._event_interfaces.clear()
            self._interfaces = []
        known_end = isinstance(damage, _DamagedBodyError)
        if block_type == INTERFACE and known_end and len(self._interfaces) < MAX_INTERFACES:
            # A placeholder, so that later interfaces keep their numbers.
            self._interfaces.append(None)
        first = position + (length if known_end else 1)
        self._search_behind(position, str(damage), first, search_rules(self._layout, self._interfaces))

    def _read_block(self, block_type: int, buffer: bytes, start: int, stop: int, items: list[Item]) -> None:
        """Process the block whose body is `buffer[start:stop]`."""
        if block_type == ENHANCED_PACKET:
            _check_body("an Enhanced Packet Block", stop - start, 20)
            interface, high, low, captured, original = self._layout.enhanced.unpack_from(buffer, start)
            self._packet(interface, high << 32 | low, buffer, start + 20, stop, captured, original, items)
        elif block_type == PACKET:
            _check_body("a Packet Block", stop - start, 20)
            interface, _drops, high, low, captured, original = self._layout.packet.unpack_from(buffer, start)
            self._packet(interface, high << 32 | low, buffer, start + 20, stop, captured, original, items)
        elif block_type == SIMPLE_PACKET:
            self._simple_packet(buffer, start, stop, items)
        elif block_type == SECTION:
            self._open_section(buffer, start, stop)
        elif block_type == INTERFACE:
            self._end_block(buffer, items)  # events are inferred only while the file has a single process
            self._add_interface(buffer, start, stop)
        elif block_type == STATISTICS and (self._event_interfaces or _OWN_RECORD.search(buffer, start, stop)):
            self._take_record(buffer, start, stop, items)
        elif block_type == SECRETS:
            self._take_secrets(buffer, start, stop, items)
        elif block_type in COUNTED_AS_FRAMES:
            self._end_block(buffer, items)
            self.frame += 1

    def _packet(
        self,
        number: int,
        ticks: int,
        buffer: bytes,
        start: int,
        stop: int,
        captured: int,
        original: int,
        items: list[Item],
    ) -> None:
        link_type, _snaplen, multiplier, divisor, offset_ns = self._interface(number)
        if captured > stop - start:
            raise _DamagedBodyError(
                f"the block of frame {self.frame + 1} claims {captured} captured bytes and has {stop - start}"
            )
        time_ns = ticks * multiplier // divisor + offset_ns
        if not -_LARGEST_TIME <= time_ns < _LARGEST_TIME:
            raise _DamagedBodyError(f"the time of frame {self.frame + 1} is more than 146 years from 1970")
        self._add_packet(link_type, buffer, start, captured, original, time_ns, items)

    def _simple_packet(self, buffer: bytes, start: int, stop: int, items: list[Item]) -> None:
        """Read a Simple Packet Block. It has no timestamp, belongs to the first interface, and obeys its snaplen."""
        _check_body("a Simple Packet Block", stop - start, 4)
        interface = self._interface(0)
        (original,) = self._layout.length.unpack_from(buffer, start)
        captured = min(original, interface.snaplen or original)
        start += 4
        if captured > stop - start:
            raise _DamagedBodyError(
                f"the block of frame {self.frame + 1} should hold {captured} bytes and has {stop - start}"
            )
        self._add_packet(interface.link_type, buffer, start, captured, original, 0, items)

    def _add_packet(
        self, link_type: int, buffer: bytes, start: int, captured: int, original: int, time_ns: int, items: list[Item]
    ) -> None:
        """Add a packet to the columns. Each `PacketBlock` holds packets of only one link type."""
        if link_type != self._link_type:
            self._end_block(buffer, items)
            self._link_type = link_type
        columns, row = self._columns, self._rows
        if row == columns.room:
            columns.grow()
        columns.starts[row] = start
        columns.captured[row] = captured
        columns.originals[row] = original
        columns.times[row] = time_ns
        self._rows = row + 1
        self.frame += 1

    def _take_secrets(self, buffer: bytes, start: int, stop: int, items: list[Item]) -> None:
        """Emit a TLS key log. Secrets of other protocols are ignored."""
        if stop - start < self._layout.block.size:
            return  # too short to hold any secret
        kind, length = self._layout.block.unpack_from(buffer, start)
        start += self._layout.block.size
        if kind == TLS_KEY_LOG:
            self._end_block(buffer, items)
            items.append(TlsSecrets(buffer[start : min(start + length, stop)]))

    def _take_record(self, buffer: bytes, start: int, stop: int, items: list[Item]) -> None:
        """Read the process event, the time marker or the report of dropped packets in an Interface Statistics Block."""
        from raft_dissect.capture.drops import decode_drop  # imported lazily: few files record drops
        from raft_dissect.capture.process_records import decode_record

        _check_body("an Interface Statistics Block", stop - start, self._layout.statistics.size)
        number, high, low = self._layout.statistics.unpack_from(buffer, start)
        if number not in self._event_interfaces and not _OWN_RECORD.search(buffer, start, stop):
            return
        interface = self._interface(number)
        time_ns = (high << 32 | low) * interface.multiplier // interface.divisor + interface.offset_ns
        if not -_LARGEST_TIME <= time_ns < _LARGEST_TIME:
            raise _DamagedBodyError("the time of a process event is more than 146 years from 1970")
        options = _options(self._layout, buffer, start + self._layout.statistics.size, stop)
        self._end_block(buffer, items)
        comment, place = options.get(_OPTION_COMMENT, b""), Place(time_ns, self.frame, self.file)
        if drop := decode_drop(comment, place):
            items.append(drop)
        elif number in self._event_interfaces or comment == b"recording":
            items.append(decode_record(comment, place))

    def _interface(self, number: int) -> Interface:
        if number >= len(self._interfaces):
            raise _DamagedBodyError(
                f"the block of frame {self.frame + 1} names interface {number}; "
                f"its section describes {len(self._interfaces)}"
            )
        interface = self._interfaces[number]
        if interface is None:
            raise _DamagedBodyError(
                f"the block of frame {self.frame + 1} names interface {number}, whose description is damaged"
            )
        return interface

    def _open_section(self, buffer: bytes, start: int, stop: int) -> None:
        _check_body("a Section Header Block", stop - start, 16)
        major, minor, _length = self._layout.section.unpack_from(buffer, start)
        if major != 1:
            raise _UnknownVersionError(f"pcapng version {major}.{minor} is unknown; 1.0 is expected")
        self._in_section = True
        self._event_interfaces.clear()
        self._interfaces = []

    def _add_interface(self, buffer: bytes, start: int, stop: int) -> None:
        _check_body("an Interface Description Block", stop - start, 8)
        if len(self._interfaces) == MAX_INTERFACES:
            raise _DamagedBodyError(f"a section describes more than {MAX_INTERFACES} interfaces")
        link_type, _reserved, snaplen = self._layout.interface.unpack_from(buffer, start)
        options = _options(self._layout, buffer, start + 8, stop)
        multiplier, divisor = _resolution(options.get(_OPTION_TSRESOL, b"\x06"))
        offset_ns = _offset(self._layout, options.get(_OPTION_TSOFFSET, bytes(8)))
        name = options.get(_OPTION_NAME, b"")
        if name == EVENTS_INTERFACE.encode():
            self._event_interfaces.add(len(self._interfaces))
        elif _PROCESS.fullmatch(name):
            link_type |= OF_PROCESS
            self._add_process()
        self._interfaces.append(Interface(link_type, snaplen, multiplier, divisor, offset_ns))

    def _add_process(self) -> None:
        from raft_dissect.capture.inferred_events import InferredEvents  # imported lazily: few files need it

        self._processes += 1
        self._inferred = InferredEvents() if self._processes == 1 and not self._event_interfaces else None


def recorded_ports(peek: Callable[[int], bytes]) -> frozenset[int]:
    """Return the Raft ports that a file's first section header lists. `peek` returns at least that many first bytes."""
    head = peek(SMALLEST_BLOCK)
    length = int.from_bytes(head[4:BODY], "little")
    match = _PORTS.search(peek(length), 0, length) if length <= _LARGEST_OWN_HEADER else None
    ports = frozenset(map(int, match[1].split(b","))) if match else frozenset()
    return ports if all(0 < port < 1 << 16 for port in ports) else frozenset()


def _section_layout(buffer: bytes, position: int) -> BlockLayout:
    layout = section_layout(buffer, position)
    if layout is None:
        mark = buffer[position + BODY : position + BODY + 4]
        raise _DamagedBlockError(f"the section header has the invalid byte-order magic {mark.hex(' ')}")
    return layout


def _impossible_length(block_type: int, length: int) -> str:
    return (
        f"a block of type {block_type:#x} claims {length} bytes; "
        f"expected a multiple of 4 from {SMALLEST_BLOCK} to {LARGEST_RECORD}"
    )


def _lengths_differ(buffer: bytes, position: int, stop: int) -> str:
    first, second = buffer[position + 4 : position + 8], buffer[stop - 4 : stop]
    return f"a block has the length {first.hex(' ')} at its start and {second.hex(' ')} at its end"


def _check_body(name: str, size: int, smallest: int) -> None:
    if size < smallest:
        raise _DamagedBodyError(f"{name} has a body of {size} bytes; it needs at least {smallest}")


def _options(layout: BlockLayout, buffer: bytes, start: int, stop: int) -> dict[int, bytes]:
    """Return a block's options by code. If an option is repeated, the last one wins."""
    options: dict[int, bytes] = {}
    while stop - start >= layout.option.size:
        code, length = layout.option.unpack_from(buffer, start)
        if code == _OPTION_END:
            break
        start += layout.option.size
        if length > stop - start:
            raise _DamagedBodyError(f"option {code} of an interface is longer than its block")
        options[code] = buffer[start : start + length]
        start += (length + 3) & ~3
    return options


def _resolution(value: bytes) -> tuple[int, int]:
    """Return the nanoseconds per timestamp unit as a fraction, from an if_tsresol option."""
    if len(value) != 1:
        raise _DamagedBodyError(f"the if_tsresol option of an interface has {len(value)} bytes, not 1")
    exponent = value[0] & 0x7F
    if value[0] & 0x80:
        return 1_000_000_000, 2**exponent
    return (10 ** (9 - exponent), 1) if exponent <= 9 else (1, 10 ** (exponent - 9))


def _offset(layout: BlockLayout, value: bytes) -> int:
    """Return the nanoseconds to add to every timestamp, from an if_tsoffset option."""
    if len(value) != layout.seconds.size:
        raise _DamagedBodyError(f"the if_tsoffset option of an interface has {len(value)} bytes, not 8")
    (seconds,) = layout.seconds.unpack(value)
    return int(seconds) * 1_000_000_000
