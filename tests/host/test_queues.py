"""The state of real sockets, as /proc shows it."""

import errno
import os
import socket
import subprocess
import sys

import pytest

from raft_dissect.host.queues import is_socket_deleted, stuck_listen_queue, unaccepted_connections
from tests.support.drive.command import environment
from tests.support.rig.network import Network
from tests.support.skips import needs_clusters

_CONNECT = """
import os, socket, time
from raft_dissect.host.queues import unacknowledging_hosts

client = socket.socket()
client.setblocking(False)
client.connect_ex(("127.0.0.2", 9000))
while not (hosts := unacknowledging_hosts(os.getpid())):
    time.sleep(0.1)
print(*hosts)
"""
_SEND = """
import os, socket, subprocess, sys, time
from raft_dissect.host.queues import unacknowledging_hosts, unsent_to

listener = socket.create_server(("127.0.0.2", 9000))
established, dialling = socket.create_connection(listener.getsockname()), socket.socket()
subprocess.run(["iptables", "-w", "-A", sys.argv[1], "-p", "tcp", "-d", "127.0.0.2/31", "-j", "DROP"], check=True)
established.send(b"x")
dialling.setblocking(False)
dialling.connect_ex(("127.0.0.3", 9000))
while len(unsent_to(os.getpid())) < 2 and len(unacknowledging_hosts(os.getpid())) < 2:
    time.sleep(0.1)
print(*unsent_to(os.getpid()))
"""


@needs_clusters()
@pytest.mark.parametrize(("chain", "unsent"), [("OUTPUT", ["127.0.0.2:9000", "127.0.0.3:9000"]), ("INPUT", [])])
def test_packets_that_the_sending_host_drops_differ_from_those_that_are_lost_later(chain, unsent):
    with Network() as network:
        network.add(1)
        command = [*network.command(1), sys.executable, "-c", _SEND, chain]
        assert subprocess.check_output(command, env=environment(), text=True, timeout=60).split() == unsent


_VANISH = """
import os, select, socket, subprocess, sys, time
from raft_dissect.host.queues import unsent_to

neighbour = ["ip", "neigh", "add", sys.argv[1], "dev", "eth0", "lladdr", "02:00:00:00:00:99"]
subprocess.run(neighbour, check=True)
dialling = socket.socket()
dialling.setblocking(False)
dialling.connect_ex((sys.argv[1], 9000))
while int.from_bytes(dialling.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 104)[100:], sys.byteorder) < 2:
    time.sleep(0.05)
subprocess.run(["ip", "neigh", "delete", *neighbour[3:]], check=True)
while not select.select([], [dialling], [], 0.1)[1]:
    print(*unsent_to(os.getpid()))
"""


@needs_clusters()
def test_a_syn_that_waits_for_the_arp_reply_of_a_vanished_peer_is_not_dropped_by_its_own_host():
    with Network() as network:
        network.add(1)
        command = [*network.command(1), sys.executable, "-c", _VANISH, network.ip(2)]
        assert subprocess.check_output(command, env=environment(), text=True, timeout=60).split() == []


def test_a_connection_waits_until_it_is_accepted():
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
        listener.bind(f"\0queues-{os.getpid()}")
        listener.listen()
        client.connect(listener.getsockname())
        assert unaccepted_connections(os.getpid()) == {f"@queues-{os.getpid()}": 1}
        with listener.accept()[0]:
            assert not unaccepted_connections(os.getpid())


def test_a_tcp_connection_stays_in_the_listen_queue_of_its_port_until_it_is_accepted():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()):
        port = listener.getsockname()[1]
        assert (stuck_listen_queue(os.getpid(), str(port)), stuck_listen_queue(os.getpid(), "1")) == (1, 0)
        with listener.accept()[0]:
            assert stuck_listen_queue(os.getpid(), str(port)) == 0


@pytest.mark.parametrize(("name", "is_api"), [("unix.socket", True), ("kine.sock:12379", True), ("private", False)])
def test_only_the_deletion_of_an_api_socket_counts(tmp_path, name, is_api):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / name))
        listener.listen()
        assert not is_socket_deleted(os.getpid())
        (tmp_path / name).unlink()
        assert is_socket_deleted(os.getpid()) == is_api


def test_a_socket_in_a_file_system_that_has_shut_down_is_not_deleted(monkeypatch, tmp_path):
    """XFS then fails every lookup."""

    def fail(*_):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with socket.socket(socket.AF_UNIX) as listener, monkeypatch.context() as patch:
        listener.bind(str(tmp_path / "unix.socket"))
        listener.listen()
        patch.setattr(os, "lstat", fail)
        assert not is_socket_deleted(os.getpid())


@needs_clusters()
def test_a_syn_that_the_host_itself_drops_shows_in_its_socket():
    with Network() as network:
        network.add(1)
        subprocess.run([*network.command(1), "iptables", "-w", "-A", "OUTPUT", "-j", "DROP"], check=True)
        assert (
            subprocess.check_output([*network.command(1), sys.executable, "-c", _CONNECT], timeout=60) == b"127.0.0.2\n"
        )
