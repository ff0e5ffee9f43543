"""The output formats: the headers, interface descriptions and statistics around the packet records.

Sources: draft-ietf-opsawg-pcap, with nanoseconds; draft-ietf-opsawg-pcapng.
"""

from __future__ import annotations

import os
import struct
import sys
from abc import ABC, abstractmethod
from collections import deque
from typing import TYPE_CHECKING, cast

from raft_dissect.capture.drops import interval
from raft_dissect.capture.encoding import (
    COMMENT,
    END_OF_OPTIONS,
    NAME,
    NANOSECONDS,
    drop_block,
    interface_block,
    option,
    pcap_header,
    pcapng_block,
    process_event_block,
    section_block,
    statistics_block,
)
from raft_dissect.capture.interfaces.names import CapturedInterface
from raft_dissect.capture.pcapng_blocks import EVENTS_INTERFACE
from raft_dissect.capture.record_writing import (
    BLOCK_AROUND,
    MAX_OPTIONS,
    RECORD_AROUND,
    enhanced_packets,
    pcap_records,
)
from raft_dissect.values import ProcessEvent, TimePassed

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.interfaces.ring_scan import RingColumns
    from raft_dissect.values import CaptureProblem
    from raft_dissect.values.batches import PacketBlock

_OS, _APPLICATION = 3, 4
_DESCRIPTION = 3
_RECEIVED, _DROPPED = 4, 7
"""isb_ifrecv and isb_osdrop. Packets are dropped by the kernel when its buffer is full, not by the interface."""
_MAX_DROPS = 16
_PROCESS_AND_THREAD = 8
_PROCESS, _PROCESS_NAME, _PROCESS_BLOCK = 0x80000001, 2, 0x8001
"""Apple's process information block, its name option, and the packet option that refers to the block.

Wireshark 4.6 and later display this information. Older versions show the process as the interface.
"""


class Format(ABC):
    @abstractmethod
    def around(self, interface: int) -> int:
        """Return the overhead in bytes of a record for a packet from `interface`."""

    @abstractmethod
    def begin(self) -> bytes:
        """Return the header of a new file, and reset the per-file state."""

    @abstractmethod
    def records(self, block: PacketBlock, row: int, end: int) -> tuple[bytes, int]:
        """Encode packets from `row` up to at most `end`, and return the encoded bytes and the next row."""

    @abstractmethod
    def end(self, time_ns: int) -> bytes:
        """Return the trailer of a file."""

    def process_record(self, item: ProcessEvent | TimePassed) -> bytes:  # noqa: ARG002 - it depends on the format
        """Encode a process event, or a marker that the recording is still running; empty if the format lacks them."""
        return b""

    def drop_record(self, problem: CaptureProblem) -> bytes:  # noqa: ARG002 - it depends on the format
        """Encode a drop report; empty if the format lacks them, or if it is deferred until the file's first packets."""
        return b""

    def takes(self, link_type: int) -> bool:  # noqa: ARG002 - it depends on the format
        return True


class Pcap(Format):
    """The classic format, for one link type."""

    def __init__(self, link_type: int) -> None:
        self._link_type = link_type

    def around(self, interface: int) -> int:  # noqa: ARG002 - used by pcapng
        return RECORD_AROUND

    def begin(self) -> bytes:
        return pcap_header(self._link_type)

    def records(self, block: PacketBlock, row: int, end: int) -> tuple[bytes, int]:
        return pcap_records(cast("RingColumns", block.columns), row, end, block.buffer), end

    def end(self, time_ns: int) -> bytes:  # noqa: ARG002 - used by pcapng
        return b""

    def takes(self, link_type: int) -> bool:
        return link_type == self._link_type


