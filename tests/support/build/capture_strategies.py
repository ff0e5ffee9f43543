"""Hypothesis strategies for captures. They are kept out of `capture_files`, which test subprocesses import."""

from __future__ import annotations

from hypothesis import strategies as st

from raft_dissect.values import Packet
from tests.support.build.capture_files import ETHERNET, SECOND


@st.composite
def packet_lists(draw: st.DrawFn, unit_ns: int) -> list[Packet]:
    """Packets of any size and time that a file with this time unit can hold."""
    contents = draw(st.lists(st.tuples(st.binary(max_size=70), st.integers(0, 2**32 - 1)), max_size=8))
    fractions = st.integers(0, SECOND // unit_ns - 1)
    return [
        Packet(data, seconds * SECOND + draw(fractions) * unit_ns, ETHERNET, len(data) + number, number)
        for number, (data, seconds) in enumerate(contents, start=1)
    ]


CHUNK_SIZES = st.lists(st.integers(1, 100), min_size=1, max_size=5)
