"""Probes of servers on the loopback interface."""

import socket
import ssl
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest
from scapy.layers.inet import TCP
from scapy.utils import rdpcap

from raft_dissect.host import probes
from raft_dissect.host.probes import Api, probe
from raft_dissect.streams.segments import opens_probe
from raft_dissect.values import Member
from raft_dissect.values.host import PROBE_MSS, Probe
from tests.drills.situations.certificates import self_signed
from tests.support.paths import CERTIFICATE
from tests.support.rig.network import EDGE, Network
from tests.support.skips import needs_clusters

PATIENT = 30
"""A timeout in seconds that no responding server reaches."""


def member(listener, host="127.0.0.1", **fields):
    return Member(f"{host}:{listener.getsockname()[1]}", "voter", **fields)


@contextmanager
def serving(handle):
    """Yield a listener whose first connection goes to `handle`."""

    def serve():
        with suppress(OSError), listener.accept()[0] as connection:
            handle(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENT)
        thread = threading.Thread(target=serve)
        thread.start()
        yield listener
        thread.join()


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("client_certificate", [ssl.CERT_OPTIONAL, ssl.CERT_REQUIRED])
def test_a_tls_server_responds_with_its_certificate_and_gets_no_request(client_certificate, version):
    context, received = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    context.load_cert_chain(CERTIFICATE)
    context.verify_mode, context.maximum_version = client_certificate, version

    def handle(connection):
        with context.wrap_socket(connection, server_side=True) as secured:
            received.extend([secured.getpeercert(), secured.recv(100)])

    with serving(handle) as listener:
        (found,) = probe([member(listener)], PATIENT)
    assert (found.outcome, found.not_after) == ("responded", ssl.cert_time_to_seconds("Nov 26 16:22:15 2126 GMT"))
    assert not any(received)


def serving_tls(certificate, responses=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)

    def handle(connection):
        with context.wrap_socket(connection, server_side=True) as secured:
            while request := secured.recv(1000):
                secured.sendall(responses[request.partition(b" HTTP/")[0]])

    return serving(handle)


def test_probes_tell_a_foreign_certificate_and_another_protocol_from_the_shared_certificate(tmp_path):
    def greet(connection):
        connection.recv(1000)
        connection.sendall(b"SSH-2.0-OpenSSH_9.2\r\n")
        connection.recv(1000)

    with ExitStack() as stack:
        servers = [*map(serving_tls, (CERTIFICATE, CERTIFICATE, self_signed(tmp_path / "new", -1, 1))), serving(greet)]
        found = probe([member(stack.enter_context(server)) for server in servers], PATIENT)
    first, second, foreign, plaintext = (result.issuer for result in found)
    assert 0 < first == second != foreign > 0 == plaintext


@pytest.mark.parametrize(("offset", "status"), [(0, 200), (3600, 503), (-3600, 200)])
def test_lxd_shows_its_clock_and_whether_it_serves_its_api(monkeypatch, offset, status):
    monkeypatch.setattr(probes, "_API_SECONDS", PATIENT)
    monkeypatch.setattr(probes.time, "time", lambda: 784111777.5 - offset)
    responses = {b"OPTIONS *": b"HTTP/1.1 200 OK\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT\r\n\r\n"}
    responses[b"GET /1.0"] = b"HTTP/1.1 %d Status\r\n\r\n" % status
    with serving_tls(CERTIFICATE, responses) as listener:
        (found,) = probe([member(listener)], PATIENT, Api())
    assert (found.api_status, found.clock_offset) == (status, pytest.approx(offset, abs=1))


@pytest.mark.parametrize(("retransmissions", "status", "repeated"), [(0, 0, []), (1, None, ["GET /1.0"])])
def test_an_unanswered_api_request_counts_unless_packets_were_lost_and_is_then_not_repeated(
    monkeypatch, retransmissions, status, repeated
):
    requests, api = [], Api()

    def header(_, request):
        requests.append(request)
        if request.startswith("GET"):
            raise TimeoutError
        return "HTTP/1.1 200 OK\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT"

    monkeypatch.setattr(probes, "_header", header)
    monkeypatch.setattr(probes, "_RETRY_SECONDS", 3600)
    monkeypatch.setattr(probes, "_tcp_counter", lambda *_: retransmissions)
    with socket.socket() as unused:
        found = [probes._with_api(Probe("member", "responded"), unused, api).api_status for _ in range(2)]
    assert (found, requests) == ([status, status], ["OPTIONS *", "GET /1.0", "OPTIONS *", *repeated])


