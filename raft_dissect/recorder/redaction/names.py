"""Lets the rebuilders of `anonymous` keep every address."""

from __future__ import annotations


class Unchanged:
    """The `Names` that map each address to itself."""

    def host(self, address: bytes) -> bytes:
        return address

    mac = advertised = host
