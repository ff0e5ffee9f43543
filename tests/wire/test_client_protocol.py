"""dqlite's client protocol: every message decodes to its last byte and encodes back."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as some

from raft_dissect.wire.client_codec import (
    Value,
    decode_cut,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)
from raft_dissect.wire.client_rows import rows_in
from raft_dissect.wire.client_table import REQUESTS
from raft_dissect.wire.errors import MalformedError
from tests.support.build.client_messages import BY_NAME, MESSAGES
from tests.support.build.clients import DONE, KINDS, LXD, stream_messages
from tests.support.effort import few
from tests.support.paths import PCAPS


@pytest.mark.parametrize(
    ("name", "body", "fields"), MESSAGES, ids=lambda value: value if isinstance(value, str) else ""
)
def test_a_message_has_the_fields_that_the_protocol_gives_it(name: str, body: bytes, fields: dict[str, Any]) -> None:
    is_request = BY_NAME[name] in REQUESTS
    decode, encode = (decode_request, encode_request) if is_request else (decode_response, encode_response)
    assert decode(BY_NAME[name].number, 0, body) == fields
    assert encode(name, fields)[8:] == body
    assert encode(name, fields)[:8] == (len(body) // 8 | BY_NAME[name].number << 32).to_bytes(8, "little")


def test_every_message_of_the_table_is_covered() -> None:
    assert {name for name, _, _ in MESSAGES} == set(BY_NAME)


def test_many_parameters_have_a_longer_count() -> None:
    """Schema 1, since dqlite 1.12."""
    fields = {"database": 0, "sql": "x", "parameters": tuple(Value(1, number) for number in range(300))}
    body = encode_request("EXEC_SQL", fields, schema=1)[8:]
    assert body[16:21] == (300).to_bytes(4, "little") + b"\1"
    assert len(body) == 8 + 8 + 304 + 300 * 8
    assert decode_request(8, 1, body) == fields


@pytest.mark.parametrize(
    ("file", "port", "messages"),
    [(LXD, 8443, 622), (KINDS, 9000, 81), (str(PCAPS / "dq1-dqlite-1.18.6.node4.pcap"), 9000, 182)],
)
def test_messages_of_real_clients_decode_to_their_last_byte_and_encode_back(
    file: str, port: int, messages: int
) -> None:
    count = 0
    for requests, responses in stream_messages(file, port):
        for type_, schema, body in requests:
            fields = decode_request(type_, schema, body)
            encoded = encode_request(type_, fields, schema=schema)[8:]
            count += 1
            # go-dqlite leaves uninitialized memory in the padding after the parameter types.
            assert len(encoded) == len(body)
            assert decode_request(type_, schema, encoded) == fields
            assert encoded == body or "parameters" in fields
        for type_, schema, body in responses:
            fields = decode_response(type_, schema, body)
            assert encode_response(type_, fields, schema=schema)[8:] == body
            count += 1
            if type_ == BY_NAME["ROWS"].number:
                assert rows_in(body) == (len(fields["rows"]), fields["end"] != DONE)
    assert count == messages


VALUES = some.one_of(
    some.builds(Value, some.sampled_from([1, 9]), some.integers(-(2**63), 2**63 - 1)),
    some.builds(Value, some.just(2), some.floats(allow_nan=False)),
    some.builds(Value, some.sampled_from([3, 10]), some.text(some.characters(exclude_characters="\0", codec="utf-8"))),
    some.builds(Value, some.just(4), some.binary(max_size=20)),
    some.just(Value(5, None)),
    some.builds(Value, some.just(11), some.booleans()),
)


@few(15)
@given(some.sampled_from([1, 2, 15, 16, 17]).flatmap(lambda n: some.lists(some.tuples(*[VALUES] * n), max_size=4)))
def test_rows_of_any_values_round_trip(rows: list[tuple[Value, ...]]) -> None:
    """The types of 16 columns fill a word."""
    columns = tuple(f"c{number}" for number in range(len(rows[0]) if rows else 3))
    fields = {"columns": columns, "rows": tuple(rows), "end": DONE}
    body = encode_response("ROWS", fields)[8:]
    assert decode_response(7, 0, body) == fields
    assert rows_in(body) == (len(rows), False)


@pytest.mark.parametrize(
    ("name", "body", "fields"), MESSAGES, ids=lambda value: value if isinstance(value, str) else ""
)
def test_a_truncated_message_is_refused_or_is_another_message(name: str, body: bytes, fields: dict[str, Any]) -> None:
    """Truncation raises only MalformedError, and the fields read from a truncated message are correct."""
    is_request = BY_NAME[name] in REQUESTS
    for end in range(len(body)):
        with suppress(MalformedError):
            (decode_request if is_request else decode_response)(BY_NAME[name].number, 0, body[:end])
        if next(iter(fields), "") == "code" or name != "FAILURE":  # the other forms of FAILURE are known by their end
            for key, value in decode_cut(is_request, BY_NAME[name].number, 0, body[:end]).items():
                assert value == fields.get(key, value) or str(fields[key]).startswith(value)


@settings(max_examples=200, deadline=None)
@given(some.integers(0, 20), some.integers(0, 2), some.binary(max_size=80))
def test_any_bytes_are_decoded_or_refused(type_: int, schema: int, body: bytes) -> None:
    for decode in (decode_request, decode_response):
        with suppress(MalformedError):
            decode(type_, schema, body)
    with suppress(MalformedError):
        rows_in(body)
