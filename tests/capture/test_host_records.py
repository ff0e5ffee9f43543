"""How an inspection is read from a capture."""

import pytest

from raft_dissect.capture.process_records import decode_record, encode_record
from raft_dissect.values import Place, TimePassed
from tests.support.build.hosts import host, inspected


@pytest.mark.parametrize(
    "record",
    [
        "",
        "[]",
        '{"members":[{}]}',
        '{"term":"1"}',
        '{"term":true}',
        '{"probes":[{"address":"a","outcome":"new"}]}',
        '{"blocking_file":"\\u001b[2J"}',
        "[" * 60_000,
    ],
    ids=range(8),
)
def test_a_damaged_record_is_skipped(record):
    assert decode_record(b"inspected " + record.encode(), Place(5, 0)) == TimePassed(5)


def test_a_record_of_a_later_release_keeps_its_known_facts():
    event = inspected(host(2, probes={}))
    assert decode_record(encode_record(event).replace(b"{", b'{"later":1,'), event.place) == event
