"""Run a capture through the stream engine, from files or packets to messages and other events."""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING

from raft_dissect.capture import Capture
from raft_dissect.capture.process_records import is_loopback
from raft_dissect.capture.running_time import Ticks
from raft_dissect.dissection.client_waits import LongWaits, Waited
from raft_dissect.dissection.plaintext import Plaintext
from raft_dissect.dissection.sources import Path, Source, is_packet_source, open_source
from raft_dissect.streams import Engine
from raft_dissect.streams.wrappers import wrappers
from raft_dissect.util.addresses import split
from raft_dissect.util.bounded import put
from raft_dissect.util.reprs import brief
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import (
    CaptureProblem,
    Diagnostic,
    MemberList,
    Message,
    Packet,
    Place,
    ProcessEvent,
    StreamOpened,
    TimePassed,
    TlsSecrets,
    Undecrypted,
)
from raft_dissect.values.batches import MessageBatch, PacketBlock
from raft_dissect.values.host import HostFacts, Inspection, newest_members

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from raft_dissect.capture.period import Period
    from raft_dissect.capture.running_time import Item, RunningTime
    from raft_dissect.streams import Statistics
    from raft_dissect.streams.payload import LargePayloads
    from raft_dissect.tls.decryption import Decryption
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic
    from raft_dissect.tls.keylog import KeyLog
    from raft_dissect.values import Arrival, Event
    from raft_dissect.values.clients import ClientEvent

_MAX_HOSTS = 64


