"""Structure-aware mutation of captures: the file stays valid, while packets and the fields in them change."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.pcapng_blocks import EVENTS_INTERFACE

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from random import Random

_SECTION = struct.pack("<IIIHHqI", 0x0A0D0D0A, 28, 0x1A2B3C4D, 1, 0, -1, 28)
_INTERFACE, _STATISTICS, _PACKET = 1, 5, 6
_PACKET_HEADER = struct.Struct("<5I")
_EVENT_HEADER = struct.Struct("<3I2H")
_PROCESS_NAME, _EVENTS_NAME = b"lxd[4711]", EVENTS_INTERFACE.encode()
_RAW = 101
PROCESS = 0xFFFF
"""The pseudo link type of a file from `live --process`."""
_TCP_OFFSETS = {1: 14, _RAW: 0, PROCESS: 0, 113: 16, 276: 20}
"""Length of the link header, by link type."""
_LINK_TYPES = (0, 1, 12, 101, 108, 113, 228, 229, 276)
_BOUNDARIES = (0, 1, 2, 3, *(2**bits + step for bits in (7, 8, 15, 16, 31, 32, 62, 63, 64) for step in (-2, -1, 0)))
_SHIFTS_NS = (1, 10**6, 10**8, 10**9, 5 * 10**9, 10**11, 10**13, 10**16, 10**18, 2**62)


class Frame(NamedTuple):
    time_ns: int
    data: bytes
    length: int
    """The length on the wire."""
    is_event: bool = False
    """Whether `data` is the text of a process event instead of a packet."""


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % 4)


def _block(type_: int, body: bytes) -> bytes:
    size = struct.pack("<I", len(_padded(body)) + 12)
    return struct.pack("<I", type_) + size + _padded(body) + size


def _interface(link_type: int, name: bytes) -> bytes:
    nanoseconds = struct.pack("<HHB3x", 9, 1, 9)
    return _block(_INTERFACE, struct.pack("<HHIHH", link_type, 0, 0, 2, len(name)) + _padded(name) + nanoseconds)


def encode(link_type: int, frames: Sequence[Frame]) -> bytes:
    """A pcapng file of these frames."""
    parts = [_SECTION, _interface(_RAW, _PROCESS_NAME) if link_type == PROCESS else _interface(link_type, b"eth0")]
    if any(frame.is_event for frame in frames):
        parts.append(_interface(_RAW, _EVENTS_NAME))
    for time_ns, data, length, is_event in frames:
        high, low = divmod(time_ns % 2**64, 2**32)
        if is_event:
            parts.append(_block(_STATISTICS, _EVENT_HEADER.pack(1, high, low, 1, len(data)) + data))
        else:
            parts.append(_block(_PACKET, _PACKET_HEADER.pack(0, high, low, len(data), length) + data))
    return b"".join(parts)


def decode(file: bytes) -> tuple[int, list[Frame]]:
    """The link type and the frames of a file from `encode`, up to where it is cut."""
    link_type, frames, offset = None, [], 0
    while offset + 8 + _PACKET_HEADER.size <= len(file):
        type_, size = struct.unpack_from("<II", file, offset)
        body = file[offset + 8 : offset + max(size, 8 + _PACKET_HEADER.size)]
        offset += max(size, 12)
        if type_ == _INTERFACE and link_type is None:
            link_type = PROCESS if _PROCESS_NAME in body else int.from_bytes(body[:2], "little")
        elif type_ == _PACKET:
            _, high, low, captured, length = _PACKET_HEADER.unpack_from(body)
            frames.append(Frame(high << 32 | low, body[_PACKET_HEADER.size :][:captured], length))
        elif type_ == _STATISTICS:
            _, high, low, _, length = _EVENT_HEADER.unpack_from(body)
            frames.append(Frame(high << 32 | low, body[_EVENT_HEADER.size :][:length], length, is_event=True))
    return link_type or 0, frames


def payload_offset(link_type: int, data: bytes) -> int:
    """Where the TCP payload of a plain IPv4 or IPv6 packet begins; 0 for other packets."""
    ip = _TCP_OFFSETS.get(link_type)
    if ip is None or len(data) < ip + 40:
        return 0
    tcp = ip + (40 if data[ip] >> 4 == 6 else 4 * (data[ip] & 15))
    return tcp + 4 * (data[tcp + 12] >> 4) if tcp + 20 <= len(data) else 0


class CaptureMutator:
    """Applies a few random mutations to a capture."""

    def __init__(self, file: bytes, random: Random, mutate_bytes: Callable[[bytes, int], bytes]) -> None:
        """`mutate_bytes` is libFuzzer's own mutator, which knows the constants that the code compares with."""
        self._link_type, self._frames = decode(file)
        self._random = random
        self._mutate_bytes = mutate_bytes

    def mutated(self) -> bytes:
        weights = {
            self._message_field: 30,
            self._field_of_all: 6,
            self._page_field: 10,
            self._payload_bytes: 12,
            self._header_field: 12,
            self._packet_bytes: 4,
            self._drop: 6,
            self._repeat: 4,
            self._move: 4,
            self._truncate: 4,
            self._shift_time: 8,
            self._change_link_type: 0.2,
        }
        count = self._random.choice((1, 1, 2, 4, 8))
        for mutation in self._random.choices(list(weights), list(weights.values()), k=count):
            if self._frames:
                mutation(self._random.randrange(len(self._frames)))
        return encode(self._link_type, self._frames)

    def _with_payload(self, index: int) -> tuple[int, int, int]:
        """The next frame that has a payload, with the payload's offset and size."""
        for step in range(len(self._frames)):
            found = (index + step) % len(self._frames)
            data = self._frames[found].data
            start = payload_offset(self._link_type, data)
            if len(data) > start:
                return found, start, len(data) - start
        return index, 0, 0

    def _number(self, old: int) -> int:
        pick = self._random.choice
        return pick((pick(_BOUNDARIES), old + pick((-2, -1, 1, 2, 8, 100)), old ^ 1 << self._random.randrange(64)))

    def _patch(self, index: int, offset: int, new: bytes) -> None:
        frame = self._frames[index]
        data = frame.data[:offset] + new + frame.data[offset + len(new) :]
        self._frames[index] = frame._replace(data=data[: len(frame.data)])

    def _set_field(self, index: int, offset: int, size: int, *, big_endian: bool) -> None:
        order = "big" if big_endian else "little"
        old = int.from_bytes(self._frames[index].data[offset : offset + size], order)
        self._patch(index, offset, (self._number(old) % 256**size).to_bytes(size, order))

    def _message_field(self, index: int) -> None:
        """Raft and dqlite align their little-endian fields, and most of them are near the start of a segment."""
        index, start, length = self._with_payload(index)
        size = self._random.choice((8, 8, 8, 4, 2, 1))
        offset = self._random.randrange(min(length, self._random.choice((64, 160, length))) or 1)
        self._set_field(index, start + offset - offset % size, size, big_endian=False)

    def _field_of_all(self, index: int) -> None:
        """Replace one value, such as a term or an id, in the same field of all later messages."""
        index, start, length = self._with_payload(index)
        offset = self._random.randrange(min(length, 96) or 1) // 8 * 8
        old = self._frames[index].data[start + offset : start + offset + 8]
        new = (self._number(int.from_bytes(old, "little")) % 2**64).to_bytes(8, "little")
        for later in range(index, len(self._frames)):
            data = self._frames[later].data
            at = payload_offset(self._link_type, data) + offset
            if data[at : at + 8] == old:
                self._patch(later, at, new)

    def _page_field(self, index: int) -> None:
        """SQLite's fields are big-endian and unaligned; the zeros of a page's free space are skipped."""
        index, start, length = self._with_payload(index)
        rest = self._frames[index].data[start + self._random.randrange(length or 1) :].lstrip(b"\0")
        offset = max(start, start + length - len(rest) + self._random.randrange(-3, 8))
        self._set_field(index, offset, self._random.choice((1, 1, 2, 4)), big_endian=True)

    def _payload_bytes(self, index: int) -> None:
        index, start, length = self._with_payload(index)
        offset = start + self._random.randrange(length or 1)
        self._patch(index, offset, self._mutate_bytes(self._frames[index].data[offset : offset + 64] or b"\0", 64))

    def _header_field(self, index: int) -> None:
        end = payload_offset(self._link_type, self._frames[index].data) or 64
        size = self._random.choice((1, 1, 2, 4))
        self._set_field(index, self._random.randrange(end), size, big_endian=True)

    def _packet_bytes(self, index: int) -> None:
        frame = self._frames[index]
        data = self._mutate_bytes(frame.data[:128] or b"\0", 192) + frame.data[128:]
        self._frames[index] = frame._replace(data=data, length=len(data))

    def _drop(self, index: int) -> None:
        del self._frames[index : index + self._random.choice((1, 1, 3, 20, 100))]

    def _repeat(self, index: int) -> None:
        at = self._random.randrange(index, len(self._frames) + 1)
        self._frames[at:at] = self._frames[index : index + self._random.choice((1, 3, 20))]

    def _move(self, index: int) -> None:
        frame = self._frames.pop(index)
        self._frames.insert(max(0, index + self._random.randint(-30, 30)), frame)

    def _truncate(self, index: int) -> None:
        frame = self._frames[index]
        data = frame.data[: self._random.randint(0, len(frame.data))]
        self._frames[index] = frame._replace(data=data, length=self._random.choice((frame.length, len(data))))

    def _shift_time(self, index: int) -> None:
        shift_ns = self._random.choice(_SHIFTS_NS) * self._random.choice((1, 1, -1))
        end = self._random.choice((index + 1, len(self._frames), len(self._frames)))
        self._frames[index:end] = [
            frame._replace(time_ns=frame.time_ns + shift_ns) for frame in self._frames[index:end]
        ]

    def _change_link_type(self, _: int) -> None:
        self._link_type = self._random.choice(_LINK_TYPES)
