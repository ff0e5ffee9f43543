"""HS and TCP rules: handshakes, connections and capture gaps."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.dissection import Dissection
from raft_dissect.values import Message, Packet
from tests.support import captures
from tests.support.build.mutants.membership import changes, put
from tests.support.build.mutations import transcript
from tests.support.build.packets import ACK, MILLISECOND, RST, START, Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.transformations import segments
from tests.support.drive.audits import errors, found

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

COWSQL = "s2-cowsql-0.22.1.pcap"
CANONICAL = "s1-canon-0.18.1.pcap"
PROXIES = "s4-ipv6-cowsql-0.22.1.pcap"
MEMBERS = "s6-canon-0.18.1.pcap"
FOLLOWER, LEADER = 1, 3
"""Server ids in the CANONICAL capture."""


def with_protocol_2(dialogue: Transcript) -> Utterance:
    return dialogue.opening(FOLLOWER, LEADER).patch(0, b"\x02")


def test_messages_after_an_invalid_handshake_are_still_decoded() -> None:
    dialogue = transcript(CANONICAL)
    whole = [event for event in Dissection(dialogue.packets()) if isinstance(event, Message)]
    with_protocol_2(dialogue)
    events = list(Dissection(dialogue.packets()))
    assert len([event for event in events if isinstance(event, Message)]) == len(whole)


def test_a_handshake_with_id_0_is_a_violation() -> None:
    dialogue = transcript(CANONICAL)
    opening = dialogue.opening(FOLLOWER, LEADER).set_handshake(id=0)
    refused = [error for error in errors(dialogue.packets()) if error[0].startswith("HS")]
    assert refused == [("HS-02", "violation", dialogue.frame(opening), 0)]


def test_a_server_moves_without_a_membership_change() -> None:
    dialogue = transcript(COWSQL)
    assert found(dialogue.packets(), "HS-03") == []
    second = dialogue.opening(1, 2, 1).set_handshake(address="10.77.77.9:9001")
    findings = found(dialogue.packets(), "HS-03")
    assert dialogue.frame(second) in {finding.place.frame for finding in findings}
    assert any("Server 1 advertised 10.77.77.9:9001" in finding.message for finding in findings)
    assert {finding.severity for finding in findings} == {"warning"}


def test_a_server_may_move_right_after_it_has_connected() -> None:
    """Entry 131 lists server 5 at the address in its handshake. Entry 172 later gives it another port."""
    dialogue = transcript(MEMBERS)
    for message in changes(dialogue, 172):
        servers = wire.decode_configuration(message.entries[0].data)
        put(message, [member._replace(address=member.address.replace("77.5:9001", "77.5:9002")) for member in servers])
    assert found(dialogue.packets(), "HS-03") == []


def test_two_servers_advertise_one_address() -> None:
    dialogue = transcript(CANONICAL)
    opening = dialogue.opening(2, LEADER).set_handshake(id=7)
    opening.data = opening.data.replace(b"10.77.77.2", b"10.77.77.1")
    (finding,) = found(dialogue.packets(), "HS-03")
    assert "Server 7 advertised 10.77.77.1:9001, which server 1 advertised earlier" in finding.message or (
        "Server 1 advertised 10.77.77.1:9001, which server 7 advertised earlier" in finding.message
    )


def test_a_candidate_uses_another_servers_id() -> None:
    """Figure 2 of the Raft paper: candidateId is the candidate requesting the vote."""
    dialogue = transcript(CANONICAL)
    message = dialogue.find("RequestVote").set(candidate_id=7)
    mine = [error for error in errors(dialogue.packets()) if error[0].startswith("HS")]
    assert mine == [("HS-06", "violation", dialogue.frame(message), message.sender)]


def test_a_server_that_was_removed_connects_to_others() -> None:
    """Server 1 is unaware that entry 284 removed it, and requests votes from servers 2 and 5."""
    findings = found(MEMBERS, "HS-07")
    assert [(finding.server, finding.peer, finding.severity) for finding in findings] == [
        (1, 2, "note"),
        (1, 5, "note"),
    ]
    assert all("is not in configuration 284" in finding.message for finding in findings)


# --- Reconnects ---


def connections(file: str, source: str, destination: str) -> list[int]:
    """Return the times of the SYNs from one host to another, in nanoseconds."""
    found = []
    for segment in segments(captures.packets(file)):
        hosts = tuple(":".join(f"{host[i] << 8 | host[i + 1]:x}" for i in range(0, 16, 2)) for host in segment.hosts)
        if segment.opens and not segment.flags & ACK and hosts == (source, destination):
            found.append(segment.packet.time_ns)
    return found


def test_a_proxy_in_front_of_a_dead_server_causes_a_reconnect_storm() -> None:
    """The proxy accepts and closes each connection, because its server was killed. Server 2 led first, then 1."""
    findings = found(PROXIES, "HS-08")
    assert [(finding.server, finding.peer, finding.severity) for finding in findings] == [
        (2, 1, "warning"),
        (1, 2, "warning"),
    ]
    for finding, killed in zip(findings, (1, 2), strict=True):
        host = "fd77:77:0:0:0:0:0:{}"
        times = connections(PROXIES, host.format(3 - killed), host.format(killed))
        begun = finding.place.time_ns - 2 * MILLISECOND
        storm = [time for time in times if begun <= time <= finding.evidence[-1].time_ns]
        assert f"opened {len(storm)} connections" in finding.message
        assert " closed " in finding.message


def refused(step_ms: int, times: int) -> list[Packet]:
    """Leader 1 periodically tries to connect to server 2, which is down."""
    script = Script().append(1, 2, 3, (2, 8)).result(2, 1, 3, 8).append(1, 3, 3, (2, 8)).result(3, 1, 3, 8)
    script.at(100).kill(2)
    packets = [(packet.time_ns, packet.data) for packet in script.packets()]
    for number in range(times):
        connection = Connection(Address("10.0.0.1", 50000 + number), Address("10.0.0.2", 9001))
        time = START + (200 + number * step_ms) * MILLISECOND
        packets.append((time, connection.syn()))
        packets.append((time + MILLISECOND, connection.reply(0, b"", RST | ACK)))
    packets.sort()
    return [Packet(data, time, 1, len(data), number) for number, (time, data) in enumerate(packets, 1)]


def test_refused_attempts_once_a_second_are_normal() -> None:
    assert found(refused(1000, 20), "HS-08") == []


def test_refused_attempts_ten_times_a_second_are_a_storm() -> None:
    (finding,) = found(refused(100, 20), "HS-08")
    assert (finding.severity, finding.server, finding.peer) == ("note", 1, 2)
    assert "20 connections to server 2 within 1.9 s" in finding.message
    assert "20 were refused because nothing was listening on 10.0.0.2:9001" in finding.message
    assert not finding.defects


def test_a_release_that_cannot_read_the_messages_is_named_as_the_cause() -> None:
    """B24: canonical/raft 0.9 closes the connection on every response from cowsql/raft 0.22."""
    script = Script("c-0.9.0").request_vote(1, 2, 3).vote(1, 2, 2, 0)
    for number in range(8):
        script.at(100 + number * 100)
        script.layout = "c-0.9.0"
        script.append(1, 2, 3, (1, 1))
        script.layout = "w-0.22.1"
        script.result(2, 1, 3, 1)
        connection, offset = script._connections.pop((2, 1))
        script._add(connection.reply(0, b"", RST | ACK, received=offset))
    (finding,) = found(script.packets(), "HS-08")
    assert (finding.severity, finding.server, finding.peer) == ("warning", 2, 1)
    assert "closed after at most 1 message, usually after AppendEntriesResult" in finding.message
    assert "The receiver's release cannot decode" in finding.message


# --- Capture gaps ---


def test_missing_bytes_are_reported_with_their_frames() -> None:
    dialogue = transcript(CANONICAL)
    lost = dialogue.frame(dialogue.find("AppendEntries", 30, sender=LEADER))
    packets = [packet for packet in dialogue.packets() if packet.frame != lost]
    (finding,) = found(packets, "TCP-01")
    before, after = sorted(place.frame for place in finding.evidence)
    assert before < lost < after
    assert (finding.severity, finding.server) == ("note", LEADER)


# --- Healthy captures ---


def test_refused_connections_in_healthy_captures_are_not_a_storm() -> None:
    for file in ("s3-cowsql-0.22.1.pcap", "dq4-dqlite-1.18.6.pcap", COWSQL):
        assert found(file, "HS-08") == []
