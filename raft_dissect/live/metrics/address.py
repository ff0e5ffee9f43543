"""Parses the `[ADDR]:PORT` argument of `--metrics`."""

from __future__ import annotations

import ipaddress
import re
from typing import NamedTuple

LOOPBACK = "127.0.0.1"
_FORM = re.compile(r"(?:(?P<plain>[^:\[\]]*)|\[(?P<bracketed>[^\[\]]*)\]):(?P<port>[0-9]{1,5})")
_NAME = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_.])?")


class Address(NamedTuple):
    host: str
    """An IPv4 or IPv6 address, or a host name."""
    port: int
    """0 lets the system choose a free port."""

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        """Whether only local programs can connect, judged without DNS."""
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower().rstrip(".") == "localhost"


def parse_address(text: str) -> Address:
    """Parse `[ADDR]:PORT`. ADDR defaults to 127.0.0.1, and an IPv6 address is written in brackets.

    Raises ValueError with a one-line message for the user.
    """
    match = _FORM.fullmatch(text)
    if match is None:
        raise ValueError(f"invalid address {text!r}; use :9290, 192.0.2.1:9290 or [::1]:9290")
    port = int(match["port"])
    if port > 65535:
        raise ValueError(f"invalid TCP port: {port}")
    if match["bracketed"] is not None:
        if not _is_ip(match["bracketed"], 6):
            raise ValueError(f"invalid IPv6 address: {match['bracketed']!r}")
        return Address(match["bracketed"], port)
    host = match["plain"] or LOOPBACK
    if not _is_ip(host, 4) and (not _NAME.fullmatch(host) or host.replace(".", "").isdigit()):
        raise ValueError(f"invalid IPv4 address or host name: {host!r}")
    return Address(host, port)


def _is_ip(text: str, version: int) -> bool:
    try:
        return ipaddress.ip_address(text).version == version
    except ValueError:
        return False
