"""Hostile connections beside a working one: memory is bounded, the limit is reported, and no message is lost."""

from __future__ import annotations

import gc
import sys
import tracemalloc
from itertools import chain, islice, repeat, zip_longest
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.observed import observations
from raft_dissect.streams import Engine, engine
from raft_dissect.values import Diagnostic, Message, Packet, TransportEvent
from raft_dissect.wire import table
from tests.support.build import golden_streams
from tests.support.build.golden_streams import USUAL, GoldenStream
from tests.support.build.packets import ACK, FIN, MILLISECOND, START, Address, Connection, pieces

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

HANDSHAKE = golden_streams.HANDSHAKES[0]
KIBIBYTE = 1024
MEBIBYTE = 1024 * KIBIBYTE
WORKING = Address("10.0.0.1", 40000)
STREAM = GoldenStream(HANDSHAKE, USUAL)
"""The stream of the working connection."""


class Outcome:
    """The engine's events, and its peak memory."""

    def __init__(self, frames: Iterable[bytes]) -> None:
        self.working: list[int | None] = []
        """Offsets of the whole messages of the working connection."""
        self.others: list[Message] = []
        self.diagnostics: list[Diagnostic] = []
        under_test = Engine([9001])
        tracemalloc.start()
        try:
            for number, frame in enumerate(frames, 1):
                for event in under_test.feed(Packet(frame, START + number * MILLISECOND, 1, len(frame), number)):
                    self._take(event)
            self.peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        for event in under_test.close():
            self._take(event)

    def _take(self, event: object) -> None:
        if isinstance(event, Diagnostic):
            self.diagnostics.append(event)
        elif isinstance(event, Message) and (event.stream.source.host, event.stream.source.port) == WORKING:
            assert not event.partial
            self.working.append(event.offset)
        elif isinstance(event, Message):
            self.others.append(event)

    @property
    def limits(self) -> set[str]:
        """The details of the `limit` diagnostics."""
        return {diagnostic.detail for diagnostic in self.diagnostics if diagnostic.kind == "limit"}


def working(sizes: Iterable[int] = (100,)) -> list[bytes]:
    """The working connection in acknowledged segments of these sizes, which split most messages."""
    connection = Connection(WORKING)
    frames = connection.opening()
    for offset, data in pieces(STREAM.data, sizes):
        frames += [connection.data(offset, data), connection.ack(offset + len(data))]
    return frames


def beside(hostile: Iterable[bytes], others: Iterable[bytes], share: int) -> Iterator[bytes]:
    """Interleave both, with `share` hostile frames for each normal one."""
    attack = iter(hostile)
    for frame in others:
        yield frame
        yield from islice(attack, share)
    yield from attack


def hostile_connections(count: int) -> list[Connection]:
    return [Connection(Address(f"10.9.{number // 250}.{number % 250}", 1000)) for number in range(count)]


def assert_all_found(outcome: Outcome) -> None:
    assert outcome.working == [part.start for part in STREAM.parts]


# --- Connections ---


def half_open(count: int) -> Iterator[bytes]:
    """Connections with only a SYN, with a SYN-ACK, and with the first bytes of a handshake."""
    for number, connection in enumerate(hostile_connections(count)):
        yield connection.syn()
        if number % 3:
            yield connection.syn_ack()
        if number % 3 == 2:
            yield connection.data(0, HANDSHAKE.data[:20])


def test_half_open_connections_do_not_disturb_a_working_one() -> None:
    outcome = Outcome(beside(half_open(200), working(), 1))
    assert_all_found(outcome)
    assert outcome.limits == set()
    assert outcome.peak < 200 * 10 * KIBIBYTE


def test_an_idle_connection_takes_little_memory() -> None:
    """Servers keep their connections open even when they have nothing to send."""

    def idle(connections: int) -> Iterator[bytes]:
        for connection in hostile_connections(connections):
            yield from (*connection.opening(), connection.data(0, HANDSHAKE.data))

    few, many = Outcome(idle(100)).peak, Outcome(idle(400)).peak
    assert (many - few) / 300 < 6 * KIBIBYTE


