"""Responses to dqlite's `Cluster` request become member lists, even if clients are not parsed."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

import pytest

from raft_dissect import Dissection
from raft_dissect.values import Endpoint, Member, MemberList
from tests.support import captures
from tests.support.build.clients import Dialogue
from tests.support.build.packets import SERVER, Address, Connection, capture
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.values import Packet

SECOND = 1_000_000_000
REAL = str(TEST_DATA / "members" / "go-dqlite.pcap.xz")
REQUEST = struct.pack("<IBBHQ", 1, 16, 0, 0, 1)
SERVERS = ((1, "10.0.0.1:9000", 0), (2**64 - 2, "[fd00::2]:9000", 1), (3, "db-3.example:9000", 2))
MEMBERS = (
    Member("10.0.0.1:9000", "voter", 1),
    Member("[fd00::2]:9000", "standby", 2**64 - 2),
    Member("db-3.example:9000", "spare", 3),
)


def response(servers: Sequence[tuple[int, str, int]] = SERVERS, *, roles: bool = True) -> bytes:
    body = struct.pack("<Q", len(servers))
    for id_, address, role in servers:
        body += struct.pack("<Q", id_) + address.encode() + bytes(8 - len(address) % 8)
        body += struct.pack("<Q", role) if roles else b""
    return struct.pack("<IBBH", len(body) // 8, 3, 0, 0) + body


def lists(packets: Sequence[Packet]) -> list[MemberList]:
    """The lists in some packets, which must be the same on the fast and the slow path, with and without clients."""
    plain, with_clients = (
        [event for event in captures.run(packets, clients=clients).events if isinstance(event, MemberList)]
        for clients in (False, True)
    )
    assert plain == with_clients
    return plain


@pytest.mark.parametrize("opened", [True, False])
@pytest.mark.parametrize("statements", [0, 3])
def test_response_gives_members_place_and_responder(opened: bool, statements: int) -> None:
    dialogue = Dialogue(opened=opened)
    for _ in range(statements):
        dialogue.execute("DELETE FROM t")
    (found,) = lists(dialogue.send(REQUEST).answer(response()).packets())
    assert found.members == MEMBERS
    assert found.place is not None
    assert found.place.frame == len(dialogue.frames)
    assert found.responder == Endpoint(SERVER.host, SERVER.port)


def test_old_format_has_no_roles() -> None:
    (found,) = lists(Dialogue().send(REQUEST).answer(response(roles=False)).packets())
    assert found.members == tuple(member._replace(role=None) for member in MEMBERS)


def large_cluster() -> Dialogue:
    servers = [(number, f"10.0.0.{number}:8443", 2) for number in range(1, 101)]
    return Dialogue().execute("DELETE FROM t").send(REQUEST).answer(response(servers))


@pytest.mark.parametrize("copies", [1, 2])
def test_list_of_a_large_cluster_spans_segments(copies: int) -> None:
    (found,) = lists(capture(frame for frame in large_cluster().frames for _ in range(copies)))
    assert [member.id for member in found.members] == list(range(1, 101))


def test_list_with_a_missing_segment_is_dropped() -> None:
    dialogue = large_cluster()
    del dialogue.frames[-2]
    assert lists(dialogue.packets()) == []


def test_unchanged_list_is_repeated_every_ten_seconds() -> None:
    dialogue = Dialogue()
    for _ in range(11):
        dialogue.send(REQUEST).answer(response())
    found = lists(capture(dialogue.frames, step_ns=SECOND))
    assert [item.place.frame for item in found if item.place] == [6, 16, 26]


def test_every_change_is_emitted_but_not_a_retransmitted_old_list() -> None:
    dialogue = Dialogue().send(REQUEST).answer(response())
    first = dialogue.frames[-1]
    dialogue.send(REQUEST).answer(response(SERVERS[:2]))
    dialogue.frames.append(first)
    dialogue.send(REQUEST).answer(response(SERVERS[:2])).send(REQUEST).answer(response())
    assert [len(member_list.members) for member_list in lists(dialogue.packets())] == [3, 2, 3]


def test_each_responder_has_its_own_list() -> None:
    talks = [Dialogue(connection=Connection(server=Address(host, 9000))) for host in ("10.0.0.1", "10.0.0.3")]
    frames = [frame for dialogue in talks for frame in dialogue.send(REQUEST).answer(response()).frames]
    assert [str(member_list.responder) for member_list in lists(capture(frames))] == ["10.0.0.1:9000", "10.0.0.3:9000"]


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(response() + bytes(8), id="followed by more"),
        pytest.param(response()[:8] + struct.pack("<Q", 4) + response()[16:], id="wrong count"),
        pytest.param(response([]), id="no members"),
        pytest.param(response([(1, "a:1", 3)]), id="unknown role"),
        pytest.param(response([(0, "a:1", 0)]), id="id zero"),
        pytest.param(response([(1, "a:1", 0), (1, "b:1", 0)]), id="duplicate id"),
        pytest.param(response([(1, "", 0)]), id="no address"),
        pytest.param(response([(1, "\x1b[2J", 0)]), id="control characters"),
    ],
)
def test_similar_bytes_are_no_list(data: bytes) -> None:
    assert lists(Dialogue(opened=False).execute("DELETE FROM t").send(REQUEST).answer(data).packets()) == []


def test_a_client_sends_no_list() -> None:
    assert lists(Dialogue().execute("DELETE FROM t").send(response()).packets()) == []


def test_real_go_dqlite_cluster() -> None:
    found = [event for event in Dissection(REAL) if isinstance(event, MemberList)]
    assert {(member.address, member.role) for member in found[0].members} == {
        (f"10.55.0.{number}:9000", "voter") for number in (1, 2, 3)
    }


@pytest.mark.parametrize("command", ["report", "health", "events", "audit", "messages", "ladder", "sql", "databases"])
def test_commands_accept_a_list_beside_raft(command: str) -> None:
    outcome = run(command, REAL)
    assert outcome.code in (0, 10, 12)
    assert "Traceback" not in outcome.err
