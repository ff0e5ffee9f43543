"""Fatal TLS alerts on established connections. Go sends `close_notify` after one, and both are 19 bytes long."""

import pytest

from raft_dissect import analyze
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat
from tests.support.build.packets import Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import numbered, sent_at
from tests.support.build.transformations import by_time
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

CLIENT, SERVER, ALERT = 0, 1, 19
REJECTED_BY_SERVER = ((CLIENT, 200), (SERVER, ALERT), (SERVER, ALERT))


def found(tmp_path, records, seconds=(8, 10)):
    """The findings for a healthy cluster, in which server 1 opens and closes further connections to server 3."""
    timed = []
    for number, second in enumerate(seconds):
        connection = Connection(Address("10.0.0.1", 50000 + number), Address("10.0.0.3", 9001))
        frames, sent = list(connection.opening()), [0, 0]
        for side, size in ((CLIENT, 300), (SERVER, 300), *records):
            data = bytes([23, 3, 3, *size.to_bytes(2, "big")]) + bytes(size)
            frames.append(connection.reply(sent[1], data, received=sent[0]) if side else connection.data(sent[0], data))
            sent[side] += len(data)
        frames += connection.ack(sent[0]), connection.fin(sent[0])
        timed += [(1000 * second + 50 + index, numbered(frame, 10 + index)) for index, frame in enumerate(frames)]
    path = tmp_path / "c.pcap"
    path.write_bytes(pcap(*by_time([*beat(Script(), 0, 12_000, 2, 3).packets(), *sent_at(*timed)])))
    return [(finding.kind, finding.servers) for finding in analyze(path).findings]


def test_the_finding_names_the_sender_of_the_rejected_records_first(tmp_path):
    assert found(tmp_path, REJECTED_BY_SERVER) == [("tls_records_rejected", (1, 3))]
    assert found(tmp_path, ((CLIENT, ALERT), (CLIENT, ALERT))) == [("tls_records_rejected", (3, 1))]


@pytest.mark.parametrize(
    "records",
    [
        pytest.param(((CLIENT, ALERT), (SERVER, ALERT)), id="clean close"),
        pytest.param(((SERVER, ALERT), (SERVER, ALERT)), id="empty WebSocket frame before the close"),
    ],
)
def test_an_ordinary_end_of_a_connection_is_no_rejection(tmp_path, records):
    assert found(tmp_path, records) == []


def test_alerts_at_one_moment_are_no_finding(tmp_path):
    assert found(tmp_path, REJECTED_BY_SERVER, seconds=(10, 10, 10)) == []


def test_a_leader_that_corrupts_its_packets_does_not_blame_a_follower():
    """A firewall rule at the leader alters 5 % of its packets. The logs of all members show `bad record MAC`."""
    line = run("health", str(TEST_DATA / "services/corrupted-records.pcapng.xz")).out
    assert "servers 10.77.0.2 and 10.77.0.3 rejected TLS records from server 10.77.0.1: if the logs show" in line
    assert "unresponsive" not in line
