"""The client events of the stream engine, including for captures with missing data."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture import open_capture
from raft_dissect.values import Packet
from raft_dissect.values.clients import ClientClosed, ClientExchange, ClientGap
from raft_dissect.wire.client_codec import Value, encode_request, encode_response
from raft_dissect.wire.table import HTTP_UPGRADE_RESPONSE
from tests.support.build.clients import DONE, LXD, MORE, Dialogue, client_events, names, summarized
from tests.support.build.growth import steps
from tests.support.build.packets import SECOND, capture
from tests.support.captures import run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Sequence

LEADER = encode_request("LEADER", {})
SERVER = encode_response("SERVER", {"id": 1, "address": "10.0.0.2:9001"})
EMPTY = encode_response("EMPTY", {})


def rows(*numbers: int, end: int = DONE) -> bytes:
    return encode_response("ROWS", {"columns": ("n",), "rows": tuple((Value(1, n),) for n in numbers), "end": end})


QUERY = encode_request("QUERY_SQL", {"database": 0, "sql": "SELECT n FROM t"})


def test_each_request_has_its_response() -> None:
    dialogue = Dialogue().send(LEADER).answer(SERVER).execute("INSERT INTO t VALUES (1)")
    events = client_events(dialogue.packets())
    assert names(events) == [("LEADER", "SERVER"), ("EXEC_SQL", "RESULT")]
    assert isinstance(events[-1], ClientClosed)
    assert events[-1].reason == "capture_end"


def test_the_first_request_keeps_its_place() -> None:
    """CLIENT first looks like a Raft handshake, so it is identified only after its response."""
    client = encode_request("CLIENT", {"id": 1})
    welcome = encode_response("WELCOME", {"heartbeat_timeout": 15000})
    events = client_events(Dialogue().send(client).answer(welcome).send(LEADER).answer(SERVER).packets())
    assert names(events) == [("CLIENT", "WELCOME"), ("LEADER", "SERVER")]


@pytest.mark.parametrize("sizes", [(1,), (7, 8), (8, 1448), (9,), (13, 1, 40)])
def test_segments_may_end_anywhere(sizes: Sequence[int]) -> None:
    dialogue = Dialogue(opened=False)
    dialogue.frames = dialogue.connection.opening()
    dialogue.send((1).to_bytes(8, "little") + LEADER, sizes)
    dialogue.answer(SERVER, sizes[0]).send(QUERY, sizes).answer(rows(1, 2), sizes[-1])
    (leader, query, _) = client_events(dialogue.packets())
    assert names([leader, query]) == [("LEADER", "SERVER"), ("QUERY_SQL", "ROWS")]
    assert isinstance(query, ClientExchange)
    assert query.response is not None
    assert query.response.fields["rows"] == ((Value(1, 1),), (Value(1, 2),))


def test_rows_may_come_in_several_responses() -> None:
    events = client_events(
        Dialogue().send(QUERY).answer(rows(1, end=MORE) + rows(2, end=MORE)).answer(rows(3)).packets()
    )
    assert [event.is_last for event in events if isinstance(event, ClientExchange)] == [False, False, True]


def test_an_interrupted_query_and_its_interrupt_get_the_same_response() -> None:
    interrupt = encode_request("INTERRUPT", {"database": 0})
    dialogue = Dialogue().send(QUERY).answer(rows(1, end=MORE)).send(interrupt).answer(rows(2, end=MORE)).answer(EMPTY)
    events = client_events(dialogue.execute("BEGIN").packets())
    assert names(events) == [
        ("QUERY_SQL", "ROWS"),
        ("QUERY_SQL", "ROWS"),
        ("QUERY_SQL", "EMPTY"),
        ("INTERRUPT", "EMPTY"),
        ("EXEC_SQL", "RESULT"),
    ]


def test_a_connection_that_began_before_the_capture_is_synchronized() -> None:
    """Wherever the capture starts, exactly those exchanges are found whose request and response are both in it."""
    dialogue = Dialogue(opened=False)
    exchanges = []
    for number in range(6):
        begun = len(dialogue.frames)
        sql = f"UPDATE t SET v = {number}"
        dialogue.send(encode_request("EXEC_SQL", {"database": 0, "sql": sql}), (8, 1448))
        dialogue.answer(encode_response("RESULT", {"last_insert_id": 3, "rows_affected": 1}))
        exchanges.append((begun, sql))
    packets = dialogue.packets()
    for begin in range(len(packets)):
        found = [e.request.fields["sql"] for e in client_events(packets[begin:]) if isinstance(e, ClientExchange)]
        assert found == [sql for begun, sql in exchanges if begun >= begin], f"from frame {begin + 1}"


def test_statement_ids_do_not_swap_client_and_server() -> None:
    """STMT followed by QUERY without values has the shape of EXEC followed by RESULT in the opposite direction."""
    dialogue = Dialogue(opened=False)
    dialogue.answer(encode_response("STMT", {"database": 0, "statement": 1, "n_parameters": 0}))
    query = encode_request("QUERY", {"database": 0, "statement": 1, "parameters": ()})
    dialogue.send(query).answer(rows(1)).send(query).answer(rows(2))
    events = client_events(dialogue.packets())
    assert names(events) == [("QUERY", "ROWS"), ("QUERY", "ROWS")]


def test_a_lost_packet_costs_only_its_own_exchange() -> None:
    """Each packet in turn is omitted but acknowledged. No exchange is wrong, and all others are present."""
    dialogue = Dialogue()
    for number in range(5):
        dialogue.execute(f"INSERT INTO t VALUES ({number})", changed=number)
    whole = summarized(client_events(dialogue.packets()))
    assert len(whole) == 5
    for lost in range(4, len(dialogue.frames)):
        packets = capture([frame for number, frame in enumerate(dialogue.frames) if number != lost], step_ns=SECOND)
        events = client_events(packets)
        found = {request: response for _, request, _, _, *response in summarized(events)}
        right = {request: response for _, request, _, _, *response in whole}
        assert len([request for request, response in found.items() if response]) >= 4, f"without frame {lost + 1}"
        for request, response in found.items():
            assert request in right
            assert not response or response[:2] == right[request][:2]
        if lost < len(dialogue.frames) - 2:  # no packet of the same stream follows the last ones
            assert any(isinstance(event, ClientGap) for event in events)


def test_a_short_snaplen_leaves_the_beginning_of_statements() -> None:
    dialogue = Dialogue().execute("SELECT 1").execute("UPDATE t SET v = 'something long' WHERE id = 5")
    packets = [p._replace(data=p.data[:90]) for p in dialogue.packets()]
    exchanges = [event for event in client_events(packets) if isinstance(event, ClientExchange)]
    assert [exchange.request.fields.get("sql") for exchange in exchanges] == ["SELECT 1", "UPDATE t SET v = 'so"]
    assert [exchange.request.missing > 0 for exchange in exchanges] == [False, True]


def test_raft_and_other_traffic_yields_no_client_events() -> None:
    for file in ("s1-canon-0.9.0.pcap", "s1-mid-cowsql-0.22.1.mid.pcap", "noise-canon-0.18.1.pcap"):
        with open_capture([str(PCAPS / file)]) as opened:
            packets = [item for item in opened if isinstance(item, Packet)]
        assert [name for name in names(client_events(packets)) if name[0] not in ("LEADER", "CLIENT")] == []


def test_parsing_clients_does_not_affect_raft() -> None:
    with open_capture([str(PCAPS / "dq1-dqlite-1.18.6.pcap")]) as opened:
        packets = [item for item in opened if isinstance(item, Packet)][:1500]
    alone, both = run(packets), run(packets, clients=True)
    assert [(m.name, m.place, m.header) for m in both.messages] == [(m.name, m.place, m.header) for m in alone.messages]
    assert both.statistics.streams == alone.statistics.streams


def test_hostile_bytes_of_a_client_do_no_harm() -> None:
    random = Random(1)
    with open_capture([LXD]) as opened:
        packets = [item for item in opened if isinstance(item, Packet)][:120]
    for _ in range(40):
        changed = list(packets)
        for place in random.sample(range(len(packets)), 5):
            data = bytearray(packets[place].data)
            data[random.randrange(54, len(data)) if len(data) > 54 else 0] = random.randrange(256)
            changed[place] = packets[place]._replace(data=bytes(data))
        client_events(changed)


@pytest.mark.parametrize("sizes", [(1448,), (8, 1448)])
def test_a_report_knows_a_client_whose_connection_began_before(sizes: Sequence[int]) -> None:
    """A report does not parse clients. Go sends header and body separately."""
    dialogue = Dialogue(opened=False).send(
        encode_request("EXEC_SQL", {"database": 0, "sql": "INSERT INTO t VALUES (1)"}), sizes
    )
    packets = dialogue.answer(encode_response("RESULT", {"last_insert_id": 1, "rows_affected": 1})).packets()
    assert run(packets).statistics.streams == {"dqlite_client": 1}


def test_a_client_may_come_through_an_http_upgrade() -> None:
    """As in LXD, where a program takes the connection over from HTTP."""
    dialogue = Dialogue(opened=False)
    dialogue.frames = dialogue.connection.opening()
    dialogue.send(b"GET /internal/database HTTP/1.1\r\nHost: a\r\nUpgrade: dqlite\r\n\r\n").answer(
        HTTP_UPGRADE_RESPONSE
    )
    dialogue.send((1).to_bytes(8, "little")).send(LEADER).answer(SERVER).execute("BEGIN")
    assert names(client_events(dialogue.packets())) == [("LEADER", "SERVER"), ("EXEC_SQL", "RESULT")]


def test_messages_that_identify_no_client_take_linear_time() -> None:
    """Both sides send responses, so the connection is never recognized, and its messages stay queued."""

    def work(count: int) -> int:
        dialogue = Dialogue(opened=False)
        for _ in range(count):
            dialogue.send(SERVER).answer(SERVER)
        packets = dialogue.packets()
        return steps(lambda: client_events(packets))

    assert work(400) < 4.3 * work(100)
