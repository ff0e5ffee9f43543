"""The bpf() system call through ctypes: maps, programs and tracepoints.

Source: `union bpf_attr` of linux/bpf.h.
"""

from __future__ import annotations

import base64
import ctypes
import errno
import json
import mmap
import os
import platform
import struct
from contextlib import suppress

from raft_dissect.util.installation import package_file

CALLS = {"x86_64": 321, "aarch64": 280}
"""The system call number of bpf() on each architecture."""
_ATTRIBUTES = 152
"""The size of `union bpf_attr` in each call. Unused bytes are zero."""
_MAP_CREATE, _MAP_LOOKUP, _MAP_UPDATE, _MAP_DELETE, _MAP_NEXT_KEY, _PROGRAM_LOAD, _ATTACH = 0, 1, 2, 3, 4, 5, 17
HASH, ARRAY, LRU_HASH, RING = 1, 2, 9, 27
_MAY_BE_MAPPED = 1 << 10
_RAW_TRACEPOINT = 17
"""BPF_PROG_TYPE_RAW_TRACEPOINT."""
_ANY, _NEW_ONLY = 0, 1
_PROGRAM = struct.Struct("=IIQQ24x16s")
_LICENSE = ctypes.create_string_buffer(b"GPL")
_libc = ctypes.CDLL(None, use_errno=True)


class MissingFeatureError(OSError):
    """The kernel lacks a required BPF feature."""

    def __init__(self, number: int, feature: str) -> None:
        super().__init__(number, os.strerror(number))
        self.feature = feature


def _bpf(command: int, attributes: bytes, feature: str | None = None) -> int:
    """Call bpf(). The arguments are known to be valid, so a kernel that rejects them must lack `feature`."""
    buffer = ctypes.create_string_buffer(attributes, _ATTRIBUTES)
    result: int = _libc.syscall(CALLS[platform.machine()], command, buffer, _ATTRIBUTES)
    if result >= 0:
        return result
    number = ctypes.get_errno()
    if number == errno.ENOSYS:
        raise MissingFeatureError(number, "the bpf() system call (CONFIG_BPF_SYSCALL)")
    if feature is not None and number in (errno.EINVAL, errno.ENOENT, errno.EOPNOTSUPP):
        raise MissingFeatureError(number, feature)
    raise OSError(number, os.strerror(number))


def create_map(kind: int, key: int, value: int, entries: int, *, may_be_mapped: bool = False) -> int:
    """Create a map with keys and values of the given sizes in bytes, and return its descriptor."""
    attributes = struct.pack("=IIIII", kind, key, value, entries, _MAY_BE_MAPPED * may_be_mapped)
    feature = "BPF ring buffers" if kind == RING else "memory-mapped BPF arrays" if may_be_mapped else "BPF hash maps"
    return _bpf(_MAP_CREATE, attributes, f"{feature}, which mainline Linux 5.8 has")


def put(descriptor: int, key: bytes, value: bytes, *, new_only: bool = False) -> None:
    """Store a value in a map. With `new_only`, raises FileExistsError if the key exists."""
    keys, values = ctypes.create_string_buffer(key, len(key)), ctypes.create_string_buffer(value, len(value))
    places = ctypes.addressof(keys), ctypes.addressof(values)
    _bpf(_MAP_UPDATE, struct.pack("=I4xQQQ", descriptor, *places, _NEW_ONLY if new_only else _ANY))


def remove(descriptor: int, key: bytes) -> None:
    """Remove a key from a map, if it is present."""
    keys = ctypes.create_string_buffer(key, len(key))
    with suppress(FileNotFoundError):
        _bpf(_MAP_DELETE, struct.pack("=I4xQ", descriptor, ctypes.addressof(keys)))


def items(descriptor: int, key_size: int, value_size: int, entries: int) -> dict[bytes, bytes]:
    """Return the contents of a hash map with at most so many entries. Some may be missing if it changes meanwhile."""
    key, value = ctypes.create_string_buffer(key_size), ctypes.create_string_buffer(value_size)
    found: dict[bytes, bytes] = {}
    with suppress(FileNotFoundError):  # there is no further key
        for number in range(entries):
            previous = ctypes.addressof(key) if number else 0
            _bpf(_MAP_NEXT_KEY, struct.pack("=I4xQQ", descriptor, previous, ctypes.addressof(key)))
            _bpf(_MAP_LOOKUP, struct.pack("=I4xQQ", descriptor, ctypes.addressof(key), ctypes.addressof(value)))
            found[key.raw] = value.raw
    return found


def mapped_numbers(descriptor: int, entries: int) -> memoryview:
    """Map an array of 64-bit values into memory, where it can be accessed without privileges."""
    return memoryview(mmap.mmap(descriptor, -(-entries * 8 // mmap.PAGESIZE) * mmap.PAGESIZE)).cast("Q")


def linked(path: str, maps: dict[str, int]) -> dict[str, bytes]:
    """Return the instructions of each part of a file that `build.py` wrote, with the maps' descriptors filled in."""
    parts = {}
    for name, part in json.loads(package_file(path))[platform.machine()].items():
        code = bytearray(base64.b64decode(part["code"]))
        for index, map_name in part["maps"]:
            at = index * 8
            code[at + 1] = code[at + 1] & 0x0F | 1 << 4  # BPF_PSEUDO_MAP_FD
            struct.pack_into("=i", code, at + 4, maps[map_name])
        parts[name] = bytes(code)
    return parts


def load(code: bytes) -> int:
    """Load a raw tracepoint program through the kernel's verifier, and return its descriptor."""
    instructions = ctypes.create_string_buffer(code, len(code))
    places = ctypes.addressof(instructions), ctypes.addressof(_LICENSE)
    attributes = _PROGRAM.pack(_RAW_TRACEPOINT, len(code) // 8, *places, b"raft_dissect")
    return _bpf(_PROGRAM_LOAD, attributes, "BPF tracing (CONFIG_BPF_EVENTS), or a helper that the program calls")


def attach(program: int, tracepoint: str) -> int:
    """Attach a program to a tracepoint. It stays attached until the returned descriptor is closed."""
    name = ctypes.create_string_buffer(tracepoint.encode())
    return _bpf(_ATTACH, struct.pack("=QI", ctypes.addressof(name), program), f"the tracepoint {tracepoint}")
