"""One packet socket, and the ring into which the kernel puts its packets.

Source: the kernel's Documentation/networking/packet_mmap.rst and linux/if_packet.h, for TPACKET_V3.

The status word of a block names its owner. The kernel fills a block, issues a write barrier, and sets TP_STATUS_USER.

Invariant: a block is accessed only after a load of its status has shown TP_STATUS_USER, and its status is cleared only
after the last access. A memory barrier follows that load and precedes that store. The status is cleared by a single
store, as an item of a typed memoryview: `struct.pack_into` stores twice, and could clear a block that the kernel has
refilled meanwhile.
"""

from __future__ import annotations

import errno
import mmap
import socket
import struct
from array import array
from typing import NamedTuple

from raft_dissect.capture.errors import CaptureError, UnavailableError
from raft_dissect.capture.interfaces.kernel_filter import empty_filter
from raft_dissect.capture.interfaces.permission import not_permitted
from raft_dissect.capture.interfaces.ring_scan import RingScan
from raft_dissect.capture.memory_barrier import memory_barrier
from raft_dissect.values.batches import PacketBlock

BLOCK_SIZE = 256 * 1024
"""Bytes per block: enough for the longest packet, but no more, since a block may hold only one packet."""
FEWEST_BLOCKS = 2
BLOCK_MILLISECONDS = 100
"""The block timeout. The kernel hands over a partly filled block after one or two timeout periods."""

_SOL_PACKET = 263
_ADD_MEMBERSHIP, _DROP_MEMBERSHIP = 1, 2
_RX_RING, _STATISTICS, _VERSION, _RESERVE = 5, 6, 10, 12
_SO_ATTACH_FILTER = 26
_PROMISCUOUS = 1
_TPACKET_V3 = 2
_ALL_PROTOCOLS = 3
_OURS = 1
"""TP_STATUS_USER: the block belongs to user space."""
_LOSING = 4
"""TP_STATUS_LOSING: packets were dropped since the statistics were last read."""
_FRAME_SIZE = 2048
_ROOM = 32
"""Headroom before each packet, for a VLAN tag or a LINKTYPE_LINUX_SLL2 header."""
_REQUEST = struct.Struct("=7I")
_BLOCK = struct.Struct("=8xIIII")
"""The block header: status, number of packets, offset of the first packet, and length."""
_STATUS_WORD, _BLOCK_WORDS = 2, BLOCK_SIZE // 4
_STATISTICS_FIELDS = struct.Struct("=III")
_TOO_LARGE = 1 << 32
_LARGE_BLOCK = 16 * 1024 * 1024
_HELD_PARTS = 4
"""While the kernel is dropping packets, blocks are returned to it in batches of a quarter of the ring."""


class PacketCounts(NamedTuple):
    """The counts of the packets that passed the filter."""

    taken: int
    """Packets that the kernel has put into the ring."""
    dropped: int


