"""Derive `HostNotice` events from unanswered address resolution and from ICMP errors.

ARP (RFC 826) and neighbour discovery (RFC 4861) send up to three requests a second apart, and stop at the first reply.
ICMP errors (RFC 792 and 4443) quote the start of the packet that caused them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.streams.directions import UNKNOWN
from raft_dissect.streams.link import ETHERTYPE_IPV4, ETHERTYPE_IPV6, below_network, network_layer
from raft_dissect.streams.segments import host_text, opens_probe
from raft_dissect.util.bounded import trim
from raft_dissect.values import HostNotice, Place
from raft_dissect.wire.icmp import IPV4_REJECTIONS, IPV6_REJECTIONS

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.observed.observations import Observations
    from raft_dissect.streams.directions import Direction
    from raft_dissect.streams.segments import Segment
    from raft_dissect.streams.senders import Senders
    from raft_dissect.values import Endpoint, Event, HostNoticeKind, Packet

_ETHERTYPE_ARP = 0x0806
_REQUEST, _REPLY = 1, 2
_ICMP, _ICMPV6 = 1, 58
_TCP = 6
_SOLICITATION, _ADVERTISEMENT = 135, 136
_UNREACHABLE, _EXPIRED, _EXPIRED_V6 = 3, b"\x0b\x00", b"\x03\x00"
"""The type of ICMP destination unreachable, and the type and code of the errors that a routing loop causes."""
_OF_SOURCE, _OF_TARGET = b"\x01\x01", b"\x02\x01"
"""Type and length of the neighbour discovery options that hold a MAC address."""
_SOLICITED = 0x40
_MAX_NESTING = 8
_MAX_ASKED = 1000
"""Maximum tracked pairs of requester and target. A network scan creates many."""
_REPEATED_NS = range(900_000_000, 5_000_000_001)
"""The time until an unanswered request is repeated. An earlier one shows that the host has flushed its entry."""
_IN_ROUND_NS = 2_500_000_000
"""The requests of one round are closer than this. Lone ones were answered, and a flapping link flushed the entry."""
_COPY_NS, _MERGED_COPY_NS = 100_000_000, 500_000_000
"""Identical requests within this time are one request captured at several points, such as the ports of a bridge.