def test_a_server_without_tls_responds_by_closing_and_sees_the_mark_of_a_probe():
    seen = []

    def handle(connection):
        seen.extend([connection.recv(1), connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)])

    with serving(handle) as listener:
        (found,) = probe([member(listener)], PATIENT)
    assert (found.outcome, found.not_after) == ("responded", None)
    assert seen[0] == b"\x16"
    assert PROBE_MSS - 12 <= seen[1] <= PROBE_MSS  # timestamps take 12 bytes


def test_a_closed_port_refuses_and_a_process_that_accepts_nothing_stalls():
    with socket.socket() as closed, socket.create_server(("127.0.0.1", 0)) as hung:
        closed.bind(("127.0.0.1", 0))
        begun_ns = time.time_ns()
        found = probe([member(closed), member(hung)], 1)
    assert [result.outcome for result in found] == ["refused", "stalled"]
    assert begun_ns <= found[0].denied_ns <= time.time_ns()


def test_a_probe_that_its_own_host_aborts_says_nothing_about_the_member(monkeypatch):
    """`ss -K` causes this error, which only some kernels support."""

    def abort(_):
        raise ConnectionAbortedError

    monkeypatch.setattr(ssl.SSLSocket, "do_handshake", abort)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert probe([member(listener)], 1) == ()


@needs_clusters()
def test_a_handshake_whose_packets_are_lost_does_not_implicate_the_process():
    script = """
import socket
from raft_dissect.host.probes import probe
from raft_dissect.values import Member

with socket.create_server(("127.0.0.1", 9000)):
    print(probe([Member("127.0.0.1:9000", "voter")], 2)[0].outcome)
"""
    with Network() as network:
        network.add(1)
        network.firewall(1, "-p", "tcp", "--tcp-flags", "PSH", "PSH", "-j", "DROP")
        assert subprocess.check_output([*network.command(1), sys.executable, "-c", script], text=True) == "timeout\n"


_PROBE_WITH_LOSS = """
import socket, threading
from raft_dissect.host.probes import probe
from raft_dissect.values import Member

def serve():
    connection = listener.accept()[0]
    connection.recv(1)
    {response}

listener = socket.create_server(("127.0.0.1", 9000))
threading.Thread(target=serve, daemon=True).start()
print(probe([Member("127.0.0.1:9000", "voter")], 3)[0].outcome)
"""


@needs_clusters()
@pytest.mark.parametrize(
    ("response", "lost", "outcome"),
    [
        ("connection.close()", ("--tcp-flags", "RST,ACK", "RST,ACK"), "responded"),
        ("connection.send(bytes(700)); threading.Event().wait()", ("-m", "length", "--length", "600:"), "timeout"),
    ],
    ids=["reset", "first segment"],
)
def test_a_server_whose_response_is_partly_lost_has_not_stalled(response, lost, outcome):
    """The reset that answers a keep-alive has no ACK flag, and passes the filter."""
    command = sys.executable, "-c", _PROBE_WITH_LOSS.format(response=response)
    with Network() as network:
        network.add(1)
        subprocess.run([*network.command(1), "ip", "link", "set", "lo", "gso_max_segs", "1"], check=True)
        network.firewall(1, "-p", "tcp", "--sport", "9000", *lost, "-j", "DROP")
        assert subprocess.check_output([*network.command(1), *command], text=True).strip() == outcome


_PROBE_ACROSS = """
import sys
from raft_dissect.host.probes import probe
from raft_dissect.values import Member

print(probe([Member(sys.argv[1], "voter")], 30)[0].failing_mtu)
"""
_TOO_LARGE = "-m", "length", "--length", "1401:65535"


