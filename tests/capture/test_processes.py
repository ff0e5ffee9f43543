"""Reading encrypted traffic inside processes: from the start, mid-connection, and with drops."""

from __future__ import annotations

import errno
import json
import os
import platform
import select
import shutil
import socket
import struct
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing
from itertools import takewhile
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.processes import bpf, build, open_processes, reader
from raft_dissect.capture.processes.program import Kind, Program
from raft_dissect.dissection import Dissection
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.values import Diagnostic, Message, ProcessEvent, StreamClosed, TimePassed, TransportEvent
from raft_dissect.values.batches import PacketBlock
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import encode_request
from tests.support.build.plaintext import HEADER, HEARTBEAT, HELLO, LEADER, SQL
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair

if TYPE_CHECKING:
    from collections.abc import Iterator

SMALLEST_RING = 1 << 16
LONG_ENOUGH = 0.1
"""Seconds after which reassembly no longer waits for dropped bytes."""


@pytest.fixture
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        yield


in_a_namespace = pytest.mark.usefixtures("_namespace")


@needs_root
@in_a_namespace
@pytest.mark.parametrize("followed", [("connecting",), ("accepting",), ("connecting", "accepting")])
def test_a_connection_is_emitted_once_whichever_ends_are_traced(followed: tuple[str, ...]) -> None:
    with process_pair() as both, open_processes([getattr(both, name) for name in followed]) as capture:
        both.send(HELLO, HEARTBEAT, HEARTBEAT)
        both.close()
        events = list(Dissection(capture))
    messages = [event for event in events if isinstance(event, Message)]
    assert [message.header for message in messages] == [HEADER, HEADER]
    assert {message.stream.handshake and message.stream.handshake.address for message in messages} == {"10.0.0.7:9001"}
    assert [event.kind for event in events if isinstance(event, TransportEvent)] == ["closed"]
    assert [event.reason for event in events if isinstance(event, StreamClosed)] == ["fin"], "closed by its sender"


@needs_root
@in_a_namespace
def test_a_preexisting_connection_is_read_from_its_next_message() -> None:
    with process_pair() as both:
        both.send(HELLO, HEARTBEAT)
        with open_processes([both.connecting]) as capture:
            both.send(HEARTBEAT, HEARTBEAT)
            both.close()
            messages = [event for event in Dissection(capture) if isinstance(event, Message)]
    assert [message.header for message in messages] == [HEADER, HEADER]
    assert [message.stream.handshake for message in messages] == [None, None]


@needs_root
@in_a_namespace
def test_a_ring_overflow_is_a_gap() -> None:
    with process_pair() as both, open_processes([both.connecting], ring_size=SMALLEST_RING) as capture:
        both.send(HELLO, HEARTBEAT)
        events = iter(Dissection(capture))
        reported = [next(event for event in events if isinstance(event, Message))]
        both.send(*[HEARTBEAT] * 1000)
        reported += takewhile(lambda event: not isinstance(event, Diagnostic), events)
        both.send(HEARTBEAT)
        time.sleep(LONG_ENOUGH)
        both.close()
        gap, message, closed, _ = (event for event in events if not isinstance(event, ProcessEvent))
    assert len(reported) < 1000
    assert isinstance(gap, Diagnostic)
    assert (gap.kind, gap.size) == ("gap", (1001 - len(reported)) * len(HEARTBEAT))
    assert isinstance(message, Message)
    assert message.stream.round_trips is None, "nobody has seen one"
    assert isinstance(closed, TransportEvent), "what came behind the gap did not wait for the end"


@needs_root
@in_a_namespace
def test_database_pages_use_small_ring_slots() -> None:
    page = wire.encode_message(
        table.APPEND_ENTRIES,
        {"term": 3, "prev_log_index": 1, "prev_log_term": 3, "leader_commit": 1},
        layout="c-0.18.0",
        entries=[(3, table.COMMAND, bytes(4096))],
    )
    with process_pair() as both, open_processes([both.connecting], ring_size=SMALLEST_RING) as capture:
        both.send(HELLO, *[page] * 6)  # each is written by dqlite's end and then read by the proxy
        both.close()
        messages = [event for event in Dissection(capture) if isinstance(event, Message)]
        assert (len(messages), capture.statistics()[0].dropped) == (6, 0)


@needs_root
@in_a_namespace
def test_client_traffic_is_omitted_and_then_muted() -> None:
    with process_pair() as both, open_processes([both.connecting], ring_size=SMALLEST_RING) as capture:
        both.send(SQL, HEARTBEAT)
        next(item for item in capture.blocks() if isinstance(item, TimePassed))
        both.send(*[HEARTBEAT] * 500)  # more than the ring holds
        both.close()
        assert all(isinstance(event, ProcessEvent) for event in Dissection(capture))
        assert capture.statistics()[0].dropped == 0


@needs_root
@in_a_namespace
def test_clients_that_predate_the_capture_are_muted_too() -> None:
    with process_pair() as both:
        both.send(SQL)
        with open_processes([both.connecting], ring_size=SMALLEST_RING) as capture:
            both.send(*[LEADER] * 10)
            next(item for item in capture.blocks() if isinstance(item, TimePassed))
            both.send(*[LEADER] * 1000)  # more than the ring holds
            both.close()
            assert all(isinstance(event, ProcessEvent) for event in Dissection(capture))
            assert capture.statistics()[0].dropped == 0


