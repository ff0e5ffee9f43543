"""Read integers from bytes, in loops that Cython compiles. `util/octets.pxd` has the inline C versions.

Reading past the end raises IndexError. Uncompiled code reads whole headers with `struct` instead, which is faster.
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
