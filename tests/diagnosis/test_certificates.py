"""Aborted TLS handshakes, made by OpenSSL: who aborts, why, and when that is a fault of the cluster."""

import ssl
import subprocess
from contextlib import suppress

import pytest

from raft_dissect import analyze, health
from raft_dissect.wire.tls_handshake import offers_http2, validity
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat
from tests.support.build.packets import Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import numbered, sent_at
from tests.support.build.tls_captures import TLS_1_2, TLS_1_3, Exchange
from tests.support.build.transformations import by_time
from tests.support.paths import CERTIFICATE, TEST_DATA

CURL = "h2", "http/1.1"
"""The application protocols that curl, browsers and Prometheus offer."""


def rejection(version, protocols=()):
    """The flights of a client that does not trust the server's certificate, by side."""
    client, server = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(CERTIFICATE)
    server.maximum_version = version
    client.set_alpn_protocols(protocols)
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = client.wrap_bio(to_client, to_server, server_hostname="raft"), server.wrap_bio(to_server, to_client, True)
    flights = []
    for side, bio in ((0, to_server), (1, to_client), (0, to_server)):
        with suppress(ssl.SSLError):
            sides[side].do_handshake()
        flights.append((side, bio.read()))
        bio.write(flights[-1][1])
    return flights


def success(version, protocols=()):
    return list(Exchange(version, None, protocols).handshake())


def captured(path, *handshakes, swaps_last=False):
    """A healthy cluster of servers 1 to 3, and each second a handshake: client, server and flights."""
    timed = []
    for number, (client, server, flights) in enumerate(handshakes):
        connection = Connection(Address(f"10.0.0.{client}", 50000 + number), Address(f"10.0.0.{server}", 9001))
        frames, sent = list(connection.opening()), [0, 0]
        for side, data in flights:
            frames.append(connection.reply(sent[1], data, received=sent[0]) if side else connection.data(sent[0], data))
            sent[side] += len(data)
        frames[-2:] = reversed(frames[-2:]) if swaps_last else frames[-2:]
        timed += [(1050 + 1000 * number, numbered(frame, 10 + index)) for index, frame in enumerate(frames)]
    path.write_bytes(pcap(*by_time([*beat(Script(), 0, 12_000, 2, 3).packets(), *sent_at(*timed)])))
    return path


def severities(file):
    return [finding.severity for finding in analyze(file).findings if finding.kind == "handshakes_aborted"]


@pytest.mark.parametrize("version", [TLS_1_2, TLS_1_3])
def test_members_that_reject_each_other_degrade_the_cluster_although_old_connections_work(tmp_path, version):
    file = captured(tmp_path / "c.pcap", *[(1, 3, rejection(version)), (3, 1, rejection(version))] * 3)
    (finding,) = analyze(file).findings
    assert (finding.kind, finding.severity, finding.servers[0]) == ("handshakes_aborted", "problem", 3)
    assert "6 were aborted in 5 s, 3 by 1 and 3 by 3, on the connecting side" in finding.text
    assert version == TLS_1_3 or "TLS alert: unknown_ca." in finding.text
    assert health(file).state == "degraded"


@pytest.mark.parametrize("version", [TLS_1_2, TLS_1_3])
def test_a_successful_handshake_ends_the_problem(tmp_path, version):
    aborted = [(1, 3, rejection(version)), (3, 1, rejection(version))] * 2
    file = captured(tmp_path / "c.pcap", *aborted, (1, 3, success(version)))
    assert severities(file) == ["warning"]
    assert health(file).state == "healthy"


def test_a_close_notify_that_overtakes_the_clients_finished_aborts_no_handshake(tmp_path):
    close_notify = b"\x17\x03\x03\x00\x13" + bytes(19)
    flights = [*success(TLS_1_3)[:3], (0, close_notify)]
    assert [side for side, _ in flights] == [0, 1, 0, 0]
    file = captured(tmp_path / "c.pcap", *[(1, 3, flights), (3, 1, flights)] * 3, swaps_last=True)
    assert (severities(file), health(file).state) == ([], "healthy")


@pytest.mark.parametrize("client", [2, 50])
def test_a_monitor_that_rejects_the_certificate_is_only_a_note(tmp_path, client):
    file = captured(tmp_path / "c.pcap", *[(client, 1, rejection(TLS_1_3))] * 6)
    assert severities(file) == ["note"]
    assert health(file).state == "healthy"


def test_aborts_between_successful_handshakes_are_those_of_another_program(tmp_path):
    aborted = [(1, 3, rejection(TLS_1_3)), (3, 1, rejection(TLS_1_3))] * 2
    assert severities(captured(tmp_path / "c.pcap", *aborted, (1, 3, success(TLS_1_3)), *aborted)) == []


@pytest.mark.parametrize("version", [TLS_1_2, TLS_1_3])
def test_web_clients_on_two_members_that_reject_each_other_are_no_fault(tmp_path, version):
    file = captured(tmp_path / "c.pcap", *[(1, 3, rejection(version, CURL)), (3, 1, rejection(version, CURL))] * 3)
    assert (severities(file), health(file).state) == ([], "healthy")


@pytest.mark.parametrize("version", [TLS_1_2, TLS_1_3])
def test_a_web_client_that_accepts_any_certificate_does_not_hide_a_fault(tmp_path, version):
    handshakes = (1, 3, rejection(version)), (3, 1, rejection(version)), (1, 3, success(version, CURL))
    file = captured(tmp_path / "c.pcap", *handshakes * 3)
    assert (severities(file), health(file).state) == (["problem"], "degraded")


def test_a_truncated_client_hello_offers_http2_only_if_that_is_readable():
    hello = rejection(TLS_1_3, ("http/1.1", "h2"))[0][1][5:]
    end = hello.index(b"\x08http/1.1\x02h2") + 12
    assert [offers_http2(hello[:size]) for size in range(len(hello))] == [size >= end for size in range(len(hello))]


def test_the_validity_of_a_certificate_is_what_openssl_reads():
    dates = subprocess.check_output(["openssl", "x509", "-noout", "-dates", "-in", CERTIFICATE], text=True)
    flight, messages = rejection(TLS_1_2)[1][1], b""
    while flight:
        end = 5 + int.from_bytes(flight[3:5], "big")
        flight, messages = flight[end:], messages + flight[5:end]
    assert validity(messages) == tuple(ssl.cert_time_to_seconds(line.split("=")[1]) for line in dates.splitlines())
    assert all(validity(messages[:size]) in (None, validity(messages)) for size in range(len(messages)))


def test_an_untrusted_member_of_a_real_cluster_does_not_count_as_up():
    file = TEST_DATA / "reported" / "cert-not-trusted.wire.pcap.xz"
    (finding,) = analyze(file).root_causes
    assert (finding.kind, finding.servers) == ("handshakes_aborted", ("10.66.0.13", "10.66.0.11"))
    assert (health(file).state, health(file).clusters[0].members.may_fail) == ("degraded", 0)


def test_tls_1_2_shows_whose_certificate_is_not_valid_yet():
    """The drill gave member 2 a certificate that starts a day after the recording."""
    (file,) = (TEST_DATA / "drills").glob("1006-*/at1.wire.pcap.gz")
    assert "The certificate of server 10.77.0.2 is not valid before 2026-12-26" in analyze(file).findings[0].text
