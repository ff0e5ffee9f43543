"""Integers in bytes, as compiled and uncompiled code reads them."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raft_dissect.util import octets


@given(st.binary(min_size=8, max_size=24), st.data())
def test_integers_match_pythons_own_decoding(data: bytes, chosen: st.DataObject) -> None:
    at = chosen.draw(st.integers(0, len(data) - 8))
    assert octets.u32be(data, at) == int.from_bytes(data[at : at + 4], "big")
    assert octets.u64be(data, at) == int.from_bytes(data[at : at + 8], "big")
    assert octets.u32le(data, at) == int.from_bytes(data[at : at + 4], "little")
    assert octets.u64le(data, at) == int.from_bytes(data[at : at + 8], "little")


def test_reading_beyond_the_end_is_an_error() -> None:
    for read, size in ((octets.u32be, 4), (octets.u64be, 8), (octets.u32le, 4), (octets.u64le, 8)):
        with pytest.raises(IndexError):
            read(bytes(size), 1)


def test_the_word_sum_is_that_of_rfc_1071() -> None:
    example = bytes.fromhex("ff 0001 f203 f4f5 f6f7")  # section 3, after one more byte
    assert octets.word_sum(example, 1, 8) == 0xDDF2
    assert octets.word_sum(example, 1, 3) == 0x0001 + 0xF200


@pytest.mark.parametrize(("to", "at", "size"), [(3, 0, 2), (0, 3, 2), (-1, 0, 1), (0, -1, 1), (0, 0, -1)])
def test_copying_beyond_an_end_is_an_error(to: int, at: int, size: int) -> None:
    with pytest.raises(IndexError):
        octets.copy(bytearray(4), to, bytes(4), at, size)
