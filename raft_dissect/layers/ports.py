"""Bind TCP ports to the C-Raft layers in Scapy."""

from __future__ import annotations

from scapy.layers.inet import TCP
from scapy.packet import bind_top_down, split_bottom_up, split_top_down

from raft_dissect.layers.base import LAYERS, Raft
from raft_dissect.layers.clients import DqliteResponse


def bind(port: int, *ports: int) -> None:
    """Bind TCP ports to C-Raft: their traffic is dissected as C-Raft, and new packets use the first port.

    `TCP() / RequestVote()` gets `port` as its destination, and `TCP() / DqliteResponse()` as its source. The binding
    overrides Scapy's own, such as HTTP on dqlite's default port 8080. Raises ValueError for an invalid port.
    """
    chosen = checked(port, *ports)
    unbind(*chosen)
    mine = [({side: number}, Raft) for number in chosen for side in ("dport", "sport")]
    TCP.payload_guess = [*mine, *TCP.payload_guess]
    _bind_for_building()


def unbind(port: int, *ports: int) -> None:
    """Undo `bind`. Ports that are not bound are ignored.

    Raises ValueError for an invalid port.
    """
    for number in checked(port, *ports):
        split_bottom_up(TCP, Raft, dport=number)
        split_bottom_up(TCP, Raft, sport=number)
    _bind_for_building()


def _bind_for_building() -> None:
    """Make new packets use the most recently bound port, if any port is still bound."""
    port = next((fields["dport"] for fields, layer in TCP.payload_guess if layer is Raft and "dport" in fields), None)
    for layer in LAYERS:
        split_top_down(TCP, layer)
        if port is not None:
            bind_top_down(TCP, layer, {"sport" if layer is DqliteResponse else "dport": port})


def checked(*ports: int) -> tuple[int, ...]:
    """Return the ports unchanged. Raises ValueError for an invalid port."""
    for port in ports:
        if not isinstance(port, int):
            raise ValueError(f"a TCP port must be an integer, not {port!r}")
        if not 0 < port < 1 << 16:
            raise ValueError(f"{port} is not a valid TCP port")
    return ports
