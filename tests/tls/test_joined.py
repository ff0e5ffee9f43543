"""Packets from an interface and plaintext from the process at one end are joined into one connection."""

from __future__ import annotations

import socket
import time
from contextlib import suppress
from threading import Timer
from typing import TYPE_CHECKING

import pytest

from raft_dissect.dissection import Dissection
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.tls.joined import open_both
from raft_dissect.values import Diagnostic, Message, StreamClosed, TransportEvent
from raft_dissect.values.batches import PacketBlock
from raft_dissect.wire.client_codec import encode_request
from tests.support.build.plaintext import HEADER, HEARTBEAT, HELLO, SQL
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.tls.joined import JoinedCapture
    from raft_dissect.values import Event

pytestmark = needs_root

BEAT_SECONDS = 0.1
"""Packets more than 50 ms apart cannot be confused."""
OTHER_PORT = 1


@pytest.fixture(autouse=True)
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        yield


def events(capture: JoinedCapture) -> list[Event]:
    """All items of a capture, which ends as soon as the kernel has delivered the last packets."""
    Timer(0.5, capture.stop).start()
    return list(Dissection(capture))


def messages(found: Collection[Event]) -> list[Message]:
    return [event for event in found if isinstance(event, Message)]


def test_joined_packets_carry_messages_and_measure_the_network() -> None:
    with process_pair() as both, open_both(["lo"], [both.connecting]) as capture:
        both.send(HELLO, HEARTBEAT, HEARTBEAT)
        with suppress(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", OTHER_PORT))
        both.close()
        found = events(capture)
    reported = messages(found)
    assert [message.header for message in reported] == [HEADER, HEADER]
    assert {capture.files[message.place.file] for message in reported} == {"lo"}
    assert reported[0].stream.round_trips, "the network's, which no process knows"
    assert sorted(event.kind for event in found if isinstance(event, TransportEvent)) == ["closed", "refused"]
    assert [event.reason for event in found if isinstance(event, StreamClosed)] == ["fin"]


def test_a_preexisting_connection_is_matched_to_its_packets() -> None:
    with process_pair() as both:
        both.send(HELLO, HEARTBEAT)
        with open_both(["lo"], [both.accepting]) as capture:
            for _ in range(3):
                both.send(HEARTBEAT)
                time.sleep(BEAT_SECONDS)
            both.close()
            found = events(capture)
    assert [message.header for message in messages(found)] == [HEADER] * 3
    assert capture.files[messages(found)[-1].place.file] == "lo"
    assert not any(isinstance(event, Diagnostic) for event in found)


def test_rapid_messages_are_matched_to_their_own_packets() -> None:
    """They all have the same length, so many alignments are possible."""
    with process_pair() as both:
        both.send(HELLO, HEARTBEAT)
        with open_both(["lo"], [both.accepting]) as capture:
            for _ in range(8):
                both.send(HEARTBEAT)
                time.sleep(BEAT_SECONDS / 10)
            both.close()
            found = messages(events(capture))
    assert len({message.place for message in found}) == len(found) == 8


def test_requests_of_a_preexisting_client_stay_separate() -> None:
    """Several requests are needed to identify a client, and they are held until then."""
    statements = [encode_request("EXEC_SQL", {"database": 0, "sql": f"UPDATE t SET v = {v}"}) for v in range(8)]
    with process_pair() as both:
        both.send(SQL)
        with open_both(["lo"], [both.accepting], clients=True) as capture:
            for statement in statements:
                both.send(statement)
                time.sleep(BEAT_SECONDS / 10)
            both.close()
            Timer(0.5, capture.stop).start()
            packets = [packet for item in capture.blocks() if isinstance(item, PacketBlock) for packet in item]
    segments = [segment for segment in map(decode_segment, packets) if isinstance(segment, Segment)]
    assert [segment.data for segment in segments if segment.data] == statements


def test_traffic_that_crosses_no_interface_comes_from_the_process_alone() -> None:
    with process_pair() as both, open_both(["lo"], [both.connecting], [OTHER_PORT]) as capture:
        both.send(HELLO, HEARTBEAT, HEARTBEAT)
        both.close()
        reported = messages(events(capture))
    assert [message.header for message in reported] == [HEADER, HEADER]
    assert {capture.files[message.place.file] for message in reported} == {both.connecting}
    assert reported[0].stream.round_trips is None