class Dissection:
    """One pass of the stream engine over a capture.

    Iterating yields every event: messages, streams that open and close, and diagnostics for missing or damaged data. A
    dissection can be iterated over only once. See `messages` for the exceptions and the shared arguments.
    """

    def __init__(
        self,
        source: Source,
        *,
        ports: Collection[int] | None = None,
        layout: str | None = None,
        keep_payload: bool = False,
        largest_payload: int | None = None,
        hash_payload: bool = False,
        digest_data: bool = False,
        samples: int = 0,
        clients: bool = False,
        waits: bool = False,
        follow: bool = False,
        tls_keys: Path | KeyLog | None = None,
        via_tshark: bool | None = False,
        watch_sealed: bool = False,
        time: RunningTime | None = None,
        period: Period | None = None,
        members: MemberList | None = None,
        large_payloads: LargePayloads | None = None,
    ) -> None:
        """Open a capture. These arguments are in addition to those of `messages`:

        - `largest_payload`: maximum size in bytes of a payload that is kept (default: 64 MiB).
        - `large_payloads`: returns the consumer of a payload that is too large to keep.
        - `digest_data`: attach the CRC-32 of each entry's data to its message.
        - `samples`: keep the payloads of the first messages with new entries, up to this many bytes in total.
        - `clients`: parse all traffic of dqlite clients; see `take_clients`.
        - `waits`: parse client traffic only around long waits; see `waited`.
        - `via_tshark=None`: use tshark only if the first packets show that it would help.
        - `watch_sealed`: estimate from TLS traffic that cannot be decrypted; see `sealed`.
        - `time`: converts times so that they continue when the capture clock is set back.
        - `period`: a time range. Earlier packets only identify the servers, and later ones are not read.
        - `members`: a member list, which is only stored for the analysis.
        """
        self.members = members
        """The member list that the user supplied, if any. Lists that servers send are events."""
        self.inspections: dict[str | None, Inspection] = {}
        """The latest inspection of each host, by the address of its server."""
        self._period = period
        self._is_before_period = period is not None and not period.has_begun
        self._samples = samples
        self._items = open_source(source, follow)
        ports = self.capture.ports if ports is None and self.capture is not None else ports
        self.ports = None if ports is None else list(ports)
        """The TCP ports that carry Raft, as given or as a recording lists them; None if they are unknown."""
        self._plaintext = Plaintext(ports)
        try:
            self._engine = Engine(
                ports,
                layout=layout,
                keep_payload=keep_payload,
                largest_payload=largest_payload,
                large_payloads=large_payloads,
                hash_payload=hash_payload,
                digest_data=digest_data,
                samples=0 if self._is_before_period else samples,
                clients=clients,
            )
            self._plaintext.start(via_tshark, tls_keys, keys_grow=follow or not isinstance(self._items, Capture))
        except Exception:
            self.close()
            raise
        self._long_waits = LongWaits(ports) if waits else None
        self.observations = self._engine.observations
        """The evidence about hosts and connections so far, for the analysis."""
        self.observations.supplied_members = members
        self.observations.records = [] if watch_sealed else None
        self._encrypted: EncryptedTraffic | None = None
        self._time = time
        self._time_ns = 0
        self._read_ahead_ns = NEVER_NS
        self._idle_until_ns = 0
        self._is_merged = len(self.files) > 1
        self._begun = False
        self._nothing = MessageBatch.of([])  # the result of most ticks
        self._expired = MessageBatch.of([])

    def __repr__(self) -> str:
        return brief(self, "files", packets=self.statistics.packets)

    @property
    def capture(self) -> Capture | None:
        """The opened files; None if the source is not a file."""
        return self._items if isinstance(self._items, Capture) else None

    @property
    def files(self) -> tuple[str, ...]:
        """The paths that `Place.file` indexes; empty if the source is not a file."""
        return () if self.capture is None else tuple(self.capture.files)

    @property
    def decryption(self) -> Decryption | None:
        """The TLS decryption stage; None as long as there are no secrets."""
        return self._plaintext.decryption

    @property
    def statistics(self) -> Statistics:
        """The engine's counters so far."""
        return self._engine.statistics

    def __iter__(self) -> Iterator[Event]:
        return chain.from_iterable(self.batches())

    def batches(self) -> Iterator[MessageBatch]:
        """Iterate over the same events in columnar batches, each valid until the next is requested.

        This is the cheapest way to read the fields of all messages, because it creates no message objects.
        """
        beats = self.beats(0)
        return (batch for batch, _ in beats)

    def beats(self, every_ns: int, *, together: bool = False) -> Iterator[tuple[MessageBatch, int | None]]:
        """Iterate over (batch, tick), where tick is a multiple of `every_ns` of capture time, or None between ticks.

        At a tick, all earlier packets and expired timers have been processed. The same packets in the same order give
        the same events up to each tick, whatever their source. A reordered packet belongs to the tick in which it
        arrives.

        With `together`, a batch of complete, consecutive messages may span several ticks, which are then not yielded.
        The caller can recover them from the message times, up to `statistics.last_ns`.
        """
        if self._begun:
            raise RuntimeError("a Dissection can be iterated over only once; create another")
        self._begun = True
        return self._ticks(every_ns, together=together)

    def limit_read_ahead(self, time_ns: int) -> None:
        """End batches that span several ticks at the first tick at or after a time (nanoseconds since the epoch).

        `observations` always include a batch's last packet, so they are exact only at the end of a batch.
        """
        self._read_ahead_ns = time_ns

    def skip_idle_ticks(self, until_ns: int) -> None:
        """With `together`, omit the ticks before a time (nanoseconds since the epoch) at which nothing happens.

        A tick is still yielded if a timer expires, or if it is the last one before a packet.
        """
        self._idle_until_ns = until_ns

    def take_clients(self) -> Sequence[ClientEvent]:
        """Return the events of dqlite clients since the last call; none without `clients`."""
        return self._engine.take_clients()

    def waited(self) -> Waited:
        """Return the longest waits of dqlite clients; none without `waits`."""
        return Waited() if self._long_waits is None else self._long_waits.waited(self.observations.clients)

    def arriving(self) -> Sequence[Arrival]:
        """Return the messages that are still being received, such as a large snapshot."""
        return self._engine.arriving()

    def wrappers(self) -> tuple[str, ...]:
        """Return the encapsulations whose packets were skipped, and which `via_tshark` may be able to unwrap."""
        if self._plaintext.unwrapping is not None:
            return ()
        return wrappers(self.statistics.skipped)

    def tls_ports(self) -> Sequence[int]:
        """Return the destination ports of undecrypted TLS connections, most frequent first."""
        return [port for port, _ in self._engine.tls_ports().most_common()]

    def unread_beside_raft(self) -> int:
        """Return the number of TLS connections that were not decrypted, although others to the same ports were.

        It is 0 if every connection has a traced process at one end, because all its Raft traffic was read there. The
        rest is other traffic on the same port, such as LXD's API.
        """
        traced = {host for event in self.observations.lifecycle for host in event.hosts if not is_loopback(host)}
        routes = ((split(address)[0], clients) for address, clients in self.observations.routes.items())
        is_traced = bool(traced) and all(host in traced or clients.keys() <= traced for host, clients in routes)
        return 0 if is_traced else self._engine.unread_beside_raft()

    def _ticks(self, every_ns: int, *, together: bool) -> Iterator[tuple[MessageBatch, int | None]]:
        engine, source = self._engine, self._items
        beats = Ticks(every_ns) if every_ns else None
        items: Iterable[Item] = source.blocks() if is_packet_source(source) else source
        if self._period is not None:
            items = self._period.cut(items)
        try:
            items = self._plaintext.read(items if self._time is None else self._time.run(items))
            for item in items:
                engine.statistics.bytes += self._plaintext.take_removed()
                if self._is_before_period and self._period is not None and self._period.has_begun:
                    self._is_before_period = False
                    self._engine.sample(self._samples)
                    self._engine.turns.reset()
                    self.observations.since_ns = self._time_ns + 1
                    self.statistics.reset()
                for batch, tick_ns in self._take(item, beats, every_ns if together else 0):
                    self._observe(batch)
                    yield self._inside(batch), tick_ns
                if isinstance(item, TimePassed):
                    engine.recorded_until(item.time_ns)
            yield self._inside(MessageBatch.of(engine.close())), None
            if self._is_before_period:
                self.statistics.reset()  # the period had no packets
        finally:
            self.close()

    def close(self) -> None:
        """Close the capture and stop tshark. Iterating to the end does that too."""
        self._plaintext.stop()
        if is_packet_source(self._items):
            self._items.close()

    def _take(self, item: Item, beats: Ticks | None, every_ns: int) -> Iterator[tuple[MessageBatch, int | None]]:
        """Feed one item to the engine, and emit the ticks that fall before or within the item."""
        if beats is None:
            yield self._feed(item), item.time_ns if isinstance(item, TimePassed) else None
        elif isinstance(item, PacketBlock):
            yield from self._by_tick(item, beats, every_ns)
        else:
            if isinstance(item, (Packet, TimePassed, ProcessEvent)):
                yield from self._pass(beats, item.time_ns)
            if not isinstance(item, TimePassed):
                yield self._feed(item), None

    def _by_tick(self, block: PacketBlock, beats: Ticks, every_ns: int) -> Iterator[tuple[MessageBatch, int | None]]:
        """Feed a block tick by tick. With `every_ns`, ticks with only ordinary messages are merged."""
        times, begin = block.columns.times, block.begin
        if self._is_merged and begin < block.end and block.file not in self.observations.files:
            # Without this, the polls before a late file would take the time that no file covers for silence.
            self.observations.file_reaches(block.file, times[begin])
        while begin < block.end:
            yield from self._pass(beats, times[begin], skips_idle=bool(every_ns))
            rest = block.part(begin, block.end)
            self._reach(rest, begin)
            batch, begin = self._engine.feed_until(rest, beats.next_ns, every_ns, self._read_ahead_ns)
            self._reach(rest, begin - 1)
            beats.skip_to(self._engine.statistics.last_ns or 0)
            yield batch, None

    def _pass(self, beats: Ticks, time_ns: int, *, skips_idle: bool = False) -> Iterator[tuple[MessageBatch, int]]:
        """Emit the ticks up to `time_ns`."""
        ticks, engine = beats.advance_to(time_ns), self._engine
        if skips_idle and ticks and ticks[-1] <= min(self._idle_until_ns, engine.timer_ns):
            ticks = ticks[-1:]
        for tick_ns in ticks:
            if not skips_idle or tick_ns == ticks[-1] or tick_ns >= self._idle_until_ns or tick_ns >= engine.timer_ns:
                events = engine.pass_time(tick_ns)
                yield self._of_timers(events) if events else self._nothing, tick_ns

    def _of_timers(self, events: Sequence[Event]) -> MessageBatch:
        """Return the events of a tick in a reused batch, because allocating the columns costs more than the events."""
        self._expired.begin(b"", 0)
        self._expired.ordinary = 0
        for event in events:
            self._expired.add(event)
        return self._expired

    def _inside(self, batch: MessageBatch) -> MessageBatch:
        """Return the batch unchanged within the period. Before the period, keep only events that identify servers."""
        if not self._is_before_period:
            return batch
        return MessageBatch.of([event for _, event in batch.others if _identifies(event)])

    @property
    def encrypted(self) -> EncryptedTraffic | None:
        """The Raft links inside undecrypted TLS; None without TLS, or without `watch_sealed`."""
        is_opened = self.decryption is not None and self.decryption.counts["decrypted"]
        return None if is_opened else self._encrypted

    def sealed(self) -> tuple[SealedFacts, ...]:
        """Return the current estimates for servers inside undecrypted TLS; none without `watch_sealed`."""
        traffic, statistics = self.encrypted, self.statistics
        if traffic is None:
            return ()
        from raft_dissect.tls.estimates.estimates import estimate  # imported lazily: few captures have TLS

        times = statistics.first_ns or 0, statistics.last_ns or 0
        return tuple(estimate(links, *times, traffic.dropped) for links in traffic.groups())

    def forget(self, before_ns: int) -> None:
        """Drop the observations that ended before `before_ns` (nanoseconds since the epoch)."""
        self.observations.forget(before_ns)
        if self._encrypted is not None:
            self._encrypted.forget(before_ns)

    def _observe(self, batch: MessageBatch) -> None:
        """Record the events that belong to no single cluster, and forward the TLS records."""
        observations = self.observations
        for _, event in batch.others:
            if isinstance(event, MemberList):
                observations.member_lists.append(event)
            elif isinstance(event, ProcessEvent):
                observations.process(event)
        if observations.records:
            self._encrypted = self._encrypted or _begin_encrypted()
            self._encrypted.feed(() if self._is_before_period else observations.records)
            observations.clients.take_records(observations.records)
            if self.inspections:
                observations.clients.time_requests(observations.records)
            observations.records.clear()

    @property
    def end_ns(self) -> int:
        """The time of the latest packet, drop or inspection, in nanoseconds since the epoch; 0 before the first."""
        ends = (*(found.place for found in self.inspections.values()), *self.observations.drops.edges[-1:])
        return max([self.statistics.last_ns or 0, *(place.time_ns for place in ends)])

    def _feed(self, item: Item) -> MessageBatch:
        engine = self._engine
        if isinstance(item, Undecrypted):
            return MessageBatch.of(engine.end_clear_text(item))
        if isinstance(item, TlsSecrets):
            return MessageBatch.of([])
        if isinstance(item, PacketBlock):
            self._reach(item, item.begin)
            self._reach(item, item.end - 1)
            batch = engine.feed_block(item)
            if self._long_waits is not None and engine.turns.has_statements and not self._is_before_period:
                self._long_waits.take(item, engine.turns.waits)
                engine.turns.waits.clear()
            return batch
        if isinstance(item, TimePassed):
            events = engine.pass_time(item.time_ns)
            return MessageBatch.of(events) if events else self._nothing
        if isinstance(item, CaptureProblem):
            return MessageBatch.of([self._problem(item)])
        if isinstance(item, ProcessEvent) and item.facts is not None:
            self._inspected(item.facts, item.place)
            return self._nothing
        self._time_ns = item.time_ns
        return MessageBatch.of(engine.feed_process(item) if isinstance(item, ProcessEvent) else engine.feed(item))

    def _reach(self, block: PacketBlock, row: int) -> None:
        """Advance the time to a packet."""
        self._time_ns = block.columns.times[row]
        if self._is_merged:
            self.observations.file_reaches(block.file, self._time_ns)

    def _inspected(self, facts: HostFacts, place: Place) -> None:
        """Keep an inspection. The newest member list is used; a supplied one only gets its resolved names."""
        key = facts.own and facts.own.address
        previous = self.inspections.pop(key, Inspection(facts, place, place))
        put(self.inspections, key, previous.followed_by(facts, place), _MAX_HOSTS)
        newest = newest_members(self.inspections.values())
        if self.members is not None:
            resolved = {member.address: member.resolved for member in newest}
            newest = tuple(member._replace(resolved=resolved.get(member.address)) for member in self.members.members)
        if newest:
            self.observations.supplied_members = MemberList(newest)

    def _problem(self, problem: CaptureProblem) -> Diagnostic:
        time_ns = self._time_ns if problem.time_ns is None else problem.time_ns
        place = Place(time_ns, problem.frame, problem.file)
        if problem.kind == "dropped":
            self.observations.dropped(time_ns - problem.duration_ns, time_ns)
        offset = problem.offset if problem.kind.startswith("file") else None
        return Diagnostic(problem.kind, place, None, offset, problem.size, problem.detail)


