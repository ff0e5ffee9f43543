"""Rewrite stored capture files: cut them, drop a period, withhold keys, or rename their servers.

The files are parsed and written from the format specifications, without the package's readers.
"""

from __future__ import annotations

import gzip
import lzma
import re
import struct
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import TYPE_CHECKING, NamedTuple

from tests.support.build import capture_files as files

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from pathlib import Path

_SECTION, _INTERFACE, _STATISTICS, _PACKET, _SECRETS = 0x0A0D0D0A, 1, 5, 6, 10
_NANOSECONDS = files.option(9, b"\x09")
_IPV4, _ARP, _IPV6 = b"\x08\x00", b"\x08\x06", b"\x86\xdd"
_ETHERNET, _RAW, _COOKED = 1, 101, 276
_LINK_HEADERS = {_ETHERNET: (14, 12), _RAW: (0, None), _COOKED: (20, 0)}
"""By link type: the size of the header, and the offset of its EtherType."""
_VLAN_TAG = b"\x81\x00\x00\x07"
_CONTEXT = 24
"""More bytes than an id or an address with its port has."""
_ICMP, _TCP, _ICMPV6 = 1, 6, 58
_ICMPV6_ERRORS = {0: (1, 0), 1: (1, 3), 3: (1, 4), 4: (2, 0), 9: (1, 1), 10: (1, 1), 13: (1, 1)}
"""The type and code for each code of ICMP's "destination unreachable", as in RFC 7915, 4.2."""
_NETWORK = 10
_HOST = re.compile(rb"10\.\d\d?\.\d\d?\.\d+")
"""The text of the addresses that the clusters of the stored captures use."""


class Block(NamedTuple):
    """A block of a pcapng file. Packets and statistics have an interface and a time; `body` is what follows those."""

    type: int
    body: bytes
    time_ns: int | None = None
    interface: int = 0
    link: int = 0
    missing: int = 0
    """How many bytes of a packet were not captured."""


def read(path: Path) -> list[Block]:
    """Read a little-endian pcap or pcapng file."""
    data = {".xz": lzma.decompress, ".gz": gzip.decompress}.get(path.suffix, bytes)(path.read_bytes())
    return list(_pcapng_blocks(data) if data.startswith(b"\n\r\r\n") else _pcap_blocks(data))


def write(blocks: Sequence[Block], path: Path) -> Path:
    path.write_bytes(b"".join(files.block(block.type, _fixed_fields(block) + block.body) for block in blocks))
    return path


def span(blocks: Sequence[Block]) -> tuple[int, int]:
    """The times of the first and the last packet."""
    times = [block.time_ns or 0 for block in blocks if block.type == _PACKET]
    return min(times, default=0), max(times, default=0)


def prefix(blocks: Sequence[Block], end_ns: int) -> list[Block]:
    """The file as it would be if the capture had been stopped earlier."""
    return [block for block in blocks if block.time_ns is None or block.time_ns <= end_ns]


def suffix(blocks: Sequence[Block], skipped_seconds: float) -> list[Block]:
    """The file as it would be if the capture had been started later."""
    begin_ns = span(blocks)[0] + int(skipped_seconds * 1e9)
    return [block for block in blocks if block.time_ns is None or block.time_ns >= begin_ns]


def with_drops(blocks: Sequence[Block], begin_ns: int, end_ns: int) -> list[Block]:
    """Remove the packets of a period, and record that as a live capture does (docs/compatibility.md)."""
    kept = [block for block in blocks if block.type != _PACKET or not begin_ns <= (block.time_ns or 0) <= end_ns]
    comment = f"dropped packets={max(len(blocks) - len(kept), 1)} ns={end_ns - begin_ns}".encode()
    place = next((index for index, block in enumerate(kept) if (block.time_ns or 0) >= begin_ns), len(kept))
    return [*kept[:place], Block(_STATISTICS, _comment(comment), begin_ns), *kept[place:]]


def with_snaplen(blocks: Sequence[Block], size: int) -> list[Block]:
    """What `tcpdump -s SIZE` keeps."""
    return [
        block._replace(body=block.body[:size], missing=block.missing + len(block.body[size:]))
        if block.type == _PACKET
        else block
        for block in blocks
    ]


def without_keys(blocks: Sequence[Block]) -> list[Block]:
    return [block for block in blocks if block.type != _SECRETS]


