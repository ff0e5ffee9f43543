"""Normalizes the addresses by which packets, handshakes and configurations refer to the same server."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_literal, is_loopback, is_place, port_number, split
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.values import Stream
    from raft_dissect.wire import ConfigurationServer


def with_unroutable_address(servers: Sequence[ConfigurationServer]) -> list[ConfigurationServer]:
    """Return the servers in a configuration whose address is a loopback or wildcard address.

    Other hosts cannot reach such an address. The result is empty if all servers have such addresses, because the
    servers then share a host or reach each other through local proxies.
    """
    found = [server for server in servers if _is_own(split(server.address)[0])]
    return found if len(found) < len(servers) else []


def _is_own(host: str) -> bool:
    return is_loopback(host) or host in ("localhost", "0.0.0.0", "::")


def port_of(stream: Stream) -> int | None:
    """Return the listening port of a stream's sender; None if unknown, or if the sender advertises a different host."""
    address = "" if stream.handshake is None else stream.handshake.address
    host = split(address)[0]
    return None if is_literal(host) and host != stream.source.host else port_number(address)


def configured_key(address: str, stream: Stream) -> str | None:
    """Return an advertised address as a lookup key; None if it may mean different hosts to different servers."""
    host, port = split(address)
    if not is_place(address) or not is_literal(host) or (is_loopback(host) and not is_loopback(stream.source.host)):
        return None
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def keys_of(stream: Stream) -> list[str]:
    """Return the known listening addresses of both ends of a stream, as lookup keys."""
    keys = [str(stream.destination)]
    port = port_of(stream)
    if port is not None:
        keys.append(str(Endpoint(stream.source.host, port)))
    if stream.handshake is not None and stream.handshake.address:
        key = configured_key(stream.handshake.address, stream)
        if key is not None:
            keys.append(key)
    return keys
