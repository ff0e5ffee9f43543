"""A bulk transfer on the Raft port, such as an image download from LXD, must not blind a check."""

import os
import socket

import pytest

from raft_dissect.capture.interfaces.kernel_filter import MAX_PORTS, cooked_filter, device_filter
from raft_dissect.tls.joined import JoinedCapture, open_both
from raft_dissect.values import TimePassed
from raft_dissect.values.batches import PacketBlock
from tests.support.drive.command import run
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair

PORT, MIB = 9000, 1 << 20
MARK = b"after the transfer"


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
            capture.skip_downloads([PORT])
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
def test_an_upload_stays_because_it_may_be_a_snapshot():
    assert is_still_captured("lo", is_download=False, ring_size=8 * MIB)


@needs_root
def test_a_download_stays_while_the_capture_keeps_up():
    assert is_still_captured("lo", is_download=True, ring_size=64 * MIB)


@needs_root
def test_health_leaves_out_the_downloads_from_its_ports(monkeypatch):
    asked = []
    monkeypatch.setattr(JoinedCapture, "skip_downloads", lambda _, ports: asked.append([*ports]))
    with networks.new_namespace(), process_pair() as traced:
        run("health", "-i", "lo", "--process", traced.connecting, "--port", str(PORT), "--for", "0.1", "--user", "root")
    assert asked == [[PORT]]


def test_the_largest_filter_has_room_for_the_exceptions():
    """A jump spans at most 255 instructions of 8 bytes."""
    ports, pairs = range(MAX_PORTS), range(16)
    assert len(device_filter(ports, rejected=pairs)) == len(device_filter(ports)) + 17 * 8
    assert len(cooked_filter(ports, pairs)) == len(cooked_filter(ports)) + 17 * 8