def without_sender(blocks: Sequence[Block], host: str) -> list[Block]:
    """Remove a host's TCP packets, as if they arrived on another interface."""
    return [block for block in blocks if _tcp_source(block) != ip_address(host).packed]


def at_host(blocks: Sequence[Block], host: str) -> list[Block]:
    """The IPv4 packets that a capture on one host would hold."""
    packed = IPv4Address(host).packed
    packets = ((block, _split(block)[2] if block.type == _PACKET else None) for block in blocks)
    return [block for block, data in packets if data is None or packed in (data[12:16], data[16:20])]


def only_tcp(blocks: Sequence[Block]) -> list[Block]:
    """What the filter `port 9000` leaves: no ARP and no ICMP."""
    return [block for block in blocks if block.type != _PACKET or _tcp_source(block)]


def in_vlan(blocks: Sequence[Block]) -> list[Block]:
    """What a capture on a trunk holds."""
    return [
        block._replace(body=block.body[:12] + _VLAN_TAG + block.body[12:]) if block.link == _ETHERNET else block
        for block in blocks
    ]


def _tcp_source(block: Block) -> bytes:
    """The source address of a TCP packet; empty for any other block."""
    _, ethertype, data = _split(block) if block.type == _PACKET else (b"", b"", b"")
    if ethertype == _IPV4 and data[9] == _TCP:
        return data[12:16]
    return data[8:24] if ethertype == _IPV6 and data[6] == _TCP else b""


def from_all_interfaces(blocks: Sequence[Block]) -> list[Block]:
    """What `tcpdump -i any` writes on a host with a bridge: each frame twice, and without its destination MAC."""
    rewritten = []
    for block in blocks:
        if block.type == _INTERFACE and block.body.startswith(struct.pack("<H", _ETHERNET)):
            rewritten.append(block._replace(body=struct.pack("<H", _COOKED) + block.body[2:]))
        elif block.type == _PACKET and block.link == _ETHERNET:
            link, ethertype, data = _split(block)
            devices = (2, 3) if any(link[6:12]) else (2,)  # plaintext has no MAC address, and is written once
            headers = (struct.pack(">2s2xIHBB8s", ethertype, device, 1, 0, 6, link[6:12]) for device in devices)
            rewritten += [block._replace(body=header + data, link=_COOKED) for header in headers]
        else:
            rewritten.append(block)
    return rewritten


def hosts(blocks: Sequence[Block]) -> set[str]:
    """The addresses in 10.0.0.0/8 that IPv4 packets come from or go to."""
    packets = {_split(block)[2][12:20] for block in blocks if block.type == _PACKET and _split(block)[1] == _IPV4}
    found = {str(IPv4Address(ends[at : at + 4])) for ends in packets for at in (0, 4)}
    return {host for host in found if _HOST.fullmatch(host.encode())}


def renamed(blocks: Sequence[Block], new_hosts: Mapping[str, str], new_ids: Mapping[int, int]) -> list[Block]:
    """Replace IPv4 addresses by others of the same length as text, and ids that are too large to occur by chance."""
    packed = {IPv4Address(old).packed: IPv4Address(new).packed for old, new in new_hosts.items()}
    words = {old.encode(): new.encode() for old, new in new_hosts.items()}
    words |= {struct.pack("<Q", old): struct.pack("<Q", new) for old, new in new_ids.items()}
    decimal = {b"%d" % old: b"%d" % new for old, new in new_ids.items()}
    pattern = re.compile(b"|".join([_HOST.pattern, *(re.escape(struct.pack("<Q", old)) for old in new_ids)]))

    def in_text(data: bytes) -> bytes:
        return pattern.sub(lambda match: words.get(match[0], match[0]), data)

    def in_comment(data: bytes) -> bytes:
        return re.sub(rb"\d+", lambda match: decimal.get(match[0], match[0]), in_text(data))

    def in_packet(ethertype: bytes, data: bytes) -> tuple[bytes, bytes]:
        offsets = {_ARP: [14, 24], _IPV4: [12, 16, *([40, 44] if data[9] == _ICMP else [])]}.get(ethertype, [])
        changed = bytearray(data)
        for at in offsets:
            changed[at : at + 4] = packed.get(data[at : at + 4], data[at : at + 4])
        return ethertype, bytes(changed)

    return [_rewritten(block, in_packet, in_comment) for block in _in_streams(blocks, in_text)]


