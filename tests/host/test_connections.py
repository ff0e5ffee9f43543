"""The history of real TCP connections, as the kernel reports it."""

import math
import os
import re
import socket
import subprocess
import sys
import time
from contextlib import contextmanager

import pytest

from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.connections import _TcpInfo, handshake_wait_ms, peer_history, silence_ms
from tests.support.drive.command import environment
from tests.support.rig.network import Network
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

_HISTORY = """
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.connections import peer_history

print(*peer_history("", [Ends(*{})])[3:5])
"""
_LOSE = """
import socket, subprocess
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.connections import peer_history

listener = socket.create_server(("127.0.0.1", 9000))
client = socket.create_connection(listener.getsockname())
accepted = listener.accept()[0]
rule = "INPUT -p tcp --dport 9000 -m statistic --mode nth --every 100 --packet 0 -j DROP"
subprocess.run(["iptables", "-w", "-A", *rule.split()], check=True)
client.send(b"x")
accepted.recv(1)
print(*peer_history("", [Ends(client.getsockname(), client.getpeername())])[2:4])
"""
_STALL = """
import socket, subprocess, time
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.connections import peer_history

listener = socket.create_server(("127.0.0.1", 9000))
client = socket.create_connection(listener.getsockname())
accepted = listener.accept()[0]
ends = [Ends(client.getsockname(), client.getpeername())]
begun = time.monotonic()
subprocess.run("iptables -w -A INPUT -p tcp --dport 9000 -j DROP".split(), check=True)
client.send(b"x")
while peer_history("", ends).retransmissions < 2:  # the first may be a tail loss probe
    time.sleep(0.05)
time.sleep(0.5)
subprocess.run("iptables -w -F INPUT".split(), check=True)
accepted.recv(1)
print(*peer_history("", ends)[5:], round(1000 * (time.monotonic() - begun)))
"""
_GAP = """
import socket, subprocess, sys, time
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.connections import gap_wait_ms

listener = socket.create_server(("127.0.0.1", 9000))
client = socket.create_connection(listener.getsockname())
client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
accepted = listener.accept()[0]
subprocess.run("iptables -w -A INPUT -m length --length 1000:65535 -j DROP".split(), check=True)
for size in sys.argv[1:]:
    client.send(bytes(int(size)))
time.sleep(0.3)
print(gap_wait_ms([Ends(client.getpeername(), client.getsockname())]))
"""
_REMOVE_SOURCE = """
import socket, subprocess, sys
from raft_dissect.capture.detection.servers import LocalServer
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.addresses import with_addresses
from raft_dissect.values import Member
from raft_dissect.values.host import HostFacts, ServerProcess

own, peer = Member("127.0.0.1:9000", "voter"), Member("127.0.0.1:9001", "voter")
subprocess.run("ip address add 192.0.2.9/32 dev lo".split(), check=True)
listener = socket.create_server(("127.0.0.1", 9001))
client = socket.create_connection(listener.getsockname(), source_address=("192.0.2.9", 0))
if "removed" in sys.argv:
    subprocess.run("ip address del 192.0.2.9/32 dev lo".split(), check=True)
if "used" in sys.argv:
    client.send(b"x")
server = LocalServer(0, "app", (Ends(client.getsockname(), client.getpeername()),), None, None)
facts = with_addresses(HostFacts((own, peer), own=own, process=ServerProcess(0)), server)
print(*(lost.source for lost in facts.process.lost_sources))
"""


