"""Pseudonyms for addresses and host names.

Pseudonyms are random, and the mapping is never stored. Because servers advertise addresses as text, each pseudonym has
the same text length as its original. Pseudonyms preserve order and common prefixes, so that reports list servers in the
same order, and hosts that share a network still share one.
"""

from __future__ import annotations

import socket
import string
from hashlib import blake2b
from itertools import cycle
from secrets import SystemRandom, token_bytes
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Sequence

SOLICITED_NODE = bytes.fromhex("ff02 0000 0000 0000 0000 0001 ff")
"""The prefix of the multicast addresses that end with the last three bytes of a host's address."""

_RANDOM = SystemRandom()
_IPV4 = 4
_MAPPED = bytes(10) + b"\xff\xff"
"""The prefix of an IPv4 address inside IPv6."""
_IPV6_MULTICAST = 0xFF
_COMMON_HOSTS = frozenset(
    socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)
    for host in ("0.0.0.0", "127.0.0.1", "255.255.255.255", "224.0.0.1", "::", "::1", "ff02::1", "ff02::2", "ff02::16")
)
"""Addresses that are the same in every network. These are the only addresses that are left unchanged."""
_COMMON_NAMES = (b"", b"localhost", b"1")
"""Names that identify no particular network, and are left unchanged. The first server of LXD advertises `1`."""
_COMMON_MACS = (bytes(6), b"\xff" * 6)
_GROUP_BIT, _LOCAL_BIT = 1, 2
_OCTETS = (range(10), range(10, 100), range(100, 256))
_FIRST_OCTETS = (
    [0],
    [127],
    range(1, 10),
    range(10, 100),
    range(224, 240),
    [*range(100, 127), *range(128, 224), *range(240, 256)],
)
"""The classes within which the first octet of an IPv4 address is replaced.

The replacement has the same number of digits, and loopback and multicast addresses keep their type.
"""
_LETTERS, _DIGITS = b"bcdfghjklmnpqrstvwz", string.digits.encode()
_SEPARATORS = b".-:[]"
_MAX_PORT = 65535
_ATTEMPTS = 20


class Names(Protocol):
    """The interface for mapping addresses. `Seen` implements it in the first pass, and `Pseudonyms` in the second."""

    def host(self, address: bytes) -> bytes:
        """Map an IPv4 or IPv6 address."""

    def mac(self, address: bytes) -> bytes:
        """Return the pseudonym for a MAC address."""

    def advertised(self, address: bytes) -> bytes:
        """Map a server's advertised address, usually host:port, to a string of the same length."""


class Seen:
    """Collects addresses and names, and returns them unchanged."""

    def __init__(self) -> None:
        self.hosts: set[bytes] = set()
        self.names: set[bytes] = set()

    def host(self, address: bytes) -> bytes:
        self.hosts.add(address.removeprefix(_MAPPED))
        return address

    def mac(self, address: bytes) -> bytes:
        return address

    def advertised(self, address: bytes) -> bytes:
        return _advertised(address, self.host, self._name)

    def _name(self, name: bytes) -> bytes:
        self.names.add(name)
        return name


class Pseudonyms:
    """Maps everything that `Seen` collected to a pseudonym. Anything else becomes zeros or letters."""

    def __init__(self, seen: Seen) -> None:
        self._key = token_bytes()
        by_shape: dict[bytes, list[bytes]] = {}
        for name in seen.names.difference(_COMMON_NAMES):
            by_shape.setdefault(_shape(name), []).append(name)
        self._names = {old: new for shape, names in by_shape.items() for old, new in _renamed(shape, names)}
        self._hosts = _host_pseudonyms(seen.hosts - _COMMON_HOSTS)

    def host(self, address: bytes) -> bytes:
        if address in _COMMON_HOSTS:
            return address
        if address.startswith(_MAPPED):
            return _MAPPED + self.host(address[len(_MAPPED) :])
        if _is_ipv6_group(address):  # many multicast addresses embed a host's address or a network prefix
            prefix = SOLICITED_NODE if address.startswith(SOLICITED_NODE) else b"\xff\x12"
            return prefix + self._digest(address, len(address) - len(prefix))
        return self._hosts.get(address, bytes(len(address)))

    def mac(self, address: bytes) -> bytes:
        if address in _COMMON_MACS:
            return address
        return bytes([_LOCAL_BIT | address[0] & _GROUP_BIT]) + self._digest(address, len(address) - 1)

    def advertised(self, address: bytes) -> bytes:
        return _advertised(address, self.host, self._name)

    def _name(self, name: bytes) -> bytes:
        return name if name in _COMMON_NAMES else self._names.get(name, b"x" * len(name))

    def _digest(self, address: bytes, size: int) -> bytes:
        return blake2b(address, key=self._key, digest_size=size).digest()


