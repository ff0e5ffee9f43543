"""Addresses as servers advertise them: `host:port`, `[host]:port`, or a host alone."""

from __future__ import annotations

from functools import lru_cache

MAC_BYTES = 6
_DEFAULT_PORT = "8080"
"""C-Raft's default for an address without a port."""


@lru_cache(maxsize=256)
def split(address: str) -> tuple[str, str]:
    """Return the host, without IPv6 brackets, and the port of an address. IPv6 has a port only after brackets."""
    host, colon, port = address.rpartition(":")
    if not colon or (":" in host and not host.endswith("]")):
        return address.strip("[]"), _DEFAULT_PORT
    return host.strip("[]"), port


@lru_cache(maxsize=256)
def port_number(address: str) -> int | None:
    """Return the port of an address; None if it has no valid one."""
    port = split(address)[1]
    return int(port) if address and is_place(address) and port.isascii() and port.isdigit() and len(port) < 6 else None


def is_place(address: str) -> bool:
    """Whether it is possible to connect to an address. LXD's first server advertises `1` until it restarts."""
    return not address.isdigit()


def is_literal(host: str) -> bool:
    """Whether a host is an IP address, and not a name."""
    return ":" in host or host.replace(".", "").isdigit()


def canonical(host: str) -> str:
    """Return a host as packets show it: an IPv6 address compressed, in lower case and without a zone."""
    if ":" not in host:
        return host
    from ipaddress import IPv6Address  # imported lazily: start-up time

    try:
        address = IPv6Address(host.partition("%")[0])
    except ValueError:
        return host
    return str(address.ipv4_mapped or address)


def is_link_local(host: str) -> bool:
    """Whether a canonical host is the kind of IPv6 address that every interface has in addition to its real ones."""
    return host.startswith("fe80:")


def is_loopback(host: str) -> bool:
    """Whether a host is a loopback IP address."""
    return host.startswith("127.") or host == "::1"


def subnet(host: str) -> str:
    """Return an IP address without its last part. A capture has no netmasks, so this approximates its subnet."""
    return host.rpartition(":" if ":" in host else ".")[0]
