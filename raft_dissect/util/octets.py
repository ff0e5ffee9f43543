"""Read and write bytes, in loops that Cython compiles. `util/octets.pxd` has the inline C versions.

Access past the end raises IndexError. Uncompiled code reads whole headers with `struct` instead, which is faster.
"""

from __future__ import annotations


def u32be(data: bytes, at: int) -> int:
    """Read 32 bits in network byte order."""
    return data[at] << 24 | data[at + 1] << 16 | data[at + 2] << 8 | data[at + 3]


def u64be(data: bytes, at: int) -> int:
    """Read 64 bits in network byte order."""
    return u32be(data, at) << 32 | u32be(data, at + 4)


def u32le(data: bytes, at: int) -> int:
    """Read 32 bits in little-endian order."""
    return data[at + 3] << 24 | data[at + 2] << 16 | data[at + 1] << 8 | data[at]


def u64le(data: bytes, at: int) -> int:
    """Read 64 bits in little-endian order."""
    return u32le(data, at + 4) << 32 | u32le(data, at)


def part(data: bytes, at: int, size: int) -> bytes:
    """Copy `size` bytes from offset `at`. When compiled, this is several times faster than a slice."""
    if not 0 <= at <= at + size <= len(data):
        raise IndexError("beyond the end of the bytes")
    return data[at : at + size]


def u16be(data: bytes, at: int) -> int:
    """Read 16 bits in network byte order."""
    return data[at] << 8 | data[at + 1]


def put_u16be(out: bytearray, at: int, value: int) -> None:
    """Write 16 bits in network byte order."""
    out[at + 1] = value & 0xFF
    out[at] = value >> 8


def copy(out: bytearray, to: int, data: bytes | bytearray, at: int, size: int) -> None:
    """Copy `size` bytes from offset `at` of `data` to offset `to` of `out`, which never grows."""
    if not (0 <= at <= at + size <= len(data) and 0 <= to <= len(out) - size):
        raise IndexError("beyond the end of the bytes")
    out[to : to + size] = data[at : at + size]


def word_sum(data: bytes | bytearray, at: int, size: int) -> int:
    """Return the sum modulo 65535 of the 16-bit words in `size` bytes, as for the Internet checksum (RFC 1071)."""
    if not 0 <= at <= at + size <= len(data):
        raise IndexError("beyond the end of the bytes")
    words = data[at : at + size].rstrip(b"\0")
    return (int.from_bytes(words, "big") % 0xFFFF << len(words) % 2 * 8) % 0xFFFF