class Pcapng(Format):
    """The pcapng format, with interface names and statistics."""

    def __init__(self, capture: Capturing, ports: Collection[int] | None) -> None:
        """`ports` are the Raft ports to which the analysis is restricted, if any."""
        self._capture = capture
        self._ports = ports
        self._latest: tuple[int, int] | None = None
        """The number and link type of the interface that was described last."""
        self._interfaces = self._processes = 0
        self._ids: dict[int, dict[int, tuple[int, bytes]]] = {}
        """Each interface's number in the file and packet options, keyed by link type and number in the capture."""
        self._drops: deque[CaptureProblem] = deque(maxlen=_MAX_DROPS)
        """The latest drop reports. Each file repeats those that overlap it in time, to be self-contained."""
        self._has_packets = False
        self._inspected: ProcessEvent | None = None
        """The latest inspection. Each later file repeats its member list."""
        self._last_ns = 0

    def around(self, interface: int) -> int:
        return BLOCK_AROUND + MAX_OPTIONS * bool(self._capture.names[interface].process)

    def begin(self) -> bytes:
        self._interfaces = self._processes = 0
        self._ids.clear()
        self._has_packets = False
        options = option(_OS, sys.platform.encode()) + option(_APPLICATION, b"raft_dissect")
        section = section_block(options, self._ports)
        link_type = self._capture.process_link_type
        if link_type is None:  # time markers need an interface, even if no packet follows
            return section if self._latest is None else section + self._add_interface(*self._latest)
        self._interfaces = 1
        section += self._description(CapturedInterface(EVENTS_INTERFACE, 0), link_type)
        if self._inspected is not None:
            section += process_event_block(self._inspected.shifted(self._last_ns - self._inspected.time_ns))
        return section

    def process_record(self, item: ProcessEvent | TimePassed) -> bytes:
        if self._capture.process_link_type is None and not (isinstance(item, TimePassed) and self._interfaces):
            return b""
        self._last_ns = item.time_ns
        if isinstance(item, ProcessEvent) and item.facts is not None:
            self._inspected = item._replace(facts=item.facts.lasting())
        return process_event_block(item)

    def drop_record(self, problem: CaptureProblem) -> bytes:
        self._drops.append(problem)
        return drop_block(problem) if self._has_packets else b""

    def records(self, block: PacketBlock, row: int, end: int) -> tuple[bytes, int]:
        """Encode Enhanced Packet Blocks, preceded by the interface's description on its first use."""
        columns = cast("RingColumns", block.columns)
        ids = self._ids.setdefault(block.link_type, {})
        number = columns.interfaces[row]
        description = b"" if number in ids else self._add_interface(number, block.link_type)
        if not self._has_packets:
            self._has_packets = True
            description += b"".join(drop_block(drop) for drop in self._drops if interval(drop)[1] >= columns.times[row])
        packets, next_row = enhanced_packets(columns, row, end, block.buffer, ids)
        self._last_ns = columns.times[next_row - 1]
        return description + packets, next_row

    def end(self, time_ns: int) -> bytes:
        """Return the statistics of each interface in the file, counted since the start of the capture."""
        return self.process_record(TimePassed(time_ns)) + b"".join(
            self._statistics(ids[counts.number][0], time_ns, counts.received, counts.dropped)
            for ids in self._ids.values()
            for counts in self._capture.interface_statistics()
            if counts.number in ids
        )

    def _add_interface(self, number: int, link_type: int) -> bytes:
        """Assign the file's next number to an interface of the capture, and return its description."""
        interface, ids = self._capture.names[number], self._ids.setdefault(link_type, {})
        description, options = self._description(interface, link_type), b""
        if interface.process:
            description += _process(interface)
            options = _process_options(interface.process, self._processes)
            self._processes += 1
        ids[number] = self._interfaces, options
        self._interfaces += 1
        self._latest = number, link_type
        return description

    def _description(self, interface: CapturedInterface, link_type: int) -> bytes:
        options = option(NAME, _text(interface.title)) + NANOSECONDS
        if interface.description:
            options += option(_DESCRIPTION, _text(interface.description))
        return interface_block(link_type, options)

    def _statistics(self, number: int, time_ns: int, read: int, dropped: int | None) -> bytes:
        if dropped is None:
            total = sum(counts.dropped for counts in self._capture.statistics())
            comment = f"{total} packets were dropped in total; the count per interface is unknown"
            options = option(COMMENT, comment.encode())
        else:
            options = option(_RECEIVED, struct.pack("<Q", read + dropped)) + option(
                _DROPPED, struct.pack("<Q", dropped)
            )
        return statistics_block(number, time_ns, options)


def _process(interface: CapturedInterface) -> bytes:
    """Encode a process information block."""
    return pcapng_block(_PROCESS, struct.pack("<I", interface.process), option(_PROCESS_NAME, _text(interface.name)))


def _process_options(process: int, number: int) -> bytes:
    """Encode the packet options that refer to a process, whose block is the `number`th process block."""
    thread = 0  # the thread is irrelevant
    owner = option(_PROCESS_AND_THREAD, struct.pack("<II", process, thread))
    return owner + option(_PROCESS_BLOCK, struct.pack("<I", number)) + END_OF_OPTIONS


def _text(name: str) -> bytes:
    return os.fsencode(name).decode(errors="backslashreplace").encode()