def test_connections_take_no_memory_once_the_capture_is_over() -> None:
    """The report is built then, and may need as much."""
    engine = Engine()
    gc.collect()
    gc.disable()
    tracemalloc.start()
    try:
        for number, connection in enumerate(hostile_connections(100)):
            for frame in (*connection.opening(), connection.data(0, HANDSHAKE.data)):
                engine.feed(Packet(frame, START, 1, len(frame), number + 1))
        before = tracemalloc.get_traced_memory()[0]
        engine.close()
        after = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
        gc.enable()
    assert after < before / 2


def test_excess_half_open_connections_are_evicted_before_the_working_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(engine, "MAX_CONNECTIONS", 50)
    outcome = Outcome(beside(half_open(400), working(), 2))
    assert_all_found(outcome)
    assert outcome.limits == {
        "more than 50 connections; the longest idle ones are no longer tracked",
    }
    assert outcome.peak < 1.5 * MEBIBYTE  # about 1 MB with eviction, and 2 MB without


def test_connections_that_are_reset_immediately_are_evicted_like_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """A scan whose packets all have the same time: a SYN, and a reset if the port is open."""
    monkeypatch.setattr(engine, "MAX_CONNECTIONS", 50)
    monkeypatch.setattr(observations, "MAX_ROUTES", 50)
    under_test = Engine([9001])
    tracemalloc.start()
    try:
        for number, connection in enumerate(hostile_connections(800), 1):
            for frame in (connection.syn(), connection.rst(0)):
                under_test.feed(Packet(frame, START, 1, len(frame), number))
        assert tracemalloc.get_traced_memory()[1] < 2 * MEBIBYTE  # about 1 MB with eviction, and 4 MB without
    finally:
        tracemalloc.stop()


def test_addresses_from_packets_are_not_interned() -> None:
    """Python grows its table of interned strings by megabytes at a time."""
    under_test = Engine([9001])
    connection = Connection(Address("10.8.7.6", 1000))
    frames = (*connection.opening(), connection.data(0, STREAM.data))
    events = [event for frame in frames for event in under_test.feed(Packet(frame, START, 1, len(frame), 1))]
    (host,) = {event.stream.source.host for event in events if isinstance(event, Message)}
    assert sys.intern(host.encode().decode()) is not host


# --- Segments that are never completed ---


def one_hole(connection: Connection, size: int) -> Iterator[bytes]:
    return (connection.data(start, bytes(1000)) for start in range(1000, size, 1000))


