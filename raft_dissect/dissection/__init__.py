"""From a capture to its events: capture files or packets on their way through the stream engine."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from raft_dissect.capture import Capture, UnavailableError, open_capture
from raft_dissect.dissection.client_waits import LongWaits, Waited
from raft_dissect.streams import Engine
from raft_dissect.streams.wrappers import FEW, is_wrapped, wrappers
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
from raft_dissect.values.capture_time import Beats

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.capture.tshark.unwrapping import Unwrapping
    from raft_dissect.streams import Statistics
    from raft_dissect.streams.payload import LargePayloads
    from raft_dissect.tls.decryption import Decryption
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic
    from raft_dissect.tls.keylog import KeyLog
    from raft_dissect.values import Arrival, Event
    from raft_dissect.values.capture_time import Item, RunningTime
    from raft_dissect.values.clients import ClientEvent
    from raft_dissect.values.period import Period

Path = str | os.PathLike[str]


@runtime_checkable
class PacketSource(Protocol):
    """Gives packets in blocks, such as a live capture; a block is valid until the next item is asked for."""

    def blocks(self) -> Iterator[PacketBlock | CaptureProblem | TimePassed | ProcessEvent]:
        """Yield packets, what is wrong with their source, and when nothing came, that time has passed."""

    def close(self) -> None:
        """Nothing more will be asked for."""


Source = Path | Iterable[Path] | Iterable[Packet] | PacketSource
"""The path of a capture file, several paths that are one capture, or packets; `-` is standard input."""


class Dissection:
    """One capture on its way through the stream engine.

    Iterating gives every event: messages, streams that open and close, and diagnostics of what is missing. The
    arguments are those of `messages`, and so are the errors; what is damaged inside a file is a diagnostic. It can be
    iterated over once.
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
        """With `digest_data` each message has the CRC-32 of the data of each of its entries.

        `largest_payload` is how many bytes a payload may have to be kept, 64 MiB unless it is given. With `samples` the
        first messages with new entries have their payload, up to so many bytes together. Without a word about
        `via_tshark`, as None, tshark is asked where the first packets show that it would help. With `clients` dqlite's
        clients are listened to, see `take_clients`; with `waits` only where they waited long, see `waited`. With
        `watch_sealed` what TLS shows without its keys is known in the
        end, see `sealed`. `time` gives times that run on when the clock of the capture is set back; without it they are
        those of the capture. Of what is before a `period` there is only who is who, and what is after it is not read.
        `large_payloads` returns the consumer of a payload that is too large to keep.
        `members` is only stored, for the analysis.
        """
        self.members = members
        """The list of members that the user supplied, if any; lists that servers send are events."""
        self._period = period
        self._waits = period is not None and not period.has_begun
        self._samples = samples
        self._engine = Engine(
            ports,
            layout=layout,
            keep_payload=keep_payload,
            largest_payload=largest_payload,
            large_payloads=large_payloads,
            hash_payload=hash_payload,
            digest_data=digest_data,
            samples=0 if self._waits else samples,
            clients=clients,
        )
        self._long_waits = LongWaits(ports) if waits else None
        self._items = _open(source, follow)
        self._ports = ports
        self._decryption: Decryption | None = None
        self._unwrapping: Unwrapping | None = None
        self._may_unwrap = via_tshark is None
        self.observations = self._engine.observations
        """What the packets show of hosts and connections so far, for the analysis."""
        self.observations.supplied_members = members
        self.observations.records = [] if watch_sealed else None
        self._encrypted: EncryptedTraffic | None = None
        try:
            self._unwrapping = _begin_unwrapping() if via_tshark else None
            if tls_keys is not None:
                grows = follow or not isinstance(self._items, Capture)
                self._decryption = self._begin_decryption(tls_keys, grows=grows)
        except Exception:
            self.close()
            raise
        self._time = time
        self._time_ns = 0
        self._begun = False
        self._nothing = MessageBatch.of([])  # what most beats of capture time give

    @property
    def capture(self) -> Capture | None:
        """The opened files; None when the packets come from elsewhere."""
        return self._items if isinstance(self._items, Capture) else None

    @property
    def files(self) -> tuple[str, ...]:
        """The paths that `Place.file` counts; empty when the packets come from elsewhere."""
        return () if self.capture is None else tuple(self.capture.files)

    @property
    def decryption(self) -> Decryption | None:
        """What decrypts TLS; None when there are no secrets, so far, that could."""
        return self._decryption

    @property
    def statistics(self) -> Statistics:
        """What the engine has seen so far."""
        return self._engine.statistics

    def __iter__(self) -> Iterator[Event]:
        return chain.from_iterable(self.batches())

    def batches(self) -> Iterator[MessageBatch]:
        """The same events many at a time, as columns; each batch is valid until the next one is asked for.

        This is how the fields of all messages are had at little cost: no object is made for a message.
        """
        beats = self.beats(0)
        return (batch for batch, _ in beats)

    def beats(self, every_ns: int, *, together: bool = False) -> Iterator[tuple[MessageBatch, int | None]]:
        """The same, with the time at which a multiple of so many nanoseconds of capture time has passed, else None.

        At such a time everything is known that packets before it say, also what waited for packets that did not come;
        where packets and their order are the same, so are the events up to it, from whatever the packets come. Packets
        out of order belong to the beat in which they come.

        With `together` a batch may go on over beats, which are then not given, while only whole messages come, one
        after the other. Up to `statistics.last_ns` whoever takes it can find them by the times of its messages.
        """
        if self._begun:
            raise RuntimeError("a Dissection can be gone through once; make another")
        self._begun = True
        return self._beats(every_ns, together=together)

    def take_clients(self) -> Sequence[ClientEvent]:
        """What dqlite's clients asked, and were answered, in what was gone through since this was last called."""
        return self._engine.take_clients()

    def waited(self) -> Waited:
        """What dqlite's clients waited for longest; nothing unless it was asked for."""
        return Waited() if self._long_waits is None else self._long_waits.waited(self.observations.clients)

    def arriving(self) -> Sequence[Arrival]:
        """The messages that are still coming, such as a large snapshot."""
        return self._engine.arriving()

    def wrappers(self) -> tuple[str, ...]:
        """What packets were wrapped in so that they could not be read, and tshark, which was not asked, may unwrap."""
        if self._unwrapping is not None:
            return ()
        return wrappers(self.statistics.skipped)

    def tls_ports(self) -> Sequence[int]:
        """The ports that connections with TLS go to, which cannot be read, those with most of them first."""
        return [port for port, _ in self._engine.tls_ports().most_common()]

    def unread_beside_raft(self) -> int:
        """How many connections with TLS could not be read although others to the same ports could."""
        return self._engine.unread_beside_raft()

    def _beats(self, every_ns: int, *, together: bool) -> Iterator[tuple[MessageBatch, int | None]]:
        engine, source = self._engine, self._items
        beats = Beats(every_ns) if every_ns else None
        items: Iterable[Item] = source.blocks() if isinstance(source, PacketSource) else source
        if self._period is not None:
            items = self._period.cut(items)
        try:
            items = self._in_clear(items if self._time is None else self._time.run(items))
            for item in items:
                self._count_removed()
                if self._waits and self._period is not None and self._period.has_begun:
                    self._waits = False
                    self._engine.sample(self._samples)
                    self._engine.turns.reset()
                    self.observations.since_ns = self._time_ns + 1
                    self.statistics.begin_anew()
                for batch, beat_ns in self._take(item, beats, every_ns if together else 0):
                    self._observe(batch)
                    yield self._inside(batch), beat_ns
                if isinstance(item, TimePassed):
                    engine.recorded_until(item.time_ns)
            yield self._inside(MessageBatch.of(engine.close())), None
            if self._waits:
                self.statistics.begin_anew()  # there was nothing in the period
        finally:
            self.close()

    def close(self) -> None:
        """Close the capture and stop tshark. Iterating to the end does that too."""
        for stage in (self._unwrapping, self._decryption):
            if stage is not None:
                stage.stop()
        if isinstance(self._items, PacketSource):
            self._items.close()

    def _take(self, item: Item, beats: Beats | None, every_ns: int) -> Iterator[tuple[MessageBatch, int | None]]:
        """Feed one item, with the beats that pass before it and inside it."""
        if beats is None:
            yield self._feed(item), item.time_ns if isinstance(item, TimePassed) else None
        elif isinstance(item, PacketBlock):
            yield from self._in_beats(item, beats, every_ns)
        else:
            if isinstance(item, (Packet, TimePassed, ProcessEvent)):
                yield from self._pass(beats, item.time_ns)
            if not isinstance(item, TimePassed):
                yield self._feed(item), None

    def _in_beats(self, block: PacketBlock, beats: Beats, every_ns: int) -> Iterator[tuple[MessageBatch, int | None]]:
        """Feed a block beat by beat, or with `every_ns` over those in which only messages come."""
        times, begin = block.columns.times, block.begin
        while begin < block.end:
            yield from self._pass(beats, times[begin])
            batch, begin = self._engine.feed_until(block.part(begin, block.end), beats.next_ns, every_ns)
            self._time_ns = times[begin - 1]
            beats.pass_over(self._engine.statistics.last_ns or 0)
            yield batch, None

    def _pass(self, beats: Beats, time_ns: int) -> Iterator[tuple[MessageBatch, int]]:
        """Let the time pass up to a packet, or without one."""
        for passed in beats.pass_to(time_ns):
            yield self._feed(passed), passed.time_ns

    def _inside(self, batch: MessageBatch) -> MessageBatch:
        """What a batch has for the period that is looked at: all, or before that only who is who."""
        if not self._waits:
            return batch
        return MessageBatch.of([event for _, event in batch.others if _identifies(event)])

    @property
    def encrypted(self) -> EncryptedTraffic | None:
        """The Raft links inside TLS that was not decrypted; None without TLS, or unless `watch_sealed` was given."""
        is_opened = self._decryption is not None and self._decryption.counts["decrypted"]
        return None if is_opened else self._encrypted

    def sealed(self) -> tuple[SealedFacts, ...]:
        """What is estimated so far of servers inside TLS that was not decrypted.

        Nothing unless it was asked for.
        """
        traffic, statistics = self.encrypted, self.statistics
        if traffic is None:
            return ()
        from raft_dissect.tls.estimates.estimates import estimate  # few captures are of TLS

        times = statistics.first_ns or 0, statistics.last_ns or 0
        return tuple(estimate(links, *times, traffic.dropped) for links in traffic.groups())

    def forget(self, before_ns: int) -> None:
        """Drop the observations that ended before a time, in nanoseconds since the epoch."""
        self.observations.forget(before_ns)
        if self._encrypted is not None:
            self._encrypted.forget(before_ns)

    def _observe(self, batch: MessageBatch) -> None:
        """Record what belongs to no single cluster, and pass the TLS records on."""
        observations = self.observations
        for _, event in batch.others:
            if isinstance(event, MemberList):
                observations.member_lists.append(event)
            elif isinstance(event, ProcessEvent):
                observations.process(event)
        if observations.records:
            self._encrypted = self._encrypted or _begin_encrypted()
            self._encrypted.feed(() if self._waits else observations.records)
            observations.clients.take_records(observations.records)
            observations.records.clear()

    def _begin_decryption(self, keys: Path | KeyLog | None = None, grows: bool = False) -> Decryption:
        from raft_dissect.tls.decryption import Decryption  # start-up counts: few captures are of TLS
        from raft_dissect.tls.keylog import KeyLog

        log = KeyLog(os.fspath(keys), grows=grows) if isinstance(keys, (str, os.PathLike)) else keys
        return Decryption(log, self._ports)

    def _unwrapped(self, items: Iterable[Item]) -> Iterator[Item]:
        """The same items, with what is inside link types and tunnels that only tshark knows."""
        looked_at = 0
        for item in items:
            if self._unwrapping is None and isinstance(item, PacketBlock) and looked_at < FEW:
                looked_at += len(item)
                if is_wrapped(item):
                    with suppress(UnavailableError):  # the report names what helps
                        self._unwrapping = _begin_unwrapping()
            if self._unwrapping is None:
                yield item
            else:
                yield from self._unwrapping.feed(item)

    def _in_clear(self, items: Iterable[Item]) -> Iterator[Item]:
        """The same items, with what is inside TLS connections for which there are secrets."""
        if self._unwrapping is not None or self._may_unwrap:
            items = self._unwrapped(items)
        for item in items:
            if isinstance(item, TlsSecrets):
                self._decryption = self._decryption or self._begin_decryption()
                self._decryption.add(item)
            elif self._decryption is None:
                yield item
            else:
                yield from self._decryption.feed(item)
        if self._decryption is not None:
            yield from self._decryption.close()

    def _feed(self, item: Item) -> MessageBatch:
        engine = self._engine
        if isinstance(item, Undecrypted):
            return MessageBatch.of(engine.end_clear_text(item))
        if isinstance(item, TlsSecrets):
            return MessageBatch.of([])
        if isinstance(item, PacketBlock):
            self._time_ns = item.columns.times[item.end - 1]
            batch = engine.feed_block(item)
            if self._long_waits is not None and engine.turns.are_taken and not self._waits:
                self._long_waits.take(item, engine.turns.waits)
                engine.turns.waits.clear()
            return batch
        if isinstance(item, TimePassed):
            events = engine.pass_time(item.time_ns)
            return MessageBatch.of(events) if events else self._nothing
        if isinstance(item, CaptureProblem):
            return MessageBatch.of([self._problem(item)])
        self._time_ns = item.time_ns
        return MessageBatch.of(engine.feed_process(item) if isinstance(item, ProcessEvent) else engine.feed(item))

    def _count_removed(self) -> None:
        """Count the bytes that other stages have taken off the packets."""
        for stage in (self._unwrapping, self._decryption):
            if stage is not None:
                self._engine.statistics.bytes += stage.take_removed()

    def _problem(self, problem: CaptureProblem) -> Diagnostic:
        time_ns = self._time_ns if problem.time_ns is None else problem.time_ns
        place = Place(time_ns, problem.frame, problem.file)
        if problem.kind == "dropped":
            self.observations.drops.add(Place(time_ns - problem.duration_ns, 0), Place(time_ns, 0))
        offset = problem.offset if problem.kind.startswith("file") else None
        return Diagnostic(problem.kind, place, None, offset, problem.size, problem.detail)