def _advertised(address: bytes, map_host: Callable[[bytes], bytes], map_name: Callable[[bytes], bytes]) -> bytes:
    host, colon, port = address.rpartition(b":")
    if not (colon and port.isdigit() and len(port) <= len(str(_MAX_PORT)) and int(port) <= _MAX_PORT):
        host, colon, port = address, b"", b""
    bare = host.removeprefix(b"[").removesuffix(b"]")
    family = socket.AF_INET6 if b":" in bare else socket.AF_INET
    if colon and family == socket.AF_INET6 and bare == host and _packed(family, address):
        host, bare, colon, port = address, address, b"", b""  # without brackets, the last group is not a port
    packed = _packed(family, bare)
    if packed:
        pseudonym = socket.inet_ntop(family, map_host(packed)).encode()
        if len(pseudonym) == len(bare):
            return host.replace(bare, pseudonym) + colon + port
    return map_name(host) + colon + port


def _packed(family: int, text: bytes) -> bytes:
    """Parse an IP address to its packed form; empty if the text is not one."""
    try:
        return socket.inet_pton(family, text.decode("ascii"))
    except OSError, ValueError:
        return b""


def _is_ipv6_group(address: bytes) -> bool:
    return len(address) > _IPV4 and address[0] == _IPV6_MULTICAST


def _host_pseudonyms(hosts: Collection[bytes]) -> dict[bytes, bytes]:
    """Generate pseudonyms, retrying if any equals a real address in the capture. A retry is rarely needed."""
    ipv4 = [host for host in hosts if len(host) == _IPV4]
    ipv6 = {host.hex().encode(): host for host in hosts if len(host) > _IPV4 and not _is_ipv6_group(host)}
    for _ in range(_ATTEMPTS):
        pseudonyms = dict(_moved(ipv4, _octet_class))
        pseudonyms.update((ipv6[old], bytes.fromhex(new.decode())) for old, new in _moved(ipv6, _nibble_class))
        if not any(new in pseudonyms or new in _COMMON_HOSTS for new in pseudonyms.values()):
            break
    return pseudonyms


def _moved(
    addresses: Collection[bytes], class_of: Callable[[int, bytes], Sequence[int]], prefix: bytes = b""
) -> Iterable[tuple[bytes, bytes]]:
    """Yield each address under `prefix` with a replacement for its remaining bytes, preserving their order.

    `class_of` returns the values that can replace a byte after a given prefix.
    """
    if not addresses:
        return
    at = len(prefix)
    if at == len(next(iter(addresses))):
        yield prefix, b""
        return
    by_value: dict[int, list[bytes]] = {}
    for address in addresses:
        by_value.setdefault(address[at], []).append(address)
    new: dict[int, int] = {}
    for value in sorted(by_value):
        if value not in new:
            candidates = class_of(value, prefix)
            used = sorted(other for other in by_value if other in candidates)
            unused = [other for other in candidates if other not in by_value]
            chosen = _RANDOM.sample(unused if len(unused) >= 4 * len(used) else candidates, len(used))
            new.update(zip(used, sorted(chosen), strict=True))
    for value, alike in by_value.items():
        for old, rest in _moved(alike, class_of, prefix + bytes([value])):
            yield old, bytes([new[value]]) + rest


def _octet_class(value: int, prefix: bytes) -> Sequence[int]:
    return next(octets for octets in (_OCTETS if prefix else _FIRST_OCTETS) if value in octets)


def _nibble_class(value: int, prefix: bytes) -> Sequence[int]:
    """Return the values that can replace a nibble of an IPv6 address.

    Zeros are preserved, because they determine the length of the text form. Link-local addresses stay link-local.
    """
    if value == ord("0") or prefix + bytes([value]) in (b"f", b"fe", b"fe8"):
        return [value]
    return {b"": b"123456789abcde", b"f": b"123456789abcd", b"fe": b"12345679abcdef"}.get(prefix, b"123456789abcdef")


def _shape(name: bytes) -> bytes:
    """Return the pattern of digits and separators, which distinguishes names from addresses and locates the port."""
    return bytes(byte if byte in _SEPARATORS else ord("0") if byte in _DIGITS else ord("a") for byte in name)


def _renamed(shape: bytes, names: Sequence[bytes]) -> Iterable[tuple[bytes, bytes]]:
    """Map names to random names of the same shape, preserving their order.

    Pseudonyms are reused only if the shape allows too few distinct names.
    """
    alphabets = [{ord("0"): _DIGITS, ord("a"): _LETTERS}.get(byte, bytes([byte])) for byte in shape]
    drawn = {bytes(map(_RANDOM.choice, alphabets)) for _ in range(4 * len(names) + 100)}
    unused = drawn.difference(names, _COMMON_NAMES)
    candidates = list(unused if len(unused) >= len(names) else drawn)
    chosen = sorted(_RANDOM.sample(candidates, min(len(names), len(candidates))))
    return zip(sorted(names), cycle(chosen))
