"""The kernel's packet filter for live capture: a classic BPF program and its assembler.

The filter accepts TCP, and the packets that distinguish a dead host from a dead process: ARP, neighbour discovery, and
ICMP errors about TCP. It rejects only packets that are certainly irrelevant. Fragments and other packets that may
contain TCP are left to the stream engine.

Sources: the kernel's Documentation/networking/filter.rst and linux/filter.h; IEEE 802.1Q, ARP (RFC 826), IPv4 (RFC
791), ICMP (RFC 792), IPv6 (RFC 8200), ICMPv6 (RFC 4443 and 4861), TCP (RFC 9293).
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

LONGEST_PACKET = 262144
"""The snaplen. Offloading never produces longer packets, and Wireshark cannot read them."""

MAX_PORTS = 50
"""Above this number of ports the filter accepts all TCP, because a conditional jump spans at most 255 instructions."""

MAX_INTERFACES = 2000
"""Maximum interfaces in a filter; the kernel limits a program to 4096 instructions."""

_INSTRUCTION = struct.Struct("=HBBI")
_FARTHEST_JUMP = 255

# Codes of linux/bpf_common.h. A is the accumulator, X the index register.
_A_IS = 0x00
_A_WORD_AT = 0x20
_A_HALF_AT = 0x28
_A_WORD_BEHIND_X = 0x40
_A_HALF_BEHIND_X = 0x48
_A_BYTE_BEHIND_X = 0x50
_A_AND = 0x54
_A_SHIFTED_LEFT = 0x64
_A_PLUS_X = 0x0C
_X_IS = 0x01
_X_IS_A = 0x07
_GO = 0x05
_IF_EQUAL = 0x15
_IF_AT_LEAST = 0x35
_IF_ANY_BIT = 0x45
_TAKE = 0x06

# Offsets of packet metadata, from linux/filter.h.
_PROTOCOL = 0xFFFFF000
_PACKET_TYPE = 0xFFFFF004
_INTERFACE = 0xFFFFF008
_HARDWARE = 0xFFFFF01C
_NETWORK_HEADER = 0xFFF00000

_OUTGOING = 4
"""PACKET_OUTGOING of linux/if_packet.h."""
_ETHERNET, _LOOPBACK = 1, 772
"""ARPHRD_ETHER and ARPHRD_LOOPBACK of linux/if_arp.h; loopback has Ethernet headers, too."""

_IPV4, _ARP, _IPV6 = 0x0800, 0x0806, 0x86DD
_TAGS = (0x8100, 0x88A8, 0x9100)
_MAX_TAGS = 3
_ETHERTYPE, _TAG = 12, 4
"""The offset of the ethertype, and the size of a VLAN tag."""
_ICMP, _TCP, _FRAGMENT, _ICMPV6 = 1, 6, 44, 58
_EXTENSIONS = (0, 43, 51, 60)
"""IPv6 extension headers that may precede TCP: hop-by-hop options, routing, authentication, destination options."""
_IPV6_HEADER = 40
_UNREACHABLE, _TIME_EXCEEDED = 3, 11
"""ICMP types. Destination Unreachable also covers firewalls and "fragmentation needed"."""
_ERRORS_V6 = (1, 2, 3)
"""ICMPv6 Destination Unreachable, Packet Too Big and Time Exceeded."""
_NEIGHBOURS = (135, 136)
"""Neighbor Solicitation and Neighbor Advertisement."""
_ICMP_HEADER = 8
"""The size of the ICMP header, which is followed by the IP header of the packet that caused the error."""
_LEAF = 8


class Instruction(NamedTuple):
    """One instruction. Jump targets are labels; None means the next instruction."""

    code: int
    value: int = 0
    if_true: str | None = None
    if_false: str | None = None


Line = Instruction | str
"""An instruction, or a label for the instruction that follows."""

_NOTHING = Instruction(_TAKE, 0)
_ALL = Instruction(_TAKE, LONGEST_PACKET)


def device_filter(
    ports: Collection[int] | None = None, interfaces: Collection[int] | None = None, rejected: Collection[int] = ()
) -> bytes:
    """Return the filter for packets that include their link-layer headers.

    It accepts TCP over IPv4 and IPv6, with up to three VLAN tags, from or to one of `ports`, on the devices whose
    indexes are in `interfaces`. None means all ports or all devices. Fragments, IPv6 extension headers, ARP and ICMP
    are accepted regardless of `ports`. A loopback device delivers each packet twice; like libpcap, the filter accepts
    the incoming copy. `rejected` has up to 16 exceptions, each a source port and a destination port as one 32-bit word.
    """
    return assemble(
        [
            *([] if interfaces is None else [Instruction(_A_WORD_AT, _INTERFACE), *_among(sorted(interfaces))]),
            "wanted",
            Instruction(_A_WORD_AT, _HARDWARE),
            Instruction(_IF_EQUAL, _ETHERNET, if_true="ethernet"),
            Instruction(_IF_EQUAL, _LOOPBACK, if_true="loopback"),
            # The kernel knows where the link-layer header ends, whatever its type.
            Instruction(_X_IS, _NETWORK_HEADER),
            Instruction(_A_BYTE_BEHIND_X, 0),
            Instruction(_A_AND, 0xF0),
            Instruction(_IF_EQUAL, 0x40, if_true="ipv4"),
            Instruction(_IF_EQUAL, 0x60, if_true="ipv6"),
            _NOTHING,
            "loopback",
            Instruction(_A_WORD_AT, _PACKET_TYPE),
            Instruction(_IF_EQUAL, _OUTGOING, if_true="nothing"),
            "ethernet",
            *_ethernet(),
            *_network(ports, rejected),
        ]
    )


def cooked_filter(ports: Collection[int] | None = None, rejected: Collection[int] = ()) -> bytes:
    """Like `device_filter`, for all devices and without link-layer headers. VLAN-tagged packets are all accepted."""
    return assemble(
        [
            Instruction(_A_WORD_AT, _HARDWARE),
            Instruction(_IF_EQUAL, _LOOPBACK, if_false="network"),
            Instruction(_A_WORD_AT, _PACKET_TYPE),
            Instruction(_IF_EQUAL, _OUTGOING, if_true="nothing"),
            "network",
            Instruction(_X_IS, 0),
            Instruction(_A_WORD_AT, _PROTOCOL),
            Instruction(_IF_EQUAL, _IPV4, if_true="ipv4"),
            Instruction(_IF_EQUAL, _IPV6, if_true="ipv6"),
            *(Instruction(_IF_EQUAL, whole, if_true="all") for whole in (_ARP, *_TAGS)),
            _NOTHING,
            *_network(ports, rejected),
        ]
    )


def empty_filter() -> bytes:
    return assemble([_NOTHING])


def assemble(lines: Sequence[Line]) -> bytes:
    """Encode the program as an array of `struct sock_filter`. Raises ValueError if a jump cannot reach its label."""
    steps = [line for line in lines if isinstance(line, Instruction)]
    places: dict[str, int] = {}
    place = 0
    for line in lines:
        if isinstance(line, str):
            places[line] = place
        else:
            place += 1
    return b"".join(_machine_code(step, number + 1, places) for number, step in enumerate(steps))


def _machine_code(step: Instruction, following: int, places: dict[str, int]) -> bytes:
    if step.code == _GO:
        return _INSTRUCTION.pack(_GO, 0, 0, _distance(step.if_true, following, places))
    jumps = [_distance(label, following, places) for label in (step.if_true, step.if_false)]
    if max(jumps) > _FARTHEST_JUMP:
        raise ValueError(f"a jump over {max(jumps)} steps, to {step.if_true} or {step.if_false}")
    return _INSTRUCTION.pack(step.code, *jumps, step.value)


def _distance(label: str | None, following: int, places: dict[str, int]) -> int:
    """Return the number of instructions that a jump skips."""
    if label is None:
        return 0
    if places.get(label, -1) < following:
        raise ValueError(f"no label {label!r} behind step {following}")
    return places[label] - following


def _among(indexes: Sequence[int]) -> list[Line]:
    """Jump to the label `wanted` if register A is in the sorted `indexes`, using a binary search."""
    if len(indexes) <= _LEAF:
        found = f"found {indexes[:1]}"
        return [
            *(Instruction(_IF_EQUAL, index, if_true=found) for index in indexes),
            _NOTHING,
            found,
            Instruction(_GO, if_true="wanted"),
        ]
    middle = len(indexes) // 2
    upper = f"from {indexes[middle]} on"
    return [
        Instruction(_IF_AT_LEAST, indexes[middle], if_false=f"below {indexes[middle]}"),
        Instruction(_GO, if_true=upper),
        f"below {indexes[middle]}",
        *_among(indexes[:middle]),
        upper,
        *_among(indexes[middle:]),
    ]


def _ethernet() -> list[Line]:
    """Find the network header after the Ethernet header and its VLAN tags."""
    lines: list[Line] = []
    for tags in range(_MAX_TAGS + 1):
        at = _ETHERTYPE + tags * _TAG
        ipv4, ipv6, next_tag = f"ipv4 in {tags} tags", f"ipv6 in {tags} tags", f"in {tags + 1} tags"
        lines += [
            Instruction(_A_HALF_AT, at),
            Instruction(_IF_EQUAL, _IPV4, if_true=ipv4),
            Instruction(_IF_EQUAL, _IPV6, if_true=ipv6),
            Instruction(_IF_EQUAL, _ARP, if_true="all"),
            *(Instruction(_IF_EQUAL, tag, if_true=next_tag) for tag in _TAGS if tags < _MAX_TAGS),
            _NOTHING,
            ipv4,
            Instruction(_X_IS, at + 2),
            Instruction(_GO, if_true="ipv4"),
            ipv6,
            Instruction(_X_IS, at + 2),
            Instruction(_GO, if_true="ipv6"),
            next_tag,
        ]
    return lines


def _network(ports: Collection[int] | None, rejected: Collection[int]) -> list[Line]:
    """Accept or reject the packet whose IP header is at the offset in register X."""
    return [
        "ipv4",
        Instruction(_A_BYTE_BEHIND_X, 9),
        Instruction(_IF_EQUAL, _ICMP, if_true="icmp"),
        Instruction(_IF_EQUAL, _TCP, if_false="nothing"),
        Instruction(_A_HALF_BEHIND_X, 6),
        Instruction(_IF_ANY_BIT, 0x1FFF, if_true="all"),
        Instruction(_A_BYTE_BEHIND_X, 0),
        Instruction(_A_AND, 0x0F),
        Instruction(_A_SHIFTED_LEFT, 2),
        Instruction(_GO, if_true="tcp"),
        "ipv6",
        Instruction(_A_BYTE_BEHIND_X, 6),
        *(Instruction(_IF_EQUAL, extension, if_true="all") for extension in _EXTENSIONS),
        Instruction(_IF_EQUAL, _TCP, if_true="tcp behind ipv6"),
        Instruction(_IF_EQUAL, _ICMPV6, if_true="icmpv6"),
        Instruction(_IF_EQUAL, _FRAGMENT, if_false="nothing"),
        Instruction(_A_BYTE_BEHIND_X, _IPV6_HEADER),
        Instruction(_IF_EQUAL, _TCP, if_true="all", if_false="nothing"),
        *_icmp(),
        "tcp behind ipv6",
        Instruction(_A_IS, _IPV6_HEADER),
        "tcp",
        Instruction(_A_PLUS_X),
        Instruction(_X_IS_A),
        *([Instruction(_A_WORD_BEHIND_X, 0)] if rejected else []),
        *(Instruction(_IF_EQUAL, pair, if_true="nothing") for pair in rejected),
        *_ports(ports),
        "nothing",
        _NOTHING,
        "all",
        _ALL,
    ]


def _icmp() -> list[Line]:
    """Accept or reject the ICMP packet whose IP header is at the offset in register X."""
    return [
        "icmp",
        Instruction(_A_HALF_BEHIND_X, 6),
        Instruction(_IF_ANY_BIT, 0x1FFF, if_true="nothing"),
        Instruction(_A_BYTE_BEHIND_X, 0),
        Instruction(_A_AND, 0x0F),
        Instruction(_A_SHIFTED_LEFT, 2),
        Instruction(_A_PLUS_X),
        Instruction(_X_IS_A),
        Instruction(_A_BYTE_BEHIND_X, 0),
        Instruction(_IF_EQUAL, _TIME_EXCEEDED, if_true="error of icmp"),
        Instruction(_IF_EQUAL, _UNREACHABLE, if_false="nothing"),
        "error of icmp",
        Instruction(_A_BYTE_BEHIND_X, _ICMP_HEADER + 9),
        Instruction(_IF_EQUAL, _TCP, if_true="all", if_false="nothing"),
        "icmpv6",
        Instruction(_A_BYTE_BEHIND_X, _IPV6_HEADER),
        *(Instruction(_IF_EQUAL, kind, if_true="all") for kind in _NEIGHBOURS),
        *(Instruction(_IF_EQUAL, kind, if_true="error of icmpv6") for kind in _ERRORS_V6),
        _NOTHING,
        "error of icmpv6",
        Instruction(_A_BYTE_BEHIND_X, _IPV6_HEADER + _ICMP_HEADER + 6),
        Instruction(_IF_EQUAL, _TCP, if_true="all", if_false="nothing"),
    ]


def _ports(ports: Collection[int] | None) -> list[Line]:
    """Accept or reject the packet whose TCP header is at the offset in register X."""
    if ports is None or len(ports) > MAX_PORTS:
        return [Instruction(_GO, if_true="all")]
    equal = [Instruction(_IF_EQUAL, port, if_true="all") for port in sorted(ports)]
    return [Instruction(_A_HALF_BEHIND_X, 0), *equal, Instruction(_A_HALF_BEHIND_X, 2), *equal]
