"""Probes of servers on the loopback interface."""

import socket
import ssl
import threading
from contextlib import contextmanager, suppress

import pytest

from raft_dissect.host.probes import probe
from raft_dissect.values import Member
from raft_dissect.values.host import PROBE_MSS
from tests.support.paths import CERTIFICATE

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


@pytest.mark.parametrize("client_certificate", [ssl.CERT_OPTIONAL, ssl.CERT_REQUIRED])
def test_a_tls_server_responds_with_its_certificate_and_gets_no_request(client_certificate):
    context, received = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    context.load_cert_chain(CERTIFICATE)
    context.verify_mode = client_certificate

    def handle(connection):
        with context.wrap_socket(connection, server_side=True) as secured:
            received.extend([secured.getpeercert(), secured.recv(100)])

    with serving(handle) as listener:
        (found,) = probe([member(listener)], PATIENT)
    assert (found.outcome, found.not_after) == ("responded", ssl.cert_time_to_seconds("Nov 26 16:22:15 2126 GMT"))
    assert not any(received)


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
        found = probe([member(closed), member(hung)], 1)
    assert [result.outcome for result in found] == ["refused", "stalled"]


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
