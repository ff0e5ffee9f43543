"""The encrypted copy of a capture keeps its TCP behaviour."""

from raft_dissect.streams.segments import decode_segment
from tests.support.build.packets import Address, Connection, capture
from tests.support.build.tls_captures import sealed


def test_a_retransmission_repeats_the_ciphertext() -> None:
    connection = Connection(Address("10.0.0.1", 50000), Address("10.0.0.2", 9001))
    data = [connection.data(offset, bytes(56)) for offset in (0, 0, 56)]
    first, repeated, second = map(decode_segment, sealed(capture([*connection.opening(), *data]), None)[-3:])
    assert (repeated.sequence, repeated.data) == (first.sequence, first.data)
    assert second.sequence == first.sequence + len(first.data)