def _identifies(event: Event) -> bool:
    """Whether an event identifies a server, or shows which traced processes are running."""
    if isinstance(event, ProcessEvent):
        return event.kind != "connect_failed"
    return isinstance(event, (StreamOpened, MemberList))


def _begin_encrypted() -> EncryptedTraffic:
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic  # imported lazily: few captures have TLS

    return EncryptedTraffic()


def messages(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    keep_payload: bool = False,
    hash_payload: bool = False,
    follow: bool = False,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
) -> Iterator[Message]:
    """Iterate over the RPC messages of a capture, in the order in which they are completed.

    - `source`: a capture file, several files to merge (parts of a rotation, or several capture points), or packets. A
      file is a path, `-` for standard input, or an open binary file, which is read from its position and left open.
    - `ports`: the TCP ports that carry Raft, at either end. By default, these are the ports that a recording lists;
      in any other capture, Raft is recognised by its content on any port.
    - `layout`: the wire layout to assume when a message is ambiguous.
    - `keep_payload`, `hash_payload`: attach each message's payload (up to 64 MiB), or its SHA-256.
    - `follow`: tail a single uncompressed file until it is removed. Pipes and packets are not affected.
    - `tls_keys`: a TLS key log, with which tshark decrypts. Secrets inside a pcapng file are used without it.
    - `via_tshark`: let tshark unwrap the link types and tunnels that are not supported otherwise.

    Raises CaptureError if a file cannot be read or followed, and its subclass UnavailableError if the key log cannot be
    read or tshark is missing. Raises ValueError for an invalid port, an unknown layout, or an empty source, and
    TypeError for a file in text mode. Gaps and file damage are skipped silently; iterate over a `Dissection` to get
    their diagnostics.
    """
    dissection = Dissection(
        source,
        ports=ports,
        layout=layout,
        keep_payload=keep_payload,
        hash_payload=hash_payload,
        follow=follow,
        tls_keys=tls_keys,
        via_tshark=via_tshark,
    )
    return (event for event in dissection if isinstance(event, Message))