def _identifies(event: Event) -> bool:
    """Whether an event says who is who, or which followed processes run."""
    if isinstance(event, ProcessEvent):
        return event.kind != "connect_failed"
    return isinstance(event, (StreamOpened, MemberList))


def _begin_encrypted() -> EncryptedTraffic:
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic  # few captures are of TLS

    return EncryptedTraffic()


def _begin_unwrapping() -> Unwrapping:
    from raft_dissect.capture.tshark.unwrapping import Unwrapping  # few captures need it

    return Unwrapping()


def _open(source: Source, follow: bool) -> PacketSource | Iterable[Packet | CaptureProblem]:
    if isinstance(source, (str, os.PathLike)):
        return open_capture([os.fspath(source)], follow=follow)
    if isinstance(source, PacketSource):
        return source
    items = iter(source)
    first = next(items, None)
    if first is None:
        raise ValueError("no capture: there is neither a path nor a packet")
    if isinstance(first, Packet):
        return chain((first,), (item for item in items if isinstance(item, (Packet, CaptureProblem))))
    paths = [os.fspath(path) for path in (first, *items) if not isinstance(path, Packet)]
    return open_capture(paths, follow=follow)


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
    """Give the RPC messages of a capture in the order in which they are complete.

    `source` is the path of a capture file, several paths that are one capture (parts of a rotation, or several capture
    points), or packets from anywhere; `-` is standard input. `ports` are the TCP ports that carry Raft, at either end;
    by default Raft is recognised by its content on any port. `layout` is the label of a layout of the wire table, to
    prefer where the same bytes belong to several. With `keep_payload` each message has its payload (up to 64 MiB),
    with `hash_payload` its SHA-256. With `follow` a plain file, one alone, is waited for at its end until it is
    removed; pipes and packets come as they come without it. `tls_keys` is a TLS key log, with which tshark decrypts;
    secrets inside a pcapng file are used without it. With `via_tshark` tshark unwraps packets of link types and tunnels
    that are not understood otherwise.
    Raises CaptureError when a file cannot be read or followed, its kind UnavailableError when the key log cannot be
    read or tshark is missing, and ValueError for a port or layout that does not
    exist, or when there is nothing to read at all. Gaps, and damage inside a file, are passed over in silence here:
    iterate over a `Dissection` to be told of them.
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
