"""Seeded random secrets, and a search for them in every encoding that they can take."""

from __future__ import annotations

import base64
import ipaddress
import random
import string
import struct
import sys
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

Secrecy = Literal["value", "name"]
"""A value appears in no output without `--values`. Names, addresses and Raft fields are secret only when anonymized."""
WINDOW = 7
"""This many bytes of a secret count as a leak. Random data never matches so many."""


class Canary(NamedTuple):
    place: str
    secrecy: Secrecy
    needles: frozenset[bytes]


class Canaries:
    """Makes secrets and remembers where each was put."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.planted: list[Canary] = []

    def text(self, place: str, secrecy: Secrecy = "value", size: int = 14) -> str:
        """Letters and digits that are also a valid identifier."""
        text = self.random.choice("AEIOU") + "".join(
            self.random.choices(string.ascii_letters + "0123456789", k=size - 1)
        )
        self._plant(place, secrecy, [text.encode(), text.lower().encode(), text.upper().encode()])
        return text

    def name(self, place: str) -> str:
        return self.text(place, "name")

    def punctuation(self, place: str, secrecy: Secrecy = "value") -> str:
        """A password without letters and digits."""
        text = "".join(self.random.choices("!#%&()+,.:;<=>?@^{|}~", k=12))
        self._plant(place, secrecy, [text.encode()])
        return text

    def blob(self, place: str, size: int = 16, secrecy: Secrecy = "value") -> bytes:
        """Bytes that are not zero; at least 4."""
        data = bytes(self.random.choices(range(1, 256), k=size))
        self._plant(place, secrecy, [data])
        return data

    def integer(self, place: str, bits: int = 55, secrecy: Secrecy = "value") -> int:
        """A number such as that of a credit card."""
        number = self.random.getrandbits(bits - 1) | 1 << bits - 1 | 0x010101010101 % (1 << bits)
        size = (bits + 7) // 8
        groups = [number >> shift & 0x7F for shift in range(0, bits, 7)]
        varint = bytes([*(group | 0x80 for group in reversed(groups[1:])), groups[0]])
        self._plant(
            place, secrecy, [number.to_bytes(size, "big"), number.to_bytes(size, "little"), varint, b"%d" % number]
        )
        return number

    def real(self, place: str) -> float:
        number = self.random.uniform(1e5, 1e6)
        digits = repr(number).partition(".")[2].encode()
        self._plant(place, "value", [struct.pack(">d", number), struct.pack("<d", number), digits])
        return number

    def ipv4(self, place: str, first: int | None = None) -> str:
        octets = [first or self.random.randint(11, 99), *self.random.choices(range(1, 255), k=3)]
        return self.address(place, ".".join(map(str, octets)))

    def ipv6(self, place: str, first: str = "2a") -> str:
        packed = bytes.fromhex(first) + bytes(self.random.choices(range(16, 256), k=16 - len(first) // 2))
        return self.address(place, str(ipaddress.ip_address(packed)))

    def address(self, place: str, text: str) -> str:
        """Remember an IP address."""
        packed = ipaddress.ip_address(text).packed
        self.planted.append(Canary(place, "name", frozenset({text.encode(), *_windows(packed)})))
        return text

    def mac(self, place: str) -> bytes:
        address = bytes([self.random.randrange(4, 256, 4), *self.random.choices(range(1, 256), k=5)])
        self.planted.append(Canary(place, "name", frozenset({address})))
        return address

    def found(self, data: bytes, secrecy: Secrecy | None = None) -> list[str]:
        """The places whose secrets, or parts of them, are in some bytes."""
        data += bytes(4)
        quads = {quad for skip in range(4) for quad in memoryview(data)[skip:][: (len(data) - skip) // 4 * 4].cast("I")}

        def contains(needle: bytes) -> bool:  # most needles are ruled out without a search
            ends = (int.from_bytes(end, sys.byteorder) for end in (needle[:4], needle[-4:]))
            return quads.issuperset(ends) and needle in data

        sought = (canary for canary in self.planted if secrecy in (None, canary.secrecy))
        return [canary.place for canary in sought if any(map(contains, canary.needles))]

    def _plant(self, place: str, secrecy: Secrecy, forms: Iterable[bytes]) -> None:
        needles = {needle for form in forms for needle in _needles(form)}
        self.planted.append(Canary(place, secrecy, frozenset(needles)))


def _windows(data: bytes) -> set[bytes]:
    """For a long secret, only the windows at both ends and a few in between."""
    last = max(len(data) - WINDOW, 0)
    return {data[at : at + WINDOW] for at in (*range(0, last, 1 + last // 32), last)}


def _needles(secret: bytes) -> Iterator[bytes]:
    """Parts of a secret as they are, and its start as hex, base64, UTF-16, and escaped for Python, JSON and HTML."""
    if secret.isdigit():  # outputs are full of digits, so more of them must match
        yield secret[:12]
        return
    yield from _windows(secret)
    start = secret[:WINDOW]
    yield from (start.hex().encode(), start.hex().upper().encode(), start.hex(" ").encode(), start.hex(":").encode())
    if len(secret) >= 8:
        yield from (base64.b64encode(secret[skip : skip + 6]) for skip in range(3))
    text = start.decode("latin-1")
    yield from (text.encode("utf-16-le")[:-1], repr(start)[2:-1].encode(), text.encode("unicode_escape"))
    yield text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").encode()
