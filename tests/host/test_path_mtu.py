"""The ClientHello that tests the path's MTU."""

import ssl
from contextlib import suppress

import pytest

from raft_dissect.host import path_mtu
from raft_dissect.host.probes import _context


@pytest.mark.parametrize("segment", [1208, 1448, 1460, 8948, 15_947])
@pytest.mark.parametrize("curve", [None, "prime256v1"], ids=["default keys", "small keys"])
def test_full_sized_segments_are_followed_by_one_that_passes_any_path(segment, curve):
    """Only its selective ACK shows that the others were lost because of their size. IPv4 guarantees 536 bytes."""
    context, hello = _context(), ssl.MemoryBIO()
    if curve:
        context.set_ecdh_curve(curve)
    path_mtu._pad(context, segment)
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello).do_handshake()
    full_sized, rest = divmod(hello.pending, segment)
    assert (full_sized > 0, 0 < rest <= 536) == (True, True)
