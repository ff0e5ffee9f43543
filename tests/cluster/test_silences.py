"""Followers that do not respond to their leader: when that is reported, and when it is not."""

from __future__ import annotations

from typing import cast

import pytest

from raft_dissect import analyze
from raft_dissect.cluster.facts import Silence
from raft_dissect.values import CaptureProblem, Packet
from tests.support.build.heartbeats import beat, ms
from tests.support.build.packets import START
from tests.support.build.scripts import VOTER, Script
from tests.support.drive.events import events

SECOND = 1_000_000_000


def silences(script: Script) -> tuple[Silence, ...]:
    return script.facts().silences


def test_follower_that_hangs_is_silent_until_it_answers_again() -> None:
    """Its last answer is to the heartbeat at 900 ms; it answers the one at 6 s."""
    script = beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3), 6000, 7000, 2, 3)
    (silence,) = silences(script)
    assert (silence.follower, silence.leader, silence.term) == (2, 1, 2)
    assert silence.seconds == pytest.approx(5.002)
    assert silence.ended is not None
    assert (ms(silence.place.time_ns), ms(silence.ended.time_ns)) == (3000, 6002)
    reported = [
        (event.kind, ms(event.place.time_ns)) for event in events(script.packets()) if isinstance(event.fact, Silence)
    ]
    assert reported == [("follower_silent", 3000), ("follower_returned", 6002)]


def test_follower_that_hangs_to_the_end_is_silent_until_the_last_request() -> None:
    (silence,) = silences(beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3))
    assert (silence.follower, silence.ended) == (2, None)
    assert silence.seconds == pytest.approx(4.9)


def test_vote_request_is_no_response() -> None:
    script = beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3)
    (silence,) = silences(script.request_vote(2, 3, 3, pre=1))
    assert silence.ended is None


def test_short_pause_is_no_silence() -> None:
    assert not silences(beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 2900, 3), 2900, 9000, 2, 3))


def test_follower_is_not_silent_without_requests() -> None:
    """Both run on a host that stalls for ten seconds while the last response is in flight."""
    script = beat(Script(), 0, 1000, 2, 3).append(1, 2, 2, (1, 1)).at(11_000).append(1, 2, 2, (1, 1))
    assert not silences(beat(script, 11_010, 12_000, 2, 3))


def test_follower_that_installs_a_snapshot_is_not_silent() -> None:
    script = beat(Script(), 0, 1000, 2, 3)
    snapshot = {"term": 2, "last_index": 9, "last_term": 2, "conf_index": 1}
    script.send(1, 2, "InstallSnapshot", snapshot, roles={1: VOTER, 2: VOTER, 3: VOTER}, data=bytes(1000))
    script = beat(script, 1010, 6000, 3).result(2, 1, 2, 9)
    assert not silences(beat(script, 6010, 9000, 2, 3))


def test_follower_whose_connection_ended_is_not_silent() -> None:
    """The end of the connection is reported instead."""
    assert not silences(beat(beat(Script(), 0, 1000, 2, 3).kill(2), 1000, 6000, 3))


def test_follower_is_not_silent_if_its_responses_are_not_captured() -> None:
    from_follower = b"\x0a\x00\x00\x02\x0a\x00\x00\x01"
    packets = [packet for packet in beat(Script(), 0, 9000, 2, 3).packets() if from_follower not in packet.data]
    (facts,) = analyze(packets, ports=[9001]).clusters
    assert not facts.silences


def test_follower_is_not_silent_if_the_kernel_dropped_its_responses() -> None:
    """Responses are missing for five seconds, and dropped packets are reported in each of them."""
    packets: list[Packet | CaptureProblem] = []
    reported = 0
    for packet in beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3), 6000, 7000, 2, 3).packets():
        if packet.time_ns >= START + (reported + 1) * SECOND:
            reported += 1
            packets.append(CaptureProblem("dropped", 0, packet.frame, 0, "dropped", 9, packet.time_ns))
        packets.append(packet)
    kinds = {event.kind for event in events(cast("list[Packet]", packets))}
    assert "leader" in kinds
    assert not kinds & {"follower_silent", "follower_returned"}