@pytest.mark.parametrize(("family", "host"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::ffff:127.0.0.1")])
def test_a_connection_with_data_in_one_direction_shows_its_age(family, host):
    """A socket of the IPv6 family also accepts IPv4, as those of Go do."""
    with socket.create_server((host, 0), family=family, dualstack_ipv6=family == socket.AF_INET6) as listener:
        begun = time.monotonic()
        with socket.create_connection(("127.0.0.1", listener.getsockname()[1])) as client, listener.accept()[0] as own:
            time.sleep(0.2)
            own.send(b"x")
            history = peer_history("peer:1", [Ends(client.getpeername(), client.getsockname())])
    assert 180 <= history.quiet_ms <= 1000 * (time.monotonic() - begun) + 20  # the kernel counts in jiffies
    assert (history.address, history.segments - history.retransmissions) == ("peer:1", 1)


def test_the_round_trip_time_is_that_of_the_busiest_connection_that_has_just_sent(monkeypatch):
    infos = [
        _TcpInfo(sent_ms=60_000, received_ms=0, round_trip_us=900_000, retransmissions=0, segments=5000),
        _TcpInfo(sent_ms=10, received_ms=0, round_trip_us=700_000, retransmissions=0, segments=5),
        _TcpInfo(sent_ms=10, received_ms=0, round_trip_us=2000, retransmissions=0, segments=500),
    ]
    monkeypatch.setattr("raft_dissect.host.connections._tcp_info", lambda _, info: info)
    assert peer_history("peer:1", infos).round_trip_ms == 2


@needs_clusters()
def test_a_delay_shows_as_round_trip_time_and_not_as_loss():
    """The delay exceeds the retransmission timeout that the handshake has set, so the segment is sent twice."""
    with Network(switched=True) as network:
        network.add(1)
        network.add(2)
        with network.socket(2, socket.AF_INET) as listener, network.socket(1, socket.AF_INET) as client:
            listener.bind((network.ip(2), 9000))
            listener.listen()
            client.connect(listener.getsockname())
            network.switch.set(1, 2, delay=0.6)
            client.send(b"x")
            # `ss` is the reference: it shows the retransmissions, and the duplicates that the peer reported.
            wait_for("all duplicates", lambda: _are_all_duplicates(network))
            ends = client.getsockname(), client.getpeername()
            command = [*network.command(1), sys.executable, "-c", _HISTORY.format(ends)]
            retransmissions, milliseconds = map(int, subprocess.check_output(command, env=environment()).split())
    assert (retransmissions, milliseconds > 50) == (0, True)  # the smoothed time takes an eighth of a new sample


def _are_all_duplicates(network):
    shown = subprocess.check_output([*network.command(1), "ss", "-Htni"], text=True)
    counts = re.search(r"retrans:0/(\d+) .*dsack_dups:(\d+)", shown)
    return counts is not None and counts[1] == counts[2]


@pytest.mark.parametrize(
    ("writes", "response", "is_stalled"),
    [
        ([300], b"", True),
        ([300], b"x", False),
        ([8], b"", False),  # dqlite's protocol version
        ([8, 300], b"", False),  # Raft without TLS, which gets no response on the same connection
        ([8, 20_000], b"", False),  # the same, with so many entries that they could be one write
    ],
)
def test_only_an_unanswered_write_of_the_size_of_a_client_hello_is_a_stalled_handshake(writes, response, is_stalled):
    with _connection() as (client, peer):
        for size in writes:
            client.send(bytes(size))
            peer.recv(size)
        peer.send(response)
        time.sleep(0.3)  # longer than a delayed ACK takes
        assert bool(handshake_wait_ms([_ends(client)])) == is_stalled


def test_a_response_on_another_connection_refutes_an_older_stalled_handshake():
    with _connection() as (served, peer), _connection() as (stalled, _):
        peer.send(b"x")
        time.sleep(0.05)
        stalled.send(bytes(300))
        time.sleep(0.3)
        assert handshake_wait_ms([_ends(served), _ends(stalled)]) >= 280  # the kernel counts in jiffies
        peer.send(b"x")
        served.recv(2, socket.MSG_WAITALL)
        assert handshake_wait_ms([_ends(served), _ends(stalled)]) == 0


def test_a_peer_is_silent_since_its_last_data_on_any_connection():
    with _connection() as (first, _), _connection() as (second, peer):
        first.send(b"x")
        assert silence_ms([_ends(first), _ends(second)]) == math.inf
        sent = time.monotonic()
        peer.send(b"x")
        second.recv(1)
        assert silence_ms([_ends(first), _ends(second)]) <= 1000 * (time.monotonic() - sent) + 20


@contextmanager
def _connection():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        with client, listener.accept()[0] as peer:
            yield client, peer


def _ends(connection):
    return Ends(connection.getsockname(), connection.getpeername())


def test_a_listening_socket_does_not_stand_in_for_a_closed_connection():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert peer_history("peer:1", [Ends(listener.getsockname(), ("127.0.0.1", 1))]) is None
    assert peer_history("peer:1", []) is None


@needs_clusters()
def test_a_dropped_segment_is_counted_as_retransmitted():
    with Network() as network:
        network.add(1)
        command = [*network.command(1), sys.executable, "-c", _LOSE]
        assert subprocess.check_output(command, env=environment(), text=True, timeout=60).split() == ["2", "1"]


@needs_clusters()
def test_an_outage_is_counted_as_one_stall_with_its_duration():
    with Network() as network:
        network.add(1)
        command = [*network.command(1), sys.executable, "-c", _STALL]
        stalls, stalled_ms, elapsed_ms = map(
            int, subprocess.check_output(command, env=environment(), timeout=60).split()
        )
    is_counted = [*map(int, re.findall(r"\d+", os.uname().release)[:2])] >= [6, 7]
    assert (stalls, 480 <= stalled_ms <= elapsed_ms) == (int(is_counted), is_counted)  # the kernel counts in jiffies


@needs_clusters()
@pytest.mark.parametrize(("sizes", "is_gap"), [(["1200", "10"], True), (["10", "10"], False)])
def test_only_data_behind_a_lost_segment_shows_a_gap_and_unread_data_does_not(sizes, is_gap):
    with Network() as network:
        network.add(1)
        command = [*network.command(1), sys.executable, "-c", _GAP, *sizes]
        assert bool(int(subprocess.check_output(command, env=environment(), timeout=60))) == is_gap


@needs_clusters()
@pytest.mark.parametrize(("steps", "lost"), [(["removed", "used"], "192.0.2.9"), (["removed"], ""), (["used"], "")])
def test_a_connection_is_stuck_if_it_has_data_and_its_source_address_is_gone(steps, lost):
    with Network() as network:
        network.add(1)
        command = [*network.command(1), sys.executable, "-c", _REMOVE_SOURCE, *steps]
        assert subprocess.check_output(command, env=environment(), text=True, timeout=60).strip() == lost
