"""Reads the offsets of fields and the values of enums from the kernel's type information.

Source: `struct btf_header` and `struct btf_type` of linux/btf.h.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

_HEADER = struct.Struct("=H2xIIIII")
_TYPE = _MEMBER = struct.Struct("=III")
_ENUMERATOR = struct.Struct("=II")
_MAGIC = 0xEB9F
_STRUCT, _UNION, _ENUM, _TYPEDEF = 4, 5, 6, 8
_TRAILERS = {
    **dict.fromkeys((2, 7, _TYPEDEF, 9, 10, 11, 12, 16, 18), (0, 0)),
    **dict.fromkeys((1, 14, 17), (4, 0)),
    3: (12, 0),
    **dict.fromkeys((_ENUM, 13), (0, 8)),
    **dict.fromkeys((_STRUCT, _UNION, 15, 19), (0, 12)),
}
"""For each kind of type, the bytes that follow its record: once, and for each of its items."""
_KIND_BITS = 0x7F
_LOW_BITS = 0xFFFFFF
"""The mask of a type's item count, and of a member's offset in bits."""


class _Type(NamedTuple):
    name: int
    kind: int
    items: int
    target: int
    """The number of the type for which a typedef stands."""
    trailer: int
    """The position of its members or enumerators."""


class KernelTypes:
    """Every method raises LookupError if the kernel lacks what is asked for, or has an unknown kind of type."""

    def __init__(self, data: bytes) -> None:
        magic, start, types, size, names, _ = _HEADER.unpack_from(data.ljust(_HEADER.size))
        if magic != _MAGIC:
            raise LookupError("no BTF header")
        self._data, self._names = data, start + names
        self._places: list[int] = []
        self._by_name: dict[tuple[int, int], int] = {}
        """The position of the first struct or enum of each name. The table of names has no duplicates."""
        at, end = start + types, start + types + size
        while at < end:  # a kernel has over 100,000 types, so this builds no `_Type`
            name, info, _ = _TYPE.unpack_from(data, at)
            kind = info >> 24 & _KIND_BITS
            self._places.append(at)
            if kind in (_STRUCT, _ENUM):
                self._by_name.setdefault((kind, name), at)
            once, each = _TRAILERS[kind]
            at += _TYPE.size + once + each * (info & _LOW_BITS)

    def offset(self, name: str, *path: str) -> int:
        """Return the offset in bytes of a field of a struct. Anonymous members are no part of `path`."""
        found, bits = self._named(_STRUCT, name), 0
        for field in path:
            offset, number = {own: rest for own, *rest in self._fields(found)}[field]
            found, bits = self._resolved(number), bits + offset
        return bits // 8

    def enumerators(self, name: str) -> dict[str, int]:
        """Return the values of an enum by their names."""
        found = self._named(_ENUM, name)
        return {self._text(text): value for text, value in self._items(found, _ENUMERATOR)}

    def _type(self, at: int) -> _Type:
        name, info, target = _TYPE.unpack_from(self._data, at)
        return _Type(name, info >> 24 & _KIND_BITS, info & _LOW_BITS, target, at + _TYPE.size)

    def _named(self, kind: int, name: str) -> _Type:
        return self._type(self._by_name[kind, self._data.find(f"\0{name}\0".encode(), self._names) + 1 - self._names])

    def _resolved(self, number: int) -> _Type:
        found = self._type(self._places[number - 1])  # 0 is void
        return self._resolved(found.target) if found.kind == _TYPEDEF else found

    def _fields(self, owner: _Type) -> Iterator[tuple[str, int, int]]:
        """Yield the name, the offset in bits and the type of each field, including those of anonymous members."""
        for name, number, offset in self._items(owner, _MEMBER) if owner.kind in (_STRUCT, _UNION) else ():
            inner = [(self._text(name), 0, number)] if name else self._fields(self._resolved(number))
            yield from ((field, (offset & _LOW_BITS) + bits, of) for field, bits, of in inner)

    def _items(self, owner: _Type, item: struct.Struct) -> Iterator[tuple[int, ...]]:
        return item.iter_unpack(self._data[owner.trailer : owner.trailer + item.size * owner.items])

    def _text(self, offset: int) -> str:
        start = self._names + offset
        return self._data[start : self._data.index(0, start)].decode()
