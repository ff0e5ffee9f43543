"""ENC rules: messages that no release sends, and messages that some releases cannot decode.

The invalid bytes violate the wire format in docs/reference/fields.md.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build.mutants.encoding import resized, rewritten
from tests.support.build.mutations import transcript
from tests.support.build.scripts import Script, command
from tests.support.drive.audits import errors, found

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.support.build.mutations import Transcript, Utterance

COWSQL = "s1-cowsql-0.22.1.pcap"
SNAPSHOT = "s1-hostnames-cowsql-0.22.1.pcap"
SERVERS = [wire.ConfigurationServer(id_, f"10.77.77.{id_}:9001", 1) for id_ in (1, 2, 3)]


def is_no_message(dialogue: Transcript, nth: int = 5) -> Utterance:
    return dialogue.find("AppendEntriesResult", nth).patch(0, b"\xc8")


def test_invalid_bytes_in_a_midway_capture_are_a_suspect_after_consecutive_messages() -> None:
    dialogue = transcript(COWSQL, 3)
    message = is_no_message(dialogue, 40)
    begin = dialogue.frame(dialogue.find("AppendEntriesResult", 1))
    (rule, verdict, frame, _), *more = errors(dialogue.packets()[begin:])
    assert (rule, verdict, frame, more) == ("ENC-01", "suspect", dialogue.frame(message), [])


def test_message_boundaries_are_not_trusted_after_a_gap() -> None:
    dialogue = transcript(COWSQL, 1.5)
    message = dialogue.find("AppendEntriesResult", 5)
    before = dialogue.all("AppendEntriesResult", sender=message.sender, receiver=message.receiver)
    lost = before[before.index(message) - 1]
    message.patch(0, b"\xc8")
    frame = dialogue.frame(lost)
    assert errors([packet for packet in dialogue.packets() if packet.frame != frame]) == []


def test_messages_inside_a_payload_with_a_lost_header_prove_nothing() -> None:
    """They are only entry data; the leader sends nothing invalid."""
    inner = b"".join(
        wire.encode_message(1, {"term": term, "prev_log_index": 7, "prev_log_term": 1}, layout="c-0.9.0")
        for term in (2, 2, 2)
    )
    script = Script().append(1, 2, 3, (2, 8)).result(2, 1, 3, 8)
    for _ in range(3):
        script.append(1, 2, 3, (2, 8), (3, 1, bytes(1400) + inner + bytes(1400)))
    script.result(2, 1, 3, 9)
    packets = script.packets()
    begins = [packet for packet in packets if len(packet.data) > 1000]
    assert errors(packets) == []
    for lost in begins:
        accused = errors([packet for packet in packets if packet is not lost])
        assert {verdict for _, verdict, _, _ in accused} <= {"suspect"}


@pytest.mark.parametrize("more", [8, -8])
def test_a_wrong_payload_length_is_reported_at_the_next_boundary(more: int) -> None:
    dialogue = transcript("s2-cowsql-0.22.1.pcap", 0.5)
    message = dialogue.find(entries=1, where=lambda each: len(each.payload) == 64)
    following = dialogue.find(sender=message.sender, receiver=message.receiver, after=message)
    for utterance in dialogue.all(entries=1, where=lambda other: other.entries[0] == message.entries[0]):
        if utterance.fields["prev_log_index"] == message.fields["prev_log_index"]:
            utterance.patch(16 + 40 + 12, (64 + more).to_bytes(4, "little"))
    at = dialogue.frame(following if more > 0 else message)
    accused = errors(dialogue.packets())
    assert ("ENC-05", "violation", at, message.sender) in accused
    assert {error[0] for error in accused} == {"ENC-05"}
    for finding in found(dialogue.packets(), "ENC-05"):
        assert f"AppendEntries with a payload of {64 + more} bytes" in finding.message


def test_possible_extensions_of_newer_releases_are_a_note() -> None:
    dialogue = transcript(COWSQL, 1.5)
    reserved = dialogue.find("AppendEntriesResult", 5).patch(0, b"\x09")
    version = dialogue.find("RequestVoteResult").patch(2, b"\x03")
    assert errors(dialogue.packets()) == []
    for rule, message in (("ENC-01", reserved), ("ENC-08", version)):
        (finding,) = found(dialogue.packets(), rule)
        assert (finding.severity, finding.place.frame) == ("note", dialogue.frame(message))


def a_heartbeat_without_its_end(dialogue: Transcript) -> Utterance:
    message = dialogue.find("AppendEntries", 5, n_entries=0)
    return resized(message, message.header[:-8])


def an_entry_of_no_size(dialogue: Transcript) -> Utterance:
    return rewritten(dialogue, data=b"")


def one_entry_of_an_odd_size(dialogue: Transcript) -> Utterance:
    return rewritten(dialogue, data=bytes(13))


@pytest.mark.parametrize(
    ("rule", "mutate"),
    [
        ("ENC-03", a_heartbeat_without_its_end),
        ("ENC-05", an_entry_of_no_size),
        ("ENC-06", one_entry_of_an_odd_size),
    ],
)
def test_unusual_but_readable_messages_are_a_warning(rule: str, mutate: Callable[[Transcript], Utterance]) -> None:
    dialogue = transcript(COWSQL, 1.5)
    assert found(dialogue.packets(), rule) == []
    message = mutate(dialogue)
    assert errors(dialogue.packets()) == []
    warned = {(finding.severity, finding.place.frame, finding.server) for finding in found(dialogue.packets(), rule)}
    assert ("warning", dialogue.frame(message), message.sender) in warned


def test_oversized_headers_and_payloads_are_warnings_even_if_unfinished() -> None:
    """The limits of dqlite are 4 MiB and 500 MiB. No other release has one, and leaders send all entries at once."""
    script = Script().append(1, 2, 3, (2, 8)).result(2, 1, 3, 8)
    limit = 4 * 1024 * 1024
    script._send(1, 2, wire.encode_preamble(1, 0, limit + 16) + struct.pack("<5Q", 3, 8, 3, 0, limit // 16))
    header = struct.pack("<5Q", 3, 8, 3, 0, 1) + struct.pack("<QB3xI", 3, 1, 600 * 1024 * 1024) + bytes(8)
    script.send(1, 3, "AppendEntries", {"term": 3})
    script._send(1, 3, wire.encode_preamble(1, 0, 64) + header + bytes(100))
    script.result(2, 1, 3, 8)
    assert errors(script.packets()) == []
    assert [finding.severity for finding in found(script.packets(), "ENC-02")] == ["warning"]
    assert [finding.severity for finding in found(script.packets(), "ENC-05")] == ["warning"]


# --- Configurations ---


def servers(*changed: wire.ConfigurationServer) -> bytes:
    return wire.encode_configuration([*SERVERS[: 3 - len(changed)], *changed])


CONFIGURATIONS = {
    "the same id twice": servers(SERVERS[1]._replace(address="10.77.77.9:9001")),
    "the same address twice": servers(SERVERS[1]._replace(id=9)),
    "the id 0": servers(SERVERS[2]._replace(id=0)),
    "the role 3": servers(SERVERS[2]._replace(role=3)),
    "no servers": wire.encode_configuration([]),
}


@pytest.mark.parametrize("what", CONFIGURATIONS)
@pytest.mark.parametrize("where", ["snapshot", "entry"])
def test_an_invalid_configuration_is_a_violation(what: str, where: str) -> None:
    dialogue = transcript(SNAPSHOT, 3.5)
    if where == "snapshot":
        message = dialogue.find("InstallSnapshot").set_configuration(CONFIGURATIONS[what])
    else:
        message = dialogue.find(entries=1).set_entry(0, type=table.CHANGE, data=CONFIGURATIONS[what])
    verdicts = [error for error in errors(dialogue.packets()) if error[0].startswith("ENC")]
    assert verdicts == [("ENC-10", "violation", dialogue.frame(message), message.sender)]


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"\x02" + servers()[1:], id="format 2"),
        pytest.param(servers()[:48], id="an end inside a server"),
        pytest.param(b"", id="no bytes"),
    ],
)
def test_an_undecodable_snapshot_configuration_is_a_violation(data: bytes) -> None:
    dialogue = transcript(SNAPSHOT, 3.5)
    message = dialogue.find("InstallSnapshot").set_configuration(data)
    verdicts = [error for error in errors(dialogue.packets()) if error[0].startswith("ENC")]
    assert verdicts == [("ENC-10", "violation", dialogue.frame(message), message.sender)]


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(wire.encode_configuration([server._replace(role=0) for server in SERVERS]), id="without a voter"),
        pytest.param(servers() + bytes(8), id="padded too far"),
    ],
)
def test_legal_but_useless_configurations_are_warnings(data: bytes) -> None:
    dialogue = transcript(SNAPSHOT, 3.5)
    message = dialogue.find("InstallSnapshot").set_configuration(data)
    (finding,) = found(dialogue.packets(), "ENC-10")
    assert (finding.severity, finding.place.frame) == ("warning", dialogue.frame(message))


def test_a_configuration_that_is_longer_than_its_header_is_reported() -> None:
    dialogue = transcript(SNAPSHOT, 3.5)
    message = dialogue.find("InstallSnapshot").set(conf_length=1 << 63)
    (error, *others) = errors(dialogue.packets())
    assert error[:2] == ("ENC-12", "violation")
    assert not others
    assert error[2] <= dialogue.frame(message)


def test_every_sender_of_a_wrong_header_length_is_reported() -> None:
    """Responses have 24 or 32 bytes. One server's invalid length must not be cached as valid for another."""
    script = Script().append(1, 2, 3, (2, 8)).append(1, 3, 3, (2, 8))
    for follower in (2, 3):
        script._send(follower, 1, wire.encode_preamble(2, 0, 96) + struct.pack("<3Q72x", 3, 0, 8))
        script.wait(1).result(follower, 1, 3, 8)
    assert [finding.server for finding in found(script.packets(), "ENC-02")] == [2, 3]