The clocks of several files agree less well.
"""
_UNANSWERED_REQUESTS = 3
"""This many consecutive requests prove that the target did not reply."""
_PROBING_NS = 4_000_000_000
"""The requests for the absent targets of a round of probes end within this time."""
_VERIFYING_NS = 14_000_000_000
"""Linux verifies a cached MAC address up to 10 s after its last use, and a probe repeats its SYN for 3 s."""
_IPV4_KINDS: dict[int, HostNoticeKind] = {4: "too_big", **{code: "rejected" for _, code in IPV4_REJECTIONS}}
"""Notice kind by "destination unreachable" code."""
_IPV6_KINDS: dict[int, HostNoticeKind] = {code: "rejected" for _, code in IPV6_REJECTIONS}


class _Resolution(NamedTuple):
    first: Place
    last: Place
    times: int
    last_seen_ns: int = 0
    """When the target had last been seen, as of the latest request; 0 if never."""
    has_round: bool = False
    """Whether two of the requests belong to one round."""


def _is_copy(first: Place, second: Place) -> bool:
    return second.time_ns - first.time_ns < (_COPY_NS if first.file == second.file else _MERGED_COPY_NS)


class Notices:
    """Examines the non-TCP packets, and appends the resulting notices to `events`."""

    def __init__(
        self, events: list[Event], last_seen_ns: Callable[[bytes], int | None], observed: Observations, senders: Senders
    ) -> None:
        """`last_seen_ns` returns the time at which an address last sent a packet."""
        self._events = events
        self._last_seen_ns = last_seen_ns
        self._observed = observed
        self._senders = senders
        self._resolutions: dict[tuple[str, str], _Resolution] = {}  # by (requester, target)
        self._last_request_ns: dict[str, int] = {}  # when each host last sent a request, which shows that it is up
        self._probed_ns: dict[str, int] = {}  # when each host last sent a probe of `health`

    def feed(self, packet: Packet) -> None:
        """Process a packet."""
        data = packet.data
        found = network_layer(packet.link_type, data)
        for _ in range(_MAX_NESTING):
            if isinstance(found, str):
                return
            offset, ethertype = found
            if ethertype in (_ETHERTYPE_ARP, ETHERTYPE_IPV4, ETHERTYPE_IPV6):
                break
            found = below_network(data, offset, ethertype)
        else:
            return
        place = Place(packet.time_ns, packet.frame, packet.file)
        if ethertype == _ETHERTYPE_ARP:
            self._arp(data[offset : offset + 28], place)
        elif ethertype == ETHERTYPE_IPV4 and data[offset + 9 : offset + 10] == bytes([_ICMP]):
            at = offset + (data[offset] & 15) * 4
            self._icmp(data[offset + 12 : offset + 16], data[at:], place)
        elif ethertype == ETHERTYPE_IPV6 and data[offset + 6 : offset + 7] == bytes([_ICMPV6]):
            self._icmpv6(data[offset + 8 : offset + 24], data[offset + 24 : offset + 40], data[offset + 40 :], place)

    def probed(self, source: Endpoint, target: Endpoint, time_ns: int) -> None:
        """Record a probe of `health`, which probes all members at once.

        Neighbour requests cannot be marked like probes. So no series of this host begins during the round.
        """
        self._probed_ns[source.host] = time_ns
        trim(self._probed_ns, _MAX_ASKED)
        self._observed.probes.note_opened(source, target, time_ns)
        for key, resolution in [*self._resolutions.items()]:
            if key[0] == source.host and resolution.times < _UNANSWERED_REQUESTS:
                del self._resolutions[key]

    def probe_answered(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Record data or a reset that may end a probe. A refusal does not count, nor does data after a hole."""
        stream, start = direction.stream, direction.reassembly.next
        if start != UNKNOWN and (not segment.length or direction.reassembly.position(segment.sequence) == start):
            probes = self._observed.probes
            probes.note_sent(stream.source, stream.destination, place.time_ns, is_data=segment.length > 0)

    def _recent_probe_port(self, requester: str, target: str, time_ns: int) -> int | None:
        """Return the source port of a probe between two hosts that may still cause packets."""
        probe = self._observed.probes.latest(requester, target)
        return probe.source_port if probe is not None and time_ns - probe.time_ns <= _VERIFYING_NS else None

    def _arp(self, data: bytes, place: Place) -> None:
        if len(data) < 28:
            return
        requester, target = data[14:18], data[24:28]
        operation = int.from_bytes(data[6:8], "big")
        self._senders.claim(requester, data[8:14], place, is_unsolicited=operation == _REQUEST or requester == target)
        if operation == _REPLY or requester == target:
            self._answers(host_text(requester), host_text(target), place)
        elif operation == _REQUEST and any(requester):
            self._note_request(requester, target, place)

    def _icmp(self, by: bytes, data: bytes, place: Place) -> None:
        inner = data[8:]
        if len(inner) < 24 or (data[0] != _UNREACHABLE and data[:2] != _EXPIRED) or inner[9] != _TCP:
            return
        quoted = inner[(inner[0] & 15) * 4 :]
        kind = _IPV4_KINDS.get(data[1], "unreachable")
        mtu = int.from_bytes(data[6:8], "big") if kind == "too_big" else None
        self._error(kind, by, inner[12:16], inner[16:20], quoted, mtu, place, is_expired=data[:2] == _EXPIRED)

    def _icmpv6(self, by: bytes, to: bytes, data: bytes, place: Place) -> None:
        if len(data) < 24:
            return
        if data[0] == _SOLICITATION and data[24:26] == _OF_SOURCE and len(data) >= 32:
            self._senders.claim(by, data[26:32], place, is_unsolicited=True)
        elif data[0] == _ADVERTISEMENT and data[24:26] == _OF_TARGET and len(data) >= 32:
            self._senders.claim(data[8:24], data[26:32], place, is_unsolicited=not data[4] & _SOLICITED)
        if data[0] == _SOLICITATION and any(by):
            self._note_request(by, data[8:24], place)
        elif data[0] == _ADVERTISEMENT:
            self._answers(host_text(data[8:24]), host_text(to), place)
        elif (data[0] in (1, 2) or data[:2] == _EXPIRED_V6) and len(data) >= 52 and data[14] == _TCP:
            kind: HostNoticeKind = "too_big" if data[0] == 2 else _IPV6_KINDS.get(data[1], "unreachable")
            mtu = int.from_bytes(data[4:8], "big") if kind == "too_big" else None
            self._error(kind, by, data[16:32], data[32:48], data[48:], mtu, place, is_expired=data[:2] == _EXPIRED_V6)

    def _error(
        self,
        kind: HostNoticeKind,
        by: bytes,
        source: bytes,
        destination: bytes,
        quoted: bytes,
        mtu: int | None,
        place: Place,
        *,
        is_expired: bool,
    ) -> None:
        """`quoted` is the start of the TCP header that caused the error."""
        if kind == "rejected" and by == destination and (activity := self._observed.hosts.get(host_text(by))):
            activity.note(*place)  # ICMP is rate-limited, so the errors for other connections may be the only ones
        if len(quoted) < 4 or opens_probe(quoted) or self._senders.is_traceroute(source + destination + quoted[:4]):
            return
        host, port, requester = host_text(destination), int.from_bytes(quoted[2:4], "big"), host_text(source)
        if int.from_bytes(quoted[:2], "big") == self._recent_probe_port(requester, host, place.time_ns):
            return
        # Routers that predate RFC 1191 leave the MTU at 0.
        notice = HostNotice(kind, host, port, requester, host_text(by), place, place, 1, mtu or None)
        self._events.append(notice._replace(is_expired=is_expired))

    def _note_request(self, by: bytes, address: bytes, place: Place) -> None:
        key = requester, target = host_text(by), host_text(address)
        self._observed.hardware.confirm(requester, place.time_ns)
        self._observed.neighbours.note_request(requester, target, place.time_ns)
        resolution = self._resolutions.get(key)
        if resolution is not None and _is_copy(resolution.last, place):
            return
        self._resolutions.pop(key, None)
        if resolution is None or place.time_ns - resolution.last.time_ns not in _REPEATED_NS:
            is_probing = requester in self._probed_ns and place.time_ns - self._probed_ns[requester] <= _PROBING_NS
            if is_probing or self._recent_probe_port(requester, target, place.time_ns) is not None:
                return
            resolution = _Resolution(place, place, 0)
        before_ns = resolution.last_seen_ns
        last_seen_ns = max(self._last_seen_ns(address) or 0, self._last_request_ns.get(target, 0))
        has_round = resolution.has_round or 0 < place.time_ns - resolution.last.time_ns < _IN_ROUND_NS
        resolution = _Resolution(resolution.first, place, resolution.times + 1, last_seen_ns, has_round)
        self._resolutions[key] = resolution
        self._last_request_ns[requester] = place.time_ns
        trim(self._resolutions, _MAX_ASKED)
        trim(self._last_request_ns, _MAX_ASKED)
        if has_round and resolution.times >= _UNANSWERED_REQUESTS:
            self._observed.hardware.note_unanswered(requester, target, place.time_ns)
            times = resolution.first, place, resolution.times
            self._events.append(
                HostNotice("unresolved", target, None, requester, requester, *times, None, before_ns or None)
            )

    def _answers(self, host: str, requester: str, place: Place) -> None:
        self._observed.neighbours.note_reply(requester, host, place.time_ns)
        self._observed.hardware.confirm(host, place.time_ns)
        for key in [key for key in self._resolutions if key[1] == host]:
            del self._resolutions[key]