def failing_mtu(network, path):
    """Probe a listener on host 2 that closes each connection after its first bytes, and capture at host 1."""

    def serve():
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection, suppress(OSError):
                    connection.recv(1)

    with network.socket(2, socket.AF_INET if network.version == 4 else socket.AF_INET6) as listener:
        listener.bind((network.ip(2), 9000))
        listener.listen()
        threading.Thread(target=serve, daemon=True).start()
        subprocess.run([*network.command(1), "ip", "link", "set", EDGE, "gso_max_segs", "1"], check=True)
        with network.capture(path, EDGE, 1):
            command = *network.command(1), sys.executable, "-c", _PROBE_ACROSS, network.endpoint(2, 9000)
            found = subprocess.check_output(command, text=True).strip()
        listener.shutdown(socket.SHUT_RDWR)
    return found


@needs_clusters()
@pytest.mark.parametrize("addressing", ["ipv4", "ipv6"])
def test_a_path_that_drops_large_packets_is_found_and_both_connections_are_marked(addressing, tmp_path):
    with Network(addressing=addressing) as network:
        network.add(1)
        network.add(2)
        assert failing_mtu(network, tmp_path / "good.pcap") == "None"
        network.firewall(2, *_TOO_LARGE, "-j", "DROP")
        assert failing_mtu(network, tmp_path / "bad.pcap") == "1500"
    syns = [packet[TCP] for packet in rdpcap(str(tmp_path / "bad.pcap")) if TCP in packet and packet[TCP].flags == "S"]
    assert [opens_probe(bytes(syn)) for syn in syns] == [True, True]


@needs_clusters()
def test_a_virtual_link_whose_other_end_has_a_smaller_mtu_is_found(tmp_path):
    with Network() as network:
        network.add(1)
        network.add(2)
        subprocess.run([*network.command(0), "ip", "link", "set", network.port(1), "mtu", "1400"], check=True)
        assert failing_mtu(network, tmp_path / "veth.pcap") == "1500"


@needs_clusters()
def test_mss_clamping_repairs_a_path_that_drops_large_packets(tmp_path):
    with Network() as network:
        network.add(1)
        network.add(2)
        network.firewall(2, *_TOO_LARGE, "-j", "DROP")
        route = "ip", "route", "add", network.ip(1), "dev", EDGE, "advmss", "1360"
        subprocess.run([*network.command(2), *route], check=True)
        assert failing_mtu(network, tmp_path / "clamped.pcap") == "None"


def test_a_server_that_has_begun_to_respond_is_not_stalled():
    def handle(connection):
        connection.sendall(b"\x16\x03\x03\x01\x00")  # the header of a record
        while connection.recv(1000):
            pass

    with serving(handle) as listener:
        (found,) = probe([member(listener)], 2)
    assert found.outcome == "responded"


def test_a_name_is_probed_only_at_the_addresses_that_it_has_resolved_to(monkeypatch):
    monkeypatch.delattr(socket, "getaddrinfo")
    with serving(lambda connection: connection.recv(1)) as listener:
        named = member(listener, "two.invalid", resolved=("127.0.0.2", "127.0.0.1"))
        unusable = [member(listener, "gone.invalid", resolved=()), Member("1", "voter"), Member("127.0.0.1:x", "voter")]
        found = probe([named, *unusable], PATIENT)
    assert [(result.address, result.outcome) for result in found] == [(named.address, "responded")]


@pytest.mark.parametrize("response", [b"", bytes.fromhex("15030300020228")], ids=["nothing", "alert"])
def test_a_close_without_data_differs_from_a_tls_alert(response):
    with serving(lambda connection: (connection.recv(10_000), connection.sendall(response))) as listener:
        (found,) = probe([member(listener)], PATIENT)
    assert found.is_closed == (not response)


_WITHOUT_PORTS = """
from pathlib import Path
from raft_dissect.host.probes import probe
from raft_dissect.values import Member

Path("/proc/sys/net/ipv4/ip_local_reserved_ports").write_text("1024-65535")
print(probe([Member("127.0.0.1:9000", "voter")])[0].outcome)
"""


@needs_clusters()
def test_a_host_without_ephemeral_ports_does_not_find_its_peer_unreachable():
    with Network() as network:
        network.add(1)
        assert subprocess.check_output([*network.command(1), sys.executable, "-c", _WITHOUT_PORTS]) == b"no_port\n"