# --- Uninitialized memory ---


@pytest.mark.parametrize(
    ("stale", "severity"),
    [
        (bytes.fromhex("3100000000000000"), "note"),
        (b"VALUES('", "warning"),
        ((0x55D9CAC99D20).to_bytes(8, "little"), "warning"),
    ],
)
def test_leaked_memory_is_one_finding_per_server(stale: bytes, severity: str) -> None:
    dialogue = transcript(COWSQL, 1.5)
    assert found(dialogue.packets(), "ENC-07") == []
    first, second = (dialogue.find("AppendEntries", nth, n_entries=0).patch(-8, stale) for nth in (3, 4))
    entry = dialogue.find(entries=1, sender=first.sender, after=second)
    entry.patch(16 + 40 + 9, b"\1\2\3")
    (finding,) = found(dialogue.packets(), "ENC-07")
    assert (finding.severity, finding.place.frame, finding.server) == (severity, dialogue.frame(first), first.sender)
    size = 2 * len(stale.replace(b"\0", b""))
    assert f"{size} at the end of headers (2 times), 3 in entry headers (once)" in finding.message or (
        f"3 in entry headers (once), {size} at the end of headers (2 times)" in finding.message
    )


@pytest.mark.parametrize(("stale", "severity"), [(b"ROWS", "note"), (b"SELECT", "warning")])
def test_a_few_printable_characters_are_not_text(stale: bytes, severity: str) -> None:
    """Numbers can look like text too. Only a run that could be a word of user data is a warning."""
    fields = {"term": 2, "prev_log_term": 1, "prev_log_index": 8}
    script = Script("c-0.18.0").send(1, 2, "AppendEntries", fields, trailer=int.from_bytes(stale, "little"))
    assert [finding.severity for finding in found(script.packets(), "ENC-07")] == [severity]


