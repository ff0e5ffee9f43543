"""Anonymize a capture in two passes, because the streams and the set of addresses are not complete until it ends."""

from __future__ import annotations

from collections import Counter
from ipaddress import ip_address
from typing import TYPE_CHECKING

from raft_dissect.anonymous.packets import no_payload, rewrite
from raft_dissect.anonymous.plain_packets import PlainPackets
from raft_dissect.anonymous.pseudonyms import Pseudonyms, Seen
from raft_dissect.anonymous.streams import Streams
from raft_dissect.streams.fragments import Fragments
from raft_dissect.streams.segments import Fragment, Segment, decode_segment, host_text
from raft_dissect.util.addresses import MAC_BYTES
from raft_dissect.values import CaptureProblem, Endpoint, Member, Packet, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock
from raft_dissect.values.host import HostFacts, LostSource, Probe, Redirection, ServerProcess

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from raft_dissect.anonymous.pseudonyms import Names

Item = Packet | PacketBlock | ProcessEvent | TimePassed | CaptureProblem
_IPV4_WORDS = 15
_IPV6_HEADER = 40


class Anonymizer:
    """Pass every item of a capture to `scan`, call `finish`, and then pass the same items to `rewritten`.

    Frame numbers must count from 1 without gaps. Blocks of packets give the same result as single packets, and are
    much faster.
    """

    def __init__(self) -> None:
        self._seen = Seen()
        self._streams = Streams(self._seen, self._segment)
        self._datagrams = Datagrams()

    def scan(self, item: Item) -> None:
        """Process an item in the first pass."""
        if isinstance(item, PacketBlock):
            self._streams.feed_block(item)
        elif isinstance(item, Packet):
            self._streams.feed(item)
        elif isinstance(item, ProcessEvent):
            _process_event(item, self._seen)

    def _segment(self, packet: Packet) -> Segment | None:
        """Collect the addresses in a packet, and return the TCP segment that it completes."""
        self._headers(packet)
        found: Segment | Fragment | str | None = decode_segment(packet)
        whole: Packet | None = packet
        while isinstance(found, Fragment) and whole is not None:
            whole = self._datagrams.take(found, whole, self._headers)
            found = whole and decode_segment(whole)
        return found if isinstance(found, Segment) else None

    def finish(self) -> dict[str, int]:
        """End the first pass; return the number of connections by protocol."""
        return self._streams.close()

    def rewritten(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the anonymized items, with their original times and lengths. A block is valid until the next item."""
        names = Pseudonyms(self._seen)
        self._streams.name(names)

        def anonymized(packet: Packet) -> bytes:
            return rewrite(packet, names, payload)

        def payload(part: Segment | Fragment, packet: Packet) -> bytes:
            if isinstance(part, Fragment):
                return self._datagrams.payload(part, packet, anonymized)
            return self._streams.payload(packet.frame, len(part.data))

        plain = PlainPackets(names)
        for item in items:
            if isinstance(item, PacketBlock):
                yield self._streams.rewritten(item, plain, anonymized)
            elif isinstance(item, Packet):
                yield item._replace(data=anonymized(item))
            elif isinstance(item, CaptureProblem):  # a report of dropped packets, of which only numbers are written
                yield item._replace(detail="")
            else:
                yield _process_event(item, names) if isinstance(item, ProcessEvent) else TimePassed(item.time_ns)

    def _headers(self, packet: Packet) -> bytes:
        """Collect the addresses in a packet, and return the packet with its original addresses and a zeroed payload."""
        return rewrite(packet, self._seen, no_payload)

    # Released name.
    look = scan


def _process_event(event: ProcessEvent, names: Names) -> ProcessEvent:
    """Build a new event from an explicit list of fields, so that fields added later are dropped."""

    def pseudonym(host: str) -> str:
        return host_text(names.host(ip_address(host).packed))

    return ProcessEvent(
        kind=event.kind,
        place=event.place,
        hosts=tuple(map(pseudonym, event.hosts)),
        peer=event.peer and Endpoint(pseudonym(event.peer.host), event.peer.port),
        error=event.error,
        facts=event.facts and _host_facts(event.facts, names),
    )


def _host_facts(facts: HostFacts, names: Names) -> HostFacts:
    """Like `_process_event`. The members' names are dropped, and the name of a damaged file is replaced."""

    def pseudonym(address: str) -> str:
        return names.advertised(address.encode()).decode(errors="replace")

    def member(old: Member) -> Member:
        resolved = old.resolved and tuple(map(pseudonym, old.resolved))
        return Member(pseudonym(old.address), old.role, old.id, resolved=resolved)

    def probe(old: Probe) -> Probe:
        return Probe(
            address=pseudonym(old.address),
            outcome=old.outcome,
            not_before=old.not_before,
            not_after=old.not_after,
            issuer=old.issuer,
            api_status=old.api_status,
            clock_offset=old.clock_offset,
            is_closed=old.is_closed,
            failing_mtu=old.failing_mtu,
            denied_ns=old.denied_ns,
        )

    def mac(old: int) -> int:
        return int.from_bytes(names.mac((old % 256**MAC_BYTES).to_bytes(MAC_BYTES, "big")), "big")

    def redirection(old: Redirection) -> Redirection:
        source = old.foreign_source and pseudonym(old.foreign_source)
        return old._replace(address=pseudonym(old.address), target=pseudonym(old.target), foreign_source=source)

    process = facts.process and ServerProcess(
        started_ns=facts.process.started_ns,
        is_listening=facts.process.is_listening,
        other_listeners=tuple(map(pseudonym, facts.process.other_listeners)),
        is_paused=facts.process.is_paused,
        peers=tuple(map(pseudonym, facts.process.peers)),
        is_contacted=facts.process.is_contacted,
        callers=tuple(map(pseudonym, facts.process.callers)),
        open_files=facts.process.open_files,
        max_open_files=facts.process.max_open_files,
        stalled_on=facts.process.stalled_on,
        slow_appends_ms=facts.process.slow_appends_ms,
        load=facts.process.load,
        snapshot_bytes=facts.process.snapshot_bytes,
        log_fault=facts.process.log_fault,
        unacknowledging=tuple(map(pseudonym, facts.process.unacknowledging)),
        unsent=tuple(map(pseudonym, facts.process.unsent)),
        unaccepted=facts.process.unaccepted,
        is_loop_blocked=facts.process.is_loop_blocked,
        is_socket_deleted=facts.process.is_socket_deleted,
        has_proxy=facts.process.has_proxy,
        listen_queue=facts.process.listen_queue,
        snapshots=facts.process.snapshots,
        restarts_ns=facts.process.restarts_ns,
        histories=tuple(peer._replace(address=pseudonym(peer.address)) for peer in facts.process.histories),
        idle_spares=tuple(map(pseudonym, facts.process.idle_spares)),
        lost_sources=tuple(LostSource(*map(pseudonym, lost)) for lost in facts.process.lost_sources),
        gaps=tuple(gap._replace(address=pseudonym(gap.address)) for gap in facts.process.gaps),
        stalled_handshakes=tuple(
            stalled._replace(address=pseudonym(stalled.address)) for stalled in facts.process.stalled_handshakes
        ),
    )
    return HostFacts(
        members=tuple(map(member, facts.members)),
        configuration_index=facts.configuration_index,
        own=facts.own and member(facts.own),
        process=process,
        configured_address=facts.configured_address and pseudonym(facts.configured_address),
        is_joining=facts.is_joining,
        unusable_file=facts.unusable_file and "(anonymized)",
        recent_starts=facts.recent_starts,
        term=facts.term,
        has_address=facts.has_address,
        is_bound_to_address=facts.is_bound_to_address,
        free_bytes=facts.free_bytes,
        is_read_only=facts.is_read_only,
        is_immutable=facts.is_immutable,
        is_unreadable=facts.is_unreadable,
        write_errors=facts.write_errors,
        write_ms=facts.write_ms,
        is_damaged=facts.is_damaged,
        blocking_file=facts.blocking_file and "(anonymized)",
        log_idle_seconds=facts.log_idle_seconds,
        records=tuple(node._replace(address=pseudonym(node.address)) for node in facts.records),
        probes=facts.probes and tuple(map(probe, facts.probes)),
        aio_fault=facts.aio_fault,
        unrouted=tuple(map(pseudonym, facts.unrouted)),
        lacks_carrier=facts.lacks_carrier,
        is_reconfigured=facts.is_reconfigured,
        is_loopback_down=facts.is_loopback_down,
        heartbeat_overdue_seconds=facts.heartbeat_overdue_seconds,
        term_seconds=facts.term_seconds,
        id_of=facts.id_of and pseudonym(facts.id_of),
        address_instead=facts.address_instead and pseudonym(facts.address_instead),
        diverted=tuple(map(pseudonym, facts.diverted)),
        static_neighbours=tuple(map(pseudonym, facts.static_neighbours)),
        sharing_mac=tuple(map(pseudonym, facts.sharing_mac)),
        counters=facts.counters,
        conntrack_percent=facts.conntrack_percent,
        shadowed=tuple(map(pseudonym, facts.shadowed)),
        silent_gateway=facts.silent_gateway and pseudonym(facts.silent_gateway),
        is_port_taken=facts.is_port_taken,
        lacks_info=facts.lacks_info,
        oom_kills=facts.oom_kills,
        redirections=tuple(map(redirection, facts.redirections)),
        macs=tuple(map(mac, facts.macs)),
        has_new_log=facts.has_new_log,
        has_empty_log=facts.has_empty_log,
        drops=tuple(found._replace(address=pseudonym(found.address)) for found in facts.drops),
        is_duplicate=facts.is_duplicate,
    )


class Datagrams:
    """Collects all fragments in the first pass, and provides their new payloads in the second.

    A reassembled packet has the frame number of the fragment that completed it.
    """

    def __init__(self) -> None:
        self._fragments = Fragments(Counter(), [])
        self._numbers: dict[tuple[int, bytes], int] = {}
        """Datagram numbers, keyed by frame and fragment key. One frame can hold nested fragments."""
        self._reassembled: dict[int, Packet] = {}
        """The headers of the complete datagrams."""
        self._contradictory: set[int] = set()
        self._written: tuple[int, bytes] | None = None
        """The datagram that was rewritten last, cached for its other fragments."""

    def take(self, fragment: Fragment, packet: Packet, rewrite: Callable[[Packet], bytes]) -> Packet | None:
        """Return the packet that a fragment completes, if any.

        Only the headers of that packet are stored, in the form that `rewrite` returns.
        """
        datagram = self._fragments.add(fragment, packet)
        if datagram is None:
            return None
        self._numbers[packet.frame, fragment.key] = datagram.number
        if datagram.overlapping:
            self._contradictory.add(datagram.number)
        if not datagram.is_complete:
            return None
        whole = datagram.packet(packet)
        self._reassembled[datagram.number] = whole._replace(data=rewrite(whole).rstrip(b"\0"))
        return whole

    def payload(self, fragment: Fragment, packet: Packet, rewrite: Callable[[Packet], bytes]) -> bytes:
        """Return the anonymized payload of a fragment; zeros if its datagram is incomplete."""
        size = len(fragment.data)
        number = self._numbers.get((packet.frame, fragment.key))
        if number in self._contradictory:
            return bytes([packet.frame % 256]) * size  # keeps overlapping copies inconsistent
        if number is None or number not in self._reassembled:
            return bytes(size)
        if self._written is None or self._written[0] != number:
            whole = self._reassembled[number]
            self._written = number, rewrite(whole._replace(data=whole.data.ljust(whole.original_length, b"\0")))
        data = self._written[1]
        header = (data[0] & _IPV4_WORDS) * 4 if data[0] >> 4 == 4 else _IPV6_HEADER
        return data[header + fragment.offset :][:size]
