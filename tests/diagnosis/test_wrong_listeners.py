"""Something accepts a member's connections, but it is not the peer that the member has dialled."""

import json

import pytest

from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat
from tests.support.build.packets import ACK, FIN, Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import numbered, sent_at
from tests.support.build.transformations import by_time
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

CLIENT_HELLO = bytes([22, 3, 1, 0, 4, 1, 0, 0, 0])
SERVER_HELLO = bytes([22, 3, 3, 0, 4, 2, 0, 0, 0])
CLOSED, HTTP = b"", b"HTTP/1.1 400 Bad Request\r\n\r\n"


def findings(tmp_path, responses, client="10.0.0.2"):
    """A healthy cluster for 20 s. Every other second, a client sends a ClientHello to server 3, which then closes.

    None skips an attempt.
    """
    timed = []
    for number, response in (found for found in enumerate(responses) if found[1] is not None):
        dial = Connection(Address(client, 50000 + number), Address("10.0.0.3", 9001))
        frames = (*dial.opening(), dial.data(0, CLIENT_HELLO), dial.reply(0, response, FIN | ACK, len(CLIENT_HELLO)))
        timed += [(1050 + 2000 * number, numbered(frame, 10 + index)) for index, frame in enumerate(frames)]
    path = tmp_path / "dials.pcap"
    path.write_bytes(pcap(*by_time([*beat(Script(), 0, 20_000, 2, 3).packets(), *sent_at(*timed)])))
    return [found["text"] for found in json.loads(run("report", "--json", str(path)).out)["findings"]]


@pytest.mark.parametrize(
    ("responses", "expected"),
    [
        ([CLOSED] * 4, "Connections from server 2 to server 3 are accepted, but closed"),
        ([CLOSED] * 4 + [SERVER_HELLO], "Connections from server 2 to server 3 were accepted, but closed"),
        ([HTTP] * 4, "Another program responds at the address of server 3"),
    ],
)
def test_an_address_that_serves_no_handshake_is_named(tmp_path, responses, expected):
    (text,) = findings(tmp_path, responses)
    assert text.startswith(expected)


@pytest.mark.parametrize(
    "responses", [[CLOSED] * 2, [CLOSED, None, None, CLOSED], [CLOSED, CLOSED, SERVER_HELLO] * 3, [SERVER_HELLO] * 4]
)
def test_closes_that_do_not_last_are_no_fault(tmp_path, responses):
    assert findings(tmp_path, responses) == []


def test_a_server_may_turn_a_stranger_away(tmp_path):
    assert findings(tmp_path, [CLOSED] * 4, client="10.0.0.50") == []


@pytest.mark.parametrize(
    ("name", "expected", "wrong"),
    [
        # node2 is killed, and a listener at its address closes every connection. At the leader, without --probe.
        ("proxy-without-backend.passive", "one more failure loses quorum; connections from server node3 to", "unknown"),
        # node3 is killed, and an SSH server, which sends its banner first, has its port.
        ("ssh-at-address", "another program responds at the address of server node3", "marked offline"),
        # Web servers have the ports of node1 and node2.
        ("two-web-servers", "another program responds at the address of server node2", "a majority"),
        # The firewall of host 2 resets each connection that brings a ClientHello.
        ("hellos-reset", "check the log and the TLS settings of server 10.77.0.2", "does not respond"),
        # The router passes the connections of member 3 to a proxy that closes them. The leader's own still arrive.
        ("intercepted", "proxy or a NAT rule on server 10.77.3.3", "TLS settings of server 10.77.2.2"),
        # The same for member 2, and the proxy responds in HTTP.
        ("intercepted.probe", "proxy or a NAT rule on server 10.77.2.2", "another program responds"),
        # The proxy runs on host 2. The switch floods the leader's probes, which are answered.
        ("intercepted.flooded", "proxy or a NAT rule on server 10.77.0.2", "10.77.0.3 closes new connections"),
        # The router passes the connections of node3 to a proxy that never responds.
        ("intercepted.stalled", "proxy or a NAT rule on server node3", "is hung"),
        ("intercepted.stalled", "degraded: server node2 is leader", "file descriptors"),
        # The same on the host of a spare, which sees no leader, in a cluster of seven.
        ("intercepted.spare", "proxy or a NAT rule on server 10.77.0.6", "quorum is probably lost"),
        # The router passes those of member 2 to a closed port of its own.
        ("intercepted.refused", "a firewall on the path rejects", "check its listener"),
        # A proxy on the router presents its own certificate to node2.
        ("intercepted.certificate", "proxy that intercepts its TLS connections", "server node1"),
        # Host 2 passes its peers' connections to a proxy that never responds.
        ("inbound-stalled", "get no response", "is hung"),
        # Host 2 resolves both peers to another host, which refuses it, while the leader's heartbeats arrive.
        ("stale-names", "degraded: server 10.77.0.3 is leader", "too few voters"),
        ("stale-names", "check DNS", "same MAC address"),
        ("names-of-one-host", "to the same host, 10.77.0.254", "has been down"),
        # A NAT rule of host 2 leads its connections back to itself.
        ("dials-itself", "server 10.77.0.2 sends its Raft messages to itself", "not up to date"),
        # Host 2 resolves the leader's name to its own address.
        ("dials-itself.by-name", "to the same host, 10.77.0.2", "cluster 2"),
        ("dials-itself.by-name", "no voter is identified", "0/3"),
        # The same at host 3, whose server has exited. The other two have a leader.
        ("peer-name-is-own.stopped", "to the same host, fd77::3", "quorum is probably lost"),
        # The hosts file of member 2 has the addresses of the other two swapped.
        ("names-swapped", "check where the leader's address leads on server node2.lab.test", "no fault"),
    ],
)
def test_health_says_where_the_connections_end(name, expected, wrong):
    line = run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out
    assert expected in line
    assert wrong not in line
