"""A bulk transfer on the Raft port, such as an image download from LXD, must not blind a check."""

import os
import socket
from unittest.mock import Mock

import pytest

from raft_dissect.capture.interfaces.kernel_filter import MAX_PORTS, cooked_filter, device_filter
from raft_dissect.capture.processes.conversations import Conversations
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.capture.processes.packets import PUSH
from raft_dissect.capture.processes.program import ExistingSocket, Kind, SocketEvent
from raft_dissect.tls.bulk import BulkTransfers
from raft_dissect.tls.joined import JoinedCapture, open_both
from raft_dissect.tls.plaintext_merger import PlaintextMerger
from raft_dissect.values import Packet, TimePassed
from raft_dissect.values.batches import PacketBlock
from tests.support.build.packets import CLIENT, ETHERNET, SERVER, START, Connection
from tests.support.build.plaintext import HEARTBEAT
from tests.support.drive.command import run
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair

PORT, MIB = 9000, 1 << 20
MARK = b"after the transfer"
RECORD = bytes(16384 + 22)


def transfer(sender, receiver, size):
    for _ in range(size // 32768):
        sender.sendall(os.urandom(32768))
        receiver.recv(32768, socket.MSG_WAITALL)


def is_still_captured(interface, *, is_download, ring_size):
    """Transfer 3 MiB while nothing reads the capture. Return whether it has the connection's later packets."""
    with networks.new_namespace(), process_pair() as traced, socket.create_server(("127.0.0.1", PORT)) as listener:
        client = socket.create_connection(("127.0.0.1", PORT))
        server, _ = listener.accept()
        with client, server, open_both([interface], [traced.connecting], [PORT], ring_size) as capture:
            capture.skip_bulk([PORT])
            transfer(*((server, client) if is_download else (client, server)), 3 * MIB)
            items = capture.blocks()
            next(item for item in items if isinstance(item, TimePassed))
            taken = capture.statistics()[0].received
            client.sendall(MARK)
            server.sendall(MARK)
            capture.stop()
            blocks = (item for item in items if isinstance(item, PacketBlock))
            marks = sum(MARK in block.packet(row).data for block in blocks for row in range(block.begin, block.end))
            assert bool(marks) == (capture.statistics()[0].received > taken), "the kernel must do the filtering"
            return bool(marks)


@needs_root
@pytest.mark.parametrize("interface", ["lo", "l*", "any"])
def test_a_download_that_fills_the_ring_is_left_out(interface):
    assert not is_still_captured(interface, is_download=True, ring_size=8 * MIB)


@needs_root
def test_an_upload_between_untraced_processes_stays_because_it_may_be_a_snapshot():
    assert is_still_captured("lo", is_download=False, ring_size=8 * MIB)


@needs_root
def test_a_download_stays_while_the_capture_keeps_up():
    assert is_still_captured("lo", is_download=True, ring_size=64 * MIB)


def is_upload_rejected(*, is_forwarded, has_plaintext):
    """A traced server reads 2,000 records of 16 KiB from an old connection. Return whether the filter changes."""
    merger, capture = PlaintextMerger({}, 1, ETHERNET), Mock()
    conversations = Conversations(merger, lambda _: 0, Mock(), lambda ns: ns, Mock(), clients=True)
    conversations.register(ExistingSocket(1, 7, None))
    conversations.register(ExistingSocket(2, 7, Ends((SERVER.host, SERVER.port), (CLIENT.host, CLIENT.port))))
    if has_plaintext:
        merger.put(0, START, ("10.0.0.9", 40000), (SERVER.host, SERVER.port), PUSH, 1, data=HEARTBEAT)
    bulk, connection = BulkTransfers(capture, [SERVER.port]), Connection()
    bulk.is_behind = True
    for offset in range(0, 2000 * len(RECORD), len(RECORD)):
        conversations.feed(SocketEvent(START, 2, offset, Kind.READ, 7, 7, socket.AF_INET, 0, len(RECORD), b""))
        if is_forwarded:  # the trace skips large payloads when it is behind
            conversations.feed(SocketEvent(START, 1, offset, Kind.WRITTEN, 7, 7, socket.AF_UNIX, 0, 16384, b""))
        frame = connection.data(offset, RECORD)
        merger.hold(Packet(frame, START, ETHERNET, len(frame), 0), 0, bulk)
    return capture.reject.called


def test_an_upload_that_the_server_passes_to_no_unix_socket_is_left_out():
    assert is_upload_rejected(is_forwarded=False, has_plaintext=True)


def test_a_snapshot_that_began_before_the_capture_stays():
    assert not is_upload_rejected(is_forwarded=True, has_plaintext=True)


def test_an_upload_to_a_server_without_a_tls_proxy_stays():
    assert not is_upload_rejected(is_forwarded=False, has_plaintext=False)


@needs_root
def test_health_leaves_out_the_transfers_on_its_ports(monkeypatch):
    asked = []
    monkeypatch.setattr(JoinedCapture, "skip_bulk", lambda _, ports: asked.append([*ports]))
    with networks.new_namespace(), process_pair() as traced:
        run("health", "-i", "lo", "--process", traced.connecting, "--port", str(PORT), "--for", "0.1", "--user", "root")
    assert asked == [[PORT]]


def test_the_largest_filter_has_room_for_the_exceptions():
    """A jump spans at most 255 instructions of 8 bytes."""
    ports, pairs = range(MAX_PORTS), range(16)
    assert len(device_filter(ports, rejected=pairs)) == len(device_filter(ports)) + 17 * 8
    assert len(cooked_filter(ports, pairs)) == len(cooked_filter(ports)) + 17 * 8
