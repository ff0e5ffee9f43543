"""A capture that falls behind skips payloads, then drops packets, ends on time, and blames no server for the gap."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.capture import open_capture, shutdown
from raft_dissect.capture.drops import dropped, interval
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.capture.interfaces import open_interfaces
from raft_dissect.capture.processes import open_processes
from raft_dissect.capture.writer import CaptureWriter
from raft_dissect.dissection import Dissection
from raft_dissect.live.recording import Recording
from raft_dissect.tls.joined import open_both
from raft_dissect.values import CaptureProblem, Diagnostic, Message
from tests.support.build.heartbeats import beat
from tests.support.build.packets import START
from tests.support.build.plaintext import HEARTBEAT, HELLO, LARGE
from tests.support.build.scripts import Script
from tests.support.drive.command import run
from tests.support.paths import ROOT
from tests.support.rig import networks
from tests.support.rig.networks import needs_root, send
from tests.support.rig.numbered import numbered
from tests.support.rig.proxying import process_pair

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.values import Packet

SECOND = 1_000_000_000
ALARMS = {"server_missing", "follower_silent", "leader_ended", "quorum_lost", "finding_begun"}


def written(path: Path, packets: Iterable[Packet], first_ns: int, last_ns: int, *, is_reported: bool = True) -> str:
    """Write the packets to a file, with a report that others were dropped between two times."""
    items: list[Packet | CaptureProblem] = [packet._replace(frame=n) for n, packet in enumerate(packets, 1)]
    if is_reported:
        before = sum((item.time_ns or 0) < first_ns for item in items)
        items.insert(before, dropped(0, 9, first_ns, last_ns, ""))
    path.write_bytes(b"".join(pcapng_file(items)))
    return str(path)


def alarms(path: str) -> set[str]:
    findings = {finding.kind for finding in analyze(path).findings if finding.severity != "note"}
    return findings | {record["event"] for record in run("events", "--json", path).records} & ALARMS


def healthy_without(first: int, last: int, path: Path, *, is_reported: bool) -> str:
    """A real healthy cluster, without the packets between two seconds of its capture."""
    with open_capture([str(ROOT / "tests/data/situations/healthy-slow-way.pcap")]) as capture:
        packets = [item for item in capture if not isinstance(item, CaptureProblem)]
    first_ns, last_ns = (packets[0].time_ns + seconds * SECOND for seconds in (first, last))
    kept = (packet for packet in packets if not first_ns <= packet.time_ns <= last_ns)
    return written(path, kept, first_ns, last_ns, is_reported=is_reported)


@pytest.mark.parametrize("is_reported", [False, True])
def test_a_reported_gap_is_no_outage(is_reported: bool, tmp_path: Path) -> None:
    assert bool(alarms(healthy_without(3, 11, tmp_path / "c.pcapng", is_reported=is_reported))) != is_reported


@pytest.mark.parametrize(("last", "is_blamed"), [(9, False), (3, True)])
def test_a_follower_is_silent_only_where_the_capture_is_complete(last: int, is_blamed: bool, tmp_path: Path) -> None:
    """Server 2 has no response in the capture from the first second to the tenth."""
    script = beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 10_000, 3), 10_000, 11_000, 2, 3)
    path = written(tmp_path / "c.pcapng", script.packets(), START + SECOND // 2, START + last * SECOND)
    assert bool(alarms(path)) == is_blamed
    assert all(silence.seconds <= 10.1 - last for silence in analyze(path).clusters[0].silences)


def test_an_anonymized_capture_keeps_its_drops(tmp_path: Path) -> None:
    source, out = healthy_without(3, 11, tmp_path / "c.pcapng", is_reported=True), str(tmp_path / "out.pcapng")
    assert run("anonymize", source, out).code == 0
    assert not alarms(out)


def drops(items: Iterable[object]) -> list[CaptureProblem]:
    return [item for item in items if isinstance(item, CaptureProblem) and item.kind == "dropped"]


@needs_root
def test_a_written_file_has_the_number_and_the_time_of_the_drops(tmp_path: Path) -> None:
    path = str(tmp_path / "c.pcapng")
    with networks.new_namespace(), open_interfaces(["lo"], ring_size=1) as capture:
        recording = Recording(capture, CaptureWriter(path, capture))
        send("lo", numbered(5000))
        sent_ns = time.time_ns()
        recording.close()
    with open_capture([path]) as file:
        items = list(file)
    (drop,) = drops(items)
    assert drop.size == 5000 - (len(items) - 1) > 0
    assert interval(drop)[0] < sent_ns < interval(drop)[1]


@needs_root
def test_payloads_are_skipped_before_any_message_is_dropped() -> None:
    """The ring has room for 32 of the 60 system calls with their whole payload."""
    with (
        networks.new_namespace(),
        process_pair() as both,
        open_processes([both.connecting], ring_size=1 << 20) as capture,
    ):
        both.send(HELLO, *[LARGE] * 30)
        both.close()
        events = list(Dissection(capture))
    messages = [event for event in events if isinstance(event, Message)]
    assert (len(messages), messages[0].partial, messages[-1].partial) == (30, False, True)
    assert {event.kind for event in events if isinstance(event, Diagnostic)} - {"gap"} == {"limit"}


@needs_root
def test_a_connection_that_opens_while_the_ring_is_full_is_read_afterwards() -> None:
    with (
        networks.new_namespace(),
        process_pair() as busy,
        process_pair() as new,
        open_processes([busy.connecting, new.connecting], ring_size=1 << 16) as capture,
    ):
        busy.send(HELLO, *[HEARTBEAT] * 300)
        new.send(HELLO)
        events = iter(Dissection(capture))
        next(event for event in events if isinstance(event, Diagnostic) and event.kind == "dropped")
        new.send(HEARTBEAT, HEARTBEAT)
        capture.stop()
        assert sum(isinstance(event, Message) and event.stream.handshake is None for event in events) == 2


@needs_root
@pytest.mark.parametrize("source", ["interface", "process", "both"])
def test_a_backlog_at_the_deadline_is_reported_as_dropped(source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutdown, "_DRAIN_SECONDS", 0)
    with networks.new_namespace(), process_pair() as both:
        capture: Capturing
        if source == "both":
            capture = open_both(["lo"], [both.connecting])
        else:
            capture = open_interfaces(["lo"]) if source == "interface" else open_processes([both.connecting])
        with capture:
            both.send(HELLO, *[LARGE] * 100)
            capture.stop()
            reported = sum(drop.size or 0 for drop in drops(capture.blocks()))
    assert capture.frame < 100
    assert reported == sum(counts.dropped for counts in capture.statistics()) > 0