def ipv6_host(host: str) -> str:
    """The IPv6 address that replaces an IPv4 address. In brackets it is as long, so that no message changes in size.

    Any other name, such as an id or a loopback address, stays.
    """
    if not _HOST.fullmatch(host.encode()):
        return host
    _, second, third, last = host.split(".")
    return f"fd{second}::{last}" if third == "0" else f"{'f' * len(second)}:{third}::{last}"


def over_ipv6(blocks: Sequence[Block]) -> list[Block]:
    """Translate IPv4, ICMP errors and ARP, and the addresses in messages and in process events."""
    return [_rewritten(block, _translated, _ipv6_text) for block in _in_streams(blocks, _ipv6_endpoints)]


def _in_streams(blocks: Sequence[Block], replace: Callable[[bytes], bytes]) -> Iterator[Block]:
    """Apply a replacement that keeps the length to the payloads of TCP, also across the boundaries of segments."""
    segments = list(map(_segment, blocks))
    starting = {(key, sequence): data for key, sequence, data in filter(None, segments)}
    ending = {(key, sequence + len(data)): data for key, sequence, data in filter(None, segments)}
    for block, segment in zip(blocks, segments, strict=True):
        if segment is None:
            yield block
            continue
        key, sequence, data = segment
        before = ending.get((key, sequence), b"")[-_CONTEXT:]
        after = starting.get((key, sequence + len(data)), b"")[:_CONTEXT]
        replaced = replace(before + data + after)[len(before) : len(before) + len(data)]
        yield block._replace(body=block.body[: -len(data)] + replaced)


def _segment(block: Block) -> tuple[bytes, int, bytes] | None:
    """The direction, sequence number and payload of a TCP segment; None if a block has no such payload."""
    _, ethertype, packet = _split(block) if block.type == _PACKET else (b"", b"", b"")
    if ethertype == _IPV4 and packet[9] == _TCP:
        addresses, tcp = packet[12:20], packet[(packet[0] & 15) * 4 :]
    elif ethertype == _IPV6 and packet[6] == _TCP:
        addresses, tcp = packet[8:40], packet[40:]
    else:
        return None
    data = tcp[(tcp[12] >> 4) * 4 :]
    return (addresses + tcp[:4], int.from_bytes(tcp[4:8], "big"), data) if data else None


def _rewritten(
    block: Block, in_packet: Callable[[bytes, bytes], tuple[bytes, bytes]], in_text: Callable[[bytes], bytes]
) -> Block:
    if block.type == _STATISTICS and block.body.startswith(b"\x01\x00"):
        return block._replace(body=_comment(in_text(block.body[4 : 4 + int.from_bytes(block.body[2:4], "little")])))
    if block.type != _PACKET:
        return block
    link, ethertype, data = _split(block)
    ethertype, data = in_packet(ethertype, data)
    at = _LINK_HEADERS[block.link][1]
    return block._replace(body=(link if at is None else link[:at] + ethertype + link[at + 2 :]) + data)


def _split(block: Block) -> tuple[bytes, bytes, bytes]:
    """A packet's link header, its EtherType and the rest."""
    size, at = _LINK_HEADERS[block.link]
    ethertype = (_IPV4 if block.body[0] >> 4 == 4 else _IPV6) if at is None else block.body[at : at + 2]
    return block.body[:size], ethertype, block.body[size:]


def _ipv6_text(data: bytes) -> bytes:
    def replacement(match: re.Match[bytes]) -> bytes:
        host = ipv6_host(match[0].decode()).encode()
        return b"[" + host + b"]" if data[match.end() : match.end() + 1] == b":" else host

    return _HOST.sub(replacement, data)


def _translated(ethertype: bytes, data: bytes) -> tuple[bytes, bytes]:
    if ethertype == _ARP and data[14] == data[24] == _NETWORK:
        return _IPV6, _neighbour_discovery(data)
    if ethertype == _IPV4 and _NETWORK in (data[12], data[16]):
        return _IPV6, _ipv6_packet(data)
    return ethertype, data


def _ipv6_endpoints(data: bytes) -> bytes:
    """Replace only addresses with a port, because a bare address would become shorter."""
    return re.sub(_HOST.pattern + b":", lambda match: _ipv6_text(match[0]), data)


def _packed_ipv6(ipv4: bytes) -> bytes:
    """An address outside the cluster's network, such as a VPN's, is embedded as in RFC 6052."""
    host = ipv6_host(str(IPv4Address(ipv4)))
    return IPv6Address(host if ":" in host else f"64:ff9b::{host}").packed


