"""Real captures degraded in realistic ways. None of them may cause a false audit finding."""

from __future__ import annotations

import socket
from functools import cache, partial
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from tests.support import captures
from tests.support.build import transformations
from tests.support.build.packets import MILLISECOND
from tests.support.build.transformations import numbered, tcp_of
from tests.support.captures import CLEAR
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.values import Packet

FILES = CLEAR

PLACES = 50
"""Number of places at which captures are cut."""
SNAPLENS = (60, 80, 96, 128, 200, 500)
"""Snaplens in bytes. Ethernet, IPv4 and TCP with timestamps take 66, so the first leaves no payload."""
CLOCKS_MS = (1, 30, 400)
"""How far the clocks of neighbouring capture points differ."""


class Variant(NamedTuple):
    """A degraded capture, built lazily."""

    name: str
    make: Callable[[], list[Packet]]


def variants(file: str) -> list[Variant]:
    """The variants of a capture of `pcaps/`, each with a name that says how it was made."""
    return [variant for of_family in FAMILIES.values() for variant in of_family(file)]


def called(file: str, name: str) -> list[Packet]:
    """The packets of one variant."""
    return next(variant.make() for variant in variants(file) if variant.name == name)


def cuts(file: str) -> list[Variant]:
    """The capture before and after each cut, and without the start of each connection."""

    def part(place: int, *, until: bool) -> list[Packet]:
        packets = captures.packets(file)
        middle = len(packets) * place // (PLACES + 1)
        return packets[:middle] if until else packets[middle:]

    places = range(1, PLACES + 1)
    found = [
        Variant(f"{word} {place}/{PLACES + 1}", partial(part, place, until=until))
        for place in places
        for word, until in (("up to", True), ("from", False))
    ]
    return [*found, Variant("behind the handshakes", lambda: transformations.begun_midway(captures.packets(file)))]


def thinned(file: str) -> list[Variant]:
    """Without one packet in a hundred, or in twenty."""

    def without(loss: float, seed: int) -> list[Packet]:
        chance = Random(f"{file} {loss} {seed}")
        return [packet for packet in captures.packets(file) if chance.random() >= loss]

    return [
        Variant(f"without {loss:.0%}, {seed}", partial(without, loss, seed))
        for seed in range(5)
        for loss in (0.01, 0.05)
    ]


def repeated(file: str) -> list[Variant]:
    """Every packet twice, at the same point or at another one."""
    found = [Variant("every packet twice", lambda: transformations.twice(captures.packets(file)))]
    if not _cut(file):
        found.append(Variant("behind a router too", lambda: transformations.seen_at_two_points(captures.packets(file))))
    return found


@cache
def _cut(file: str) -> bool:
    """Whether the capture has truncated packets, from which no new ones can be built."""
    return any(len(packet.data) < packet.original_length for packet in captures.packets(file))


def reordered(file: str) -> list[Variant]:
    """Packets that are captured late."""

    def late(most_ms: int) -> list[Packet]:
        return transformations.late(captures.packets(file), most_ms)

    found = [Variant(f"late by up to {most_ms} ms", partial(late, most_ms)) for most_ms in (2, 20, 400)]
    found.append(Variant("late with their times", lambda: transformations.late_with_its_time(captures.packets(file))))
    return found


def truncated(file: str) -> list[Variant]:
    """With several snaplens."""

    def short(snaplen: int) -> list[Packet]:
        return [packet._replace(data=packet.data[:snaplen]) for packet in captures.packets(file)]

    return [Variant(f"snaplen {snaplen}", partial(short, snaplen)) for snaplen in SNAPLENS]


def merged(file: str) -> list[Variant]:
    """Captured at each server with skewed clocks, and merged."""
    parts = [[packet for packet in captures.packets(file) if _hosts(packet) & {host}] for host in hosts(file)]
    if len(parts) < 2:
        return []
    return _merged("by server", parts) + _merged_files(file)


def _merged_files(file: str) -> list[Variant]:
    """The real per-server captures of a run, if it has any."""
    if file != f"{captures.run_of(file)}.pcap":
        return []
    nodes = sorted(path.name for path in PCAPS.glob(f"{captures.run_of(file)}.node*.pcap"))
    return _merged("from the servers", [captures.packets(node) for node in nodes]) if len(nodes) > 1 else []


def _merged(word: str, parts: Sequence[Sequence[Packet]]) -> list[Variant]:
    return [Variant(f"{word}, {ms} ms apart", partial(points, parts, ms * MILLISECOND)) for ms in (0, *CLOCKS_MS)]


def points(parts: Sequence[Sequence[Packet]], apart_ns: int) -> list[Packet]:
    """Merge captures by their own times, with each clock `apart_ns` ahead of the previous one."""
    all_of_them = [
        packet._replace(file=number, time_ns=packet.time_ns + number * apart_ns)
        for number, part in enumerate(parts)
        for packet in numbered(part)
    ]
    return sorted(all_of_them, key=lambda packet: packet.time_ns)


def _hosts(packet: Packet) -> set[bytes]:
    segment = tcp_of(packet)
    return set() if segment is None else set(segment.hosts)


@cache
def hosts(file: str) -> list[bytes]:
    """The hosts that TCP packets come from and go to."""
    return sorted({host for packet in captures.packets(file) for host in _hosts(packet)})


def one_sided(file: str) -> list[Variant]:
    """Only the packets from one host, all except those, and all from or to it."""

    def of(host: bytes, what: str) -> list[Packet]:
        found = []
        for packet in captures.packets(file):
            segment = tcp_of(packet)
            sends = segment is not None and segment.hosts[0] == host
            receives = segment is not None and segment.hosts[1] == host
            if {"sent by": sends, "not sent by": not sends, "at": sends or receives}[what]:
                found.append(packet)
        return found

    def clients() -> list[Packet]:
        """Clients have the higher ports."""
        segments = transformations.segments(captures.packets(file))
        return [segment.packet for segment in segments if segment.header[:2] > segment.header[2:4]]

    found = [Variant("sent by clients", clients)]
    if len(hosts(file)) > 1:
        for what in ("sent by", "not sent by", "at"):
            found += [Variant(f"{what} {_text(host)}", partial(of, host, what)) for host in hosts(file)]
    return found


def _text(host: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(host) == 4 else socket.AF_INET6, host)


FAMILIES: dict[str, Callable[[str], list[Variant]]] = {
    "cuts": cuts,
    "thinned": thinned,
    "repeated": repeated,
    "reordered": reordered,
    "truncated": truncated,
    "merged": merged,
    "one-sided": one_sided,
}
