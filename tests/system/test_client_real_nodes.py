"""Real nodes accept every client request as the table encodes it, and respond as the table specifies."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import statements
from raft_dissect.wire.client_codec import HEAD, Value, decode_response, encode_request
from raft_dissect.wire.client_table import REQUESTS, RESPONSES
from tests.support.effort import thorough
from tests.support.rig import DqliteCluster
from tests.support.rig.dqlite import DATABASE
from tests.support.rig.dqlite_client import DqliteError
from tests.support.rig.rig import PORT
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [needs_clusters(), thorough]

ANSWERS = {request.name: request.answer for request in REQUESTS}
NAMES = {response.number: response.name for response in RESPONSES}
INSERT = {"database": 0, "sql": "INSERT INTO t VALUES (?)", "parameters": (Value(1, 7),)}
PREPARED = {"database": 0, "statement": 0}
ASKED: list[tuple[str, dict[str, Any], int]] = [
    ("LEADER", {}, 0),
    ("CLIENT", {"id": 1}, 0),
    ("OPEN", {"filename": "test.db", "flags": 0, "vfs": ""}, 0),
    ("EXEC_SQL", {"database": 0, "sql": "CREATE TABLE t (v)"}, 0),
    ("EXEC_SQL", INSERT, 0),
    ("QUERY_SQL", {"database": 0, "sql": "SELECT v, 'a', 1.5, x'00', NULL FROM t"}, 0),
    ("PREPARE", {"database": 0, "sql": "INSERT INTO t VALUES (?)"}, 0),
    ("EXEC", {**PREPARED, "parameters": (Value(3, "text"),)}, 0),
    ("FINALIZE", PREPARED, 0),
    ("PREPARE", {"database": 0, "sql": "SELECT v FROM t"}, 0),
    ("QUERY", PREPARED, 0),
    ("INTERRUPT", {"database": 0}, 0),
    ("ADD", {"id": 9, "address": "10.0.0.9:9000"}, 0),
    ("PROMOTE_OR_ASSIGN", {"id": 9, "role": 1}, 0),
    ("REMOVE", {"id": 9}, 0),
    ("DUMP", {"filename": "test.db"}, 0),
    ("CLUSTER", {"format": 0}, 0),
    ("CLUSTER", {"format": 1}, 0),
    ("DESCRIBE", {"format": 0}, 0),
    ("WEIGHT", {"weight": 3}, 0),
    ("TRANSFER", {"id": 2}, 0),
]


def test_every_request_gets_the_response_in_the_table() -> None:
    reported = {}
    with DqliteCluster() as cluster:
        leader = cluster.start(2)
        with cluster.network.socket(0, socket.AF_INET, socket.SOCK_STREAM) as connection:
            connection.settimeout(20)
            connection.connect((cluster.network.ip(leader), PORT))
            connection.sendall((1).to_bytes(8, "little"))
            for name, fields, schema in ASKED:
                connection.sendall(encode_request(name, fields, schema=schema))
                type_, answer = _answer(connection)
                assert NAMES[type_] == ANSWERS[name], (name, answer)
                reported[(name, *fields.values())] = answer
    assert {name for name, _, _ in ASKED} == set(ANSWERS)
    assert reported["QUERY_SQL", 0, ASKED[5][1]["sql"]]["rows"] == (
        (Value(1, 7), Value(3, "a"), Value(2, 1.5), Value(4, b"\0"), Value(5, None)),
    )
    assert reported["DESCRIBE", 0] == {"failure_domain": 0, "weight": 0}
    assert [server["id"] for server in reported["CLUSTER", 1]["servers"]] == [1, 2]


def _answer(connection: socket.socket) -> tuple[int, dict[str, Any]]:
    head = _read(connection, HEAD.size)
    words, type_, schema, _ = HEAD.unpack(head)
    return type_, decode_response(type_, schema, _read(connection, words * 8))


def _read(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        piece = connection.recv(size - len(data))
        assert piece, "the node has closed the connection"
        data += piece
    return data


def test_a_real_lock_has_its_holder_and_real_writes_have_their_phases(tmp_path: Path) -> None:
    path = tmp_path / "lock.pcap"
    with DqliteCluster() as cluster:
        leader = cluster.start(3)
        with cluster.network.capture(path), cluster.connect(leader) as one, cluster.connect(leader) as other:
            one.open(DATABASE)
            other.open(DATABASE)
            one.execute("CREATE TABLE t (v)")
            for number in range(20):
                one.execute("INSERT INTO t VALUES (?)", number)
            one.execute("BEGIN")
            one.execute("INSERT INTO t VALUES (?)", 20)
            with pytest.raises(DqliteError):
                other.execute("UPDATE t SET v = 0")
            one.execute("COMMIT")
            other.execute("UPDATE t SET v = 0")
    found = [statement for statement in statements(str(path)) if statement.understood is not None]
    (refused,) = (statement for statement in found if statement.outcome == "failed")
    assert refused.failure is not None
    assert refused.failure.is_busy
    assert refused.locked_by is not None
    assert refused.locked_by.stream is found[0].stream
    assert refused.locked_by.is_certain
    assert refused.locked_by.sql == "INSERT INTO t VALUES (?)"
    written = [statement for statement in found if statement.write is not None]
    assert len(written) == 23  # the table, the inserts, the transaction, the update
    assert all(sum(item.waits) == pytest.approx(item.seconds) for item in written if item.waits is not None)
    assert sum(item.waits is not None for item in written) == 23