@needs_root
@in_a_namespace
@pytest.mark.parametrize("has_begun", [False, True])
def test_client_traffic_is_captured_on_request(has_begun: bool) -> None:
    """Only one side sends here, so there are no responses."""
    statements = [encode_request("EXEC_SQL", {"database": 0, "sql": f"UPDATE t SET v = {v}"}) for v in range(6)]
    with ExitStack() as stack:
        both = stack.enter_context(process_pair())
        if has_begun:
            both.send(SQL)
        capture = stack.enter_context(open_processes([both.connecting], clients=True))
        both.send(*([] if has_begun else [SQL]), *statements)
        both.close()
        packets = [packet for item in capture.blocks() if isinstance(item, PacketBlock) for packet in item]
    sent = b"".join(segment.data for segment in map(decode_segment, packets) if isinstance(segment, Segment))
    assert sent == b"".join(statements if has_begun else [SQL, *statements])


@pytest.mark.parametrize("name", ["incusd", "microovnd", "microcloudd", "jujuagentd"])
@needs_root
def test_auto_finds_the_known_programs(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The process list and the kernel's table of names are replaced, so that no real server of this host is read."""
    monkeypatch.setattr(reader, "processes_of", lambda wanted: [os.getpid()] if wanted == name else [])
    monkeypatch.setattr(reader, "Program", lambda _names, size: Program([], size))
    with open_processes(["auto"], ring_size=SMALLEST_RING) as capture:
        assert capture.followed == 1


@needs_root
@in_a_namespace
def test_a_socket_is_read_although_it_reuses_a_descriptor_whose_close_has_not_returned() -> None:
    """With SO_LINGER and unsent data, close() frees the descriptor at once, but returns only when the peer is gone."""
    with closing(Program([], 1 << 20)) as program, socket.create_server(("127.0.0.1", 0)) as listener:
        program.follow(os.getpid())
        old = socket.create_connection(listener.getsockname())
        peer, _ = listener.accept()
        old.send(bytes(32 << 20), socket.MSG_DONTWAIT)
        old.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 60))
        descriptor, closer = old.fileno(), threading.Thread(target=old.close)
        closer.start()
        while os.path.lexists(f"/proc/self/fd/{descriptor}"):
            time.sleep(0.001)
        one, other = socket.socketpair()
        peer.close()
        closer.join()
        with one, other:
            assert descriptor in (one.fileno(), other.fileno())
            os.write(descriptor, HELLO)
        assert HELLO in [event.data for event in program.events() if event.kind == Kind.WRITTEN]


@needs_root
@in_a_namespace
def test_a_read_that_fails_without_a_reset_is_recorded_with_its_error() -> None:
    """The next read returns 0, which would otherwise count as the peer's orderly close."""
    with closing(Program([], 1 << 20)) as program, socket.socket() as unused:
        program.follow(os.getpid())
        unused.bind(("127.0.0.1", 0))
        with socket.socket() as client:
            client.setblocking(False)
            client.connect_ex(unused.getsockname())
            select.select([client], [], [], 5)
            with pytest.raises(ConnectionRefusedError):
                client.recv(1)
        assert [event.offset for event in program.events() if event.kind == Kind.BROKEN] == [errno.ECONNREFUSED]


@needs_root
def test_a_running_process_is_found_by_its_name() -> None:
    name = f"named{os.getpid()}"
    named = f"open('/proc/self/comm', 'w').write('{name}'); print(flush=True); input()"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", named], stdin=pipe, stdout=pipe) as process:
        assert process.stdout is not None
        process.stdout.readline()
        with open_processes([name], ring_size=SMALLEST_RING) as capture:
            assert capture.followed == 1
        process.communicate(b"\n")


@needs_root
def test_an_old_kernel_with_backported_features_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(platform, "release", lambda: "4.18.0-553.el8_10.x86_64")
    with open_processes([str(os.getpid())], ring_size=SMALLEST_RING) as capture:
        assert capture.followed == 1


@needs_root
@pytest.mark.parametrize(
    ("constant", "unknown", "missing"),
    [
        ("bpf.RING", 1000, "lacks BPF ring buffers"),
        ("bpf._MAY_BE_MAPPED", 1 << 30, "lacks memory-mapped BPF arrays"),
        ("bpf._RAW_TRACEPOINT", 1000, "lacks BPF tracing"),
        ("bpf.CALLS", {platform.machine(): 100_000}, "lacks the bpf"),
        ("program._TRACEPOINTS", {"call": "no_such_event"}, "lacks the tracepoint no_such_event"),
    ],
)
def test_a_missing_kernel_feature_is_named(
    constant: str, unknown: object, missing: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An unknown feature is requested, so the kernel responds as an older one would."""
    monkeypatch.setattr(f"raft_dissect.capture.processes.{constant}", unknown)
    with pytest.raises(UnavailableError, match=missing):
        open_processes([str(os.getpid())], ring_size=SMALLEST_RING)


@needs_root
def test_the_kernel_accepts_the_program_for_arm64(monkeypatch: pytest.MonkeyPatch) -> None:
    """The verifier is the same on every architecture; this test does not run the program."""
    attached: list[str] = []
    monkeypatch.setitem(bpf.CALLS, "aarch64", bpf.CALLS[platform.machine()])
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    monkeypatch.setattr(bpf, "attach", lambda _, tracepoint: attached.append(tracepoint) or os.dup(0))
    Program(["no such process"], SMALLEST_RING).close()
    assert attached == ["sched_process_exec", "sched_process_exit", "sys_enter", "sys_exit"]


@pytest.mark.skipif(shutil.which("clang") is None, reason="not installed: clang")
@pytest.mark.parametrize("source", build.SOURCES, ids=lambda source: source.parent.name)
def test_the_bpf_bytecode_matches_its_source(source) -> None:
    built = json.loads(source.with_suffix(".json").read_text())
    if built["compiler"] != build.compiler():
        pytest.skip(f"the bytes are those of {built['compiler']}")
    assert json.loads(json.dumps(build.build(source))) == built