def _ipv6_header(source: bytes, destination: bytes, protocol: int, length: int, hops: int = 255) -> bytes:
    return struct.pack("!IHBB", 6 << 28, length, protocol, hops) + source + destination


def _ipv6_packet(ipv4: bytes) -> bytes:
    size, total, protocol = (ipv4[0] & 15) * 4, int.from_bytes(ipv4[2:4], "big"), ipv4[9]
    payload, length = ipv4[size : total or None], max(total - size, 0)
    if protocol == _ICMP and payload[0] in (3, 11):
        type_and_code = _ICMPV6_ERRORS[payload[1]] if payload[0] == 3 else (3, payload[1])  # 11 is "time exceeded"
        payload = bytes(type_and_code) + bytes(4) + payload[6:8] + _ipv6_packet(payload[8:])
        protocol, length = _ICMPV6, len(payload)
    return _ipv6_header(_packed_ipv6(ipv4[12:16]), _packed_ipv6(ipv4[16:20]), protocol, length, ipv4[8]) + payload


def _neighbour_discovery(arp: bytes) -> bytes:
    """The solicitation or advertisement of RFC 4861 that has the meaning of an ARP packet."""
    mac, sender, target = arp[8:14], _packed_ipv6(arp[14:18]), _packed_ipv6(arp[24:28])
    if sender == target:
        destination, message = IPv6Address("ff02::1").packed, b"\x88\0\0\0\x20\0\0\0" + sender + b"\2\1" + mac
    elif arp[7] == 2:
        destination, message = target, b"\x88\0\0\0\x60\0\0\0" + sender + b"\2\1" + mac
    else:
        destination = IPv6Address("ff02::1:ff00:0").packed[:13] + target[13:]
        message = b"\x87" + bytes(7) + target + b"\1\1" + mac
    return _ipv6_header(sender, destination, _ICMPV6, len(message)) + message


def _comment(text: bytes) -> bytes:
    return files.option(1, text) + files.option(0, b"")


def _fixed_fields(block: Block) -> bytes:
    if block.time_ns is None:
        return b""
    fields = struct.pack("<III", block.interface, *divmod(block.time_ns, 2**32))
    size = len(block.body)
    return fields + struct.pack("<II", size, size + block.missing) if block.type == _PACKET else fields


def _interface(link: int, options: bytes = b"") -> Block:
    """An interface with timestamps in nanoseconds, as `write` requires."""
    return Block(_INTERFACE, struct.pack("<HHI", link, 0, 0) + (options or _NANOSECONDS + files.option(0, b"")))


def _pcap_blocks(data: bytes) -> Iterator[Block]:
    magic, link = struct.unpack_from("<I16xI", data)
    unit_ns, offset = {0xA1B2C3D4: 1000, 0xA1B23C4D: 1}[magic], 24
    yield from (Block(_SECTION, files.section()[8:-4]), _interface(link))
    while offset < len(data):
        seconds, fraction, size, original = struct.unpack_from("<IIII", data, offset)
        body, offset = data[offset + 16 : offset + 16 + size], offset + 16 + size
        yield Block(_PACKET, body, seconds * files.SECOND + fraction * unit_ns, link=link, missing=original - size)


def _pcapng_blocks(data: bytes) -> Iterator[Block]:
    interfaces: list[tuple[int, int]] = []
    offset = 0
    while offset < len(data):
        type_, length = struct.unpack_from("<II", data, offset)
        body, offset = data[offset + 8 : offset + length - 4], offset + length
        if type_ == _INTERFACE:
            link, is_fine = int.from_bytes(body[:2], "little"), _NANOSECONDS in body
            interfaces.append((link, 1 if is_fine else 1000))
            yield _interface(link, body[8:] if is_fine else b"")
        elif type_ in (_PACKET, _STATISTICS):
            number, high, low = struct.unpack_from("<III", body)
            link, unit_ns = interfaces[number]
            size, original = struct.unpack_from("<II", body, 12) if type_ == _PACKET else (0, 0)
            rest = body[20 : 20 + size] if type_ == _PACKET else body[12:]
            yield Block(type_, rest, (high << 32 | low) * unit_ns, number, link, original - size)
        else:
            interfaces = [] if type_ == _SECTION else interfaces
            yield Block(type_, body)