class Ring:
    """A packet socket and its ring. Capturing starts after `attach` and, for a single device, `bind`."""

    def __init__(self, name: str, size: int, *, cooked: bool = False, all_devices: bool = False) -> None:
        """Create a ring of about `size` bytes. `cooked` captures packets without their link-layer headers.

        `name` is used in error messages. Raises UnavailableError if capturing is not permitted, and CaptureError if
        there is not enough memory.
        """
        self._name = name
        self._blocks = max(size // BLOCK_SIZE, FEWEST_BLOCKS)
        self._next = 0
        self._held = 0
        """Blocks that were read but not yet returned to the kernel."""
        self._losing = 0
        """The number of upcoming blocks between which packets may have been dropped."""
        self.passed = 0
        """The number of packets in the blocks that were read."""
        self._taken = self._dropped = 0
        self._socket = _packet_socket(name, socket.SOCK_DGRAM if cooked else socket.SOCK_RAW, all_devices)
        try:
            self.attach(empty_filter())
            self._memory = self._open_ring()
            # Reset the counters, which include packets from before the filter was attached.
            self._socket.getsockopt(_SOL_PACKET, _STATISTICS, _STATISTICS_FIELDS.size)
        except BaseException:
            self._socket.close()
            raise
        self._view = memoryview(self._memory)
        self._statuses = self._view.cast("I")[_STATUS_WORD::_BLOCK_WORDS]
        # As in `CaptureFile.open`, raise glibc's mmap threshold so that block copies reuse their memory.
        bytes(_LARGE_BLOCK)

    def fileno(self) -> int:
        """Return the socket's descriptor, which is readable when a block is ready."""
        return self._socket.fileno()

    def scan(self, numbers: dict[int, int] | None, received: dict[int, int]) -> RingScan:
        return RingScan(self._view, numbers, received)

    def bind(self, device: str) -> None:
        """Capture on one device. Raises CaptureError."""
        try:
            self._socket.bind((device, _ALL_PROTOCOLS))
        except OSError as error:
            raise CaptureError(self._name, f"cannot capture on it: {error.strerror}") from error

    def attach(self, program: bytes) -> None:
        """Replace the socket's filter program."""
        code = array("B", program)
        address, size = code.buffer_info()
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", size // 8, address))

    def set_promiscuous(self, index: int) -> bool:
        """Put a device into promiscuous mode, which bridges require; return whether that succeeded."""
        request = struct.pack("iHH8x", index, _PROMISCUOUS, 0)
        try:
            self._socket.setsockopt(_SOL_PACKET, _ADD_MEMBERSHIP, request)
        except OSError:
            return False
        return True

    def counts(self) -> PacketCounts:
        fields = self._socket.getsockopt(_SOL_PACKET, _STATISTICS, _STATISTICS_FIELDS.size)
        packets, dropped, _freezes = _STATISTICS_FIELDS.unpack(fields)
        self._taken += packets - dropped
        self._dropped += dropped
        return PacketCounts(self._taken, self._dropped)

    def discard(self, unused: int) -> int:
        """Count all unread packets, plus `unused` packets that were already read, as dropped; return the total."""
        count = max(self.counts().taken - self.passed, 0) + unused
        self._taken -= count
        self._dropped += count
        return count

    def error(self) -> int:
        """Return and clear the socket's pending error; 0 if there is none."""
        return self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)

    @property
    def is_ready(self) -> bool:
        return self._is_ready(self._next)

    @property
    def is_filling(self) -> bool:
        """Whether at least a quarter of the ring is waiting to be read."""
        return self._is_ready((self._next + self._blocks // 4) % self._blocks)

    def take(self, scan: RingScan, file: int) -> list[PacketBlock]:
        """Read the next block, which must be ready, as one `PacketBlock` per run of packets with the same link type.

        The results are valid until the next call, and have no frame numbers yet. While the kernel is dropping packets,
        it fills a returned block immediately and then drops again, which would leave a gap after every block. To avoid
        this, blocks are returned to the kernel in batches during drops.
        """
        memory_barrier()  # acquire the status that `is_ready` has loaded
        begin = self._next * BLOCK_SIZE
        status, packets, first, length = _BLOCK.unpack_from(self._view, begin)
        scan.place, scan.left, scan.rows = begin + first, packets, 0
        runs = []
        while scan.left:
            before = scan.rows
            scan.run(begin)
            runs.append((before, scan.rows, scan.link_type))
        buffer = bytes(self._view[begin : begin + length])
        # The kernel flags only some of the affected blocks, so treat one full cycle of the ring as affected.
        self._losing = self._blocks if status & _LOSING else max(self._losing - 1, 0)
        is_short = self._losing or self._is_full
        self._next = (self._next + 1) % self._blocks
        self._held += 1
        if not is_short or self._held >= self._blocks // _HELD_PARTS or not self.is_ready:
            self._return_blocks()
        self.passed += packets
        blocks = [
            PacketBlock(scan.columns, start, end, buffer, link, 0, file) for start, end, link in runs if end > start
        ]
        for block in blocks:
            block.losing = self._losing > 0
        return blocks

    def close(self) -> None:
        """Free the ring. Any `RingScan` must have released its view."""
        self._statuses.release()
        self._view.release()
        self._memory.close()
        self._socket.close()

    @property
    def _is_full(self) -> bool:
        """Whether the kernel has no free block."""
        return self._is_ready((self._next - self._held - 1) % self._blocks)

    def _return_blocks(self) -> None:
        memory_barrier()  # release the blocks, which the scan has read and written
        for number in range(self._next - self._held, self._next):
            self._statuses[number % self._blocks] = 0
        self._held = 0

    def _is_ready(self, block: int) -> bool:
        return bool(self._statuses[block] & _OURS)

    def _open_ring(self) -> mmap.mmap:
        size = self._blocks * BLOCK_SIZE
        if size >= _TOO_LARGE:
            raise CaptureError(self._name, f"a ring of {size >> 20} MiB is too large; it must be less than 4 GiB")
        request = _REQUEST.pack(BLOCK_SIZE, self._blocks, _FRAME_SIZE, size // _FRAME_SIZE, BLOCK_MILLISECONDS, 0, 0)
        try:
            self._socket.setsockopt(_SOL_PACKET, _VERSION, _TPACKET_V3)
            self._socket.setsockopt(_SOL_PACKET, _RESERVE, _ROOM)
            self._socket.setsockopt(_SOL_PACKET, _RX_RING, request)
            return mmap.mmap(self._socket.fileno(), size)
        except OSError as error:
            if error.errno == errno.ENOMEM:
                problem = f"not enough memory for a ring of {size >> 20} MiB; reduce --ring-size"
                raise CaptureError(self._name, problem) from error
            problem = f"cannot create a packet ring: {error.strerror}"
            raise UnavailableError(self._name, problem) from error


def _packet_socket(name: str, kind: int, all_devices: bool) -> socket.socket:
    """Open a packet socket. A socket for one device has protocol 0, so that it receives nothing before `bind`."""
    protocol = socket.htons(_ALL_PROTOCOLS) if all_devices else 0
    try:
        return socket.socket(socket.AF_PACKET, kind | socket.SOCK_CLOEXEC, protocol)
    except PermissionError as error:
        raise not_permitted(name) from error
    except OSError as error:
        raise UnavailableError(name, f"this kernel has no packet sockets: {error.strerror}") from error
