"""An identity mapping, with which the message rebuilders of `anonymous` leave addresses unchanged."""

from __future__ import annotations


class Unchanged:
    """The `Names` that map each address to itself."""

    def host(self, address: bytes) -> bytes:
        return address

    mac = advertised = host