def holes(connection: Connection, size: int) -> Iterator[bytes]:
    return (connection.data(start, bytes(10)) for start in range(20, size // 10, 20))


def last_first(connection: Connection, size: int) -> Iterator[bytes]:
    return (connection.data(start, bytes(100)) for start in range(size // 2, 0, -100))


def endless_header(connection: Connection, size: int) -> Iterator[bytes]:
    """An AppendEntries without gaps whose header never ends."""
    preamble = wire.encode_preamble(table.APPEND_ENTRIES, 0, 16 * MEBIBYTE)
    return chain(
        [connection.data(0, HANDSHAKE.data + preamble)],
        (connection.data(len(HANDSHAKE.data) + len(preamble) + start, bytes(1000)) for start in range(0, size, 1000)),
    )


KINDS = [one_hole, holes, last_first, endless_header]


def never_completed(
    kinds: Iterable[Callable[[Connection, int], Iterator[bytes]]], connections: int, size: int
) -> Iterator[bytes]:
    """Connections of these kinds, all at once."""
    attackers = hostile_connections(connections)
    yield from (connection.syn() for connection in attackers)
    kind = chain.from_iterable(repeat(list(kinds)))
    for turn in zip_longest(*(next(kind)(connection, size) for connection in attackers)):
        yield from (frame for frame in turn if frame is not None)


@pytest.mark.parametrize(
    "kind",
    [one_hole, holes, last_first, endless_header],
    ids=lambda kind: str(kind.__name__),
)
def test_segments_that_are_never_completed_do_not_disturb_a_working_connection(
    kind: Callable[[Connection, int], Iterator[bytes]], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The buffer limit is 64 KiB, and ten connections each try to buffer 20 KB or more."""
    monkeypatch.setattr(engine, "MAX_HELD", 64 * KIBIBYTE)
    outcome = Outcome(beside(never_completed([kind], 10, 20_000), working(), 2))
    assert_all_found(outcome)
    assert outcome.limits == {
        "more than 65536 bytes are buffered across all streams; stopped waiting for the missing data"
    }
    assert outcome.peak < 500 * KIBIBYTE


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: str(kind.__name__))
def test_below_the_limit_nothing_is_dropped_early(
    kind: Callable[[Connection, int], Iterator[bytes]],
) -> None:
    outcome = Outcome(beside(never_completed([kind], 3, 20_000), working(), 2))
    assert_all_found(outcome)
    assert outcome.limits == set()


def test_inserting_before_many_buffered_segments_does_not_copy_them() -> None:
    connection, under_test = Connection(WORKING), Engine([9001])
    *before, last = [connection.syn(), *last_first(connection, 1_000_000)]
    for number, frame in enumerate(before, 1):
        under_test.feed(Packet(frame, START, 1, len(frame), number))
    tracemalloc.start()
    try:
        under_test.feed(Packet(last, START, 1, len(last), len(before) + 1))
        assert tracemalloc.get_traced_memory()[1] < 8 * len(before)  # what pointers to all of them take
    finally:
        tracemalloc.stop()


def test_buffering_by_many_connections_does_not_slow_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """Many connections each buffer a little, so that the total is always at the limit."""
    monkeypatch.setattr(engine, "MAX_HELD", 32 * KIBIBYTE)
    attackers = hostile_connections(375)
    attack = chain(
        (connection.syn() for connection in attackers),
        (connection.data(20 * turn, bytes(10)) for turn in range(1, 3) for connection in attackers),
    )
    outcome = Outcome(chain(islice(attack, 750), beside(attack, working(), 1)))
    assert outcome.limits == {
        "more than 32768 bytes are buffered across all streams; stopped waiting for the missing data"
    }
    assert_all_found(outcome)


# --- One message that is larger than all bounds ---


def snapshot(size: int) -> bytes:
    fields = {"term": 2, "last_index": 9, "last_term": 1, "conf_index": 1}
    servers = [wire.ConfigurationServer(1, "10.0.0.1:9001", 1)]
    return wire.encode_message(
        table.INSTALL_SNAPSHOT, fields, layout="c-0.18.0", configuration=servers, data=bytes(size)
    )


def test_a_message_larger_than_the_buffer_limit_is_found_with_its_neighbours(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A snapshot of 1 MiB with a buffer limit of 64 KiB, and the next message in the same stream."""
    monkeypatch.setattr(engine, "MAX_HELD", 64 * KIBIBYTE)
    data = HANDSHAKE.data + snapshot(MEBIBYTE) + USUAL[0].data
    connection = Connection(Address("10.9.0.1", 1000))
    outcome = Outcome(beside([*connection.opening(), *connection.segments(data)], working(), 1))
    assert_all_found(outcome)
    assert [message.payload_length for message in outcome.others][:1] == [MEBIBYTE]
    assert [(message.missing, message.offset) for message in outcome.others] == [
        (0, len(HANDSHAKE.data)),
        (0, len(data) - len(USUAL[0].data)),
    ]
    assert outcome.diagnostics == []
    assert outcome.peak < 500 * KIBIBYTE


def test_an_impossibly_large_header_is_not_awaited() -> None:
    """No server sends a header of 500 MB, so the stream resumes at its next message."""
    preamble = wire.encode_preamble(table.APPEND_ENTRIES, 0, 500 * 1000 * 1000)
    data = HANDSHAKE.data + preamble + b"\xff" * MEBIBYTE + USUAL[0].data + USUAL[1].data
    connection = Connection(Address("10.9.0.1", 1000))
    outcome = Outcome(beside([*connection.opening(), *connection.segments(data)], working(), 1))
    assert_all_found(outcome)
    assert len(outcome.others) == 2
    assert [d.kind for d in outcome.diagnostics] == ["malformed", "resync"]
    assert outcome.peak < 500 * KIBIBYTE


def closed(connection: Connection) -> list[bytes]:
    """The end of a connection on which the client sent a handshake and nothing else."""
    size = len(HANDSHAKE.data)
    ends = [
        connection.fin(size),
        connection.reply(0, b"", FIN | ACK, received=size + 1),
        connection.data(size + 1, b""),
    ]
    return [*connection.opening(), connection.data(0, HANDSHAKE.data), *ends]


def unanswered(connection: Connection) -> list[bytes]:
    return [connection.syn()]


def was_reset(connection: Connection) -> list[bytes]:
    return [*connection.opening(), connection.data(0, HANDSHAKE.data), connection.rst(len(HANDSHAKE.data))]


@pytest.mark.parametrize("frames", [closed, unanswered, was_reset])
def test_finished_connections_are_evicted(
    frames: Callable[[Connection], list[bytes]],
) -> None:
    """A segment lives for at most two minutes (RFC 9293, section 3.4.1), and so does its reply."""
    under_test = Engine([9001])
    sizes = []
    tracemalloc.start()
    try:
        for number, connection in enumerate(hostile_connections(360), 1):
            for frame in frames(connection):
                time_ns = START + number * 2000 * MILLISECOND
                for _ in under_test.feed(Packet(frame, time_ns, 1, len(frame), number)):
                    pass
            if number in (180, 360):
                under_test.observations.forget(time_ns - 120_000 * MILLISECOND)  # as `live` does
                gc.collect()
                sizes.append(tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    assert sizes[1] < sizes[0] * 1.5  # without eviction it doubles; about a kilobyte remains for each host


@pytest.mark.parametrize(("times", "second_next"), [((0,), 3), ((0, 1, 3), 15), ((0, 1, 3, 7, 15), 63)])
def test_an_abandoned_attempt_is_reported_after_two_missed_retransmissions(
    times: tuple[int, ...], second_next: int
) -> None:
    """The SYN retransmission interval doubles each time (RFC 6298, section 5.5).

    Until the attempt is abandoned, each retransmission from four seconds on is reported.
    """
    under_test = Engine([9001])
    connection = Connection()
    for number, second in enumerate(times, 1):
        emitted = under_test.feed(Packet(connection.syn(), START + second * 1000 * MILLISECOND, 1, 54, number))
        assert [(event.kind, event.attempts) for event in emitted] == [("asking", number)] * (second > 4)
    assert not under_test.pass_time(START + (second_next * 1000 + 500) * MILLISECOND)
    (event,) = under_test.pass_time(START + (second_next + 3) * 1000 * MILLISECOND)
    assert isinstance(event, TransportEvent)
    assert (event.kind, event.attempts, event.last.frame) == ("unanswered", len(times), len(times))
    assert not under_test.pass_time(START + 1000_000 * MILLISECOND)
    assert not under_test.close()


def test_repeated_syns_take_no_more_memory() -> None:
    under_test = Engine([9001])
    syn = Connection().syn()
    sizes = []
    tracemalloc.start()
    try:
        for number in range(1, 2501):
            under_test.feed(Packet(syn, START + number * MILLISECOND // 2, 1, len(syn), number))
            if number in (500, 2500):
                gc.collect()
                sizes.append(tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    # Less than half a pointer per SYN. Other threads of the test runner allocate about a kilobyte meanwhile.
    assert sizes[1] - sizes[0] < 2000 * 4