def test_leaked_memory_in_handshake_padding() -> None:
    """`10.77.77.1:9001` and its NUL have 16 bytes, so another address is needed for any padding."""
    script = Script("w-0.22.1", host="10.77.77.11")
    packets = script.append(1, 2, 3, (2, 8)).result(2, 1, 3, 8).packets()
    address = b"10.77.77.11:9001\0"
    dirty = [packet._replace(data=packet.data.replace(address + bytes(7), address + b"secrets")) for packet in packets]
    assert found(packets, "ENC-07") == []
    (finding,) = found(dirty, "ENC-07")
    assert "7 in handshake padding" in finding.message
    assert finding.severity == "warning"


@pytest.mark.parametrize("file", [file for file in captures.WHOLE if "cowsql-0.20" not in file and "node4" not in file])
def test_canonical_releases_leak_memory_and_cowsql_since_0_22_1_does_not(file: str) -> None:
    """B7."""
    assert bool(found(file, "ENC-07")) == ("canon" in file or "dqlite" in file)


# --- Real defects ---


def test_unaligned_entries_of_canonical_0_9_0_are_found() -> None:
    """The recorded run appended 100-byte entries, and their receivers aborted."""
    findings = found("odd100-canon-0.9.0.pcap", "ENC-06")
    assert [(finding.verdict, finding.severity, finding.server) for finding in findings] == [
        ("violation", "error", 3),
        ("violation", "error", 3),
    ]
    assert all("has 100 bytes" in finding.message for finding in findings)


def test_releases_that_cannot_decode_each_other_are_reported() -> None:
    """B24: canonical/raft before v0.17.1 closes the connection on a version byte."""
    script = Script("c-0.9.0").request_vote(1, 2, 3).vote(1, 2, 2, 0)
    script.layout = "w-0.22.1"
    script.request_vote(2, 1, 4).vote(2, 1, 3, 0).append(2, 1, 4, (1, 1), command(4))
    (refused, beyond) = sorted(found(script.packets(), "ENC-13"), key=lambda finding: finding.severity, reverse=True)
    assert (refused.server, refused.peer, refused.severity) == (2, 1, "warning")
    assert "RequestVote and RequestVoteResult from server 2: it closes the connection" in refused.message
    # Server 2 could be cowsql/raft v0.20.0, which decodes such requests, or a later release.
    assert (beyond.server, beyond.peer, beyond.severity) == (1, 2, "note")
