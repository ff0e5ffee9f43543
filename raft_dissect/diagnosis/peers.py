"""Members whose peers are down, known by their attempts to reach them: in a dead cluster no byte of Raft flows."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import listed, seconds_between
from raft_dissect.util.addresses import split
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import Unreached

_FEW = 3
"""Attempts that prove nothing yet."""
_MANY = 8
"""Attempts to reach a single host, which may come from anybody's client."""
_SHORT_SECONDS = 1.0
_WELL_KNOWN = 1024
"""Ports below it belong to other services."""
_MOST_PORTS = 3
"""Who tries more ports scans them."""
_HOW = {
    "refused": "refused",
    "unanswered": "without an answer",
    "unacknowledged": "without an acknowledgement",
    "untaken": "though nobody there takes anything",
    "unresolved": "with no machine at the address",
    "unreachable": "with no way there",
    "rejected": "rejected by a firewall",
}


def peers_down(unreached: Sequence[Unreached], tls_ports: Collection[int] = ()) -> Iterator[Finding]:
    """Hosts that try again and again to reach one port of several others; `unreached` is by hosts and addresses."""
    by_port: dict[int, list[Unreached]] = {}
    ports: dict[str | int, set[int]] = {}
    for one in unreached:
        port = int(split(one.address)[1]) if one.kind not in ("unresolved", "too_big") else 0
        if port >= _WELL_KNOWN and one.times >= _FEW and seconds_between(one.place, one.last) >= _SHORT_SECONDS:
            by_port.setdefault(port, []).append(one)
            ports.setdefault(one.sender, set()).add(port)
    for port, tried in by_port.items():
        tried = [one for one in tried if len(ports[one.sender]) <= _MOST_PORTS and one.ended is None]
        addresses = tuple(dict.fromkeys(one.address for one in tried))
        hosts = {one.sender for one in tried} | {split(address)[0] for address in addresses}
        if len(hosts) > 2 or sum(one.times for one in tried) >= _MANY:
            yield _finding(tried, addresses, len(hosts), port in tls_ports)


def _finding(tried: Sequence[Unreached], addresses: tuple[str, ...], hosts: int, sealed: bool) -> Finding:
    askers = tuple(dict.fromkeys(one.sender for one in tried))
    first, last = min(one.place for one in tried), max(one.last for one in tried)
    how = listed(tuple(dict.fromkeys(_HOW[one.kind] for one in tried)))
    needed, left = majority(hosts), hosts - len(addresses)
    alone = ", and it can get no leader until enough of them are back" if left < needed else ""
    tls = " The port carries TLS, so who leads cannot be read." if sealed else ""
    return Finding(
        "problem" if alone and hosts > 2 else "warning",
        "peers_down",
        f"{listed(askers)} {'tries' if len(askers) == 1 else 'try'} again and again to connect to {listed(addresses)}: "
        f"{sum(one.times for one in tried)} attempts in {duration(seconds_between(first, last))}, {how}. So does a "
        f"member of a Raft cluster whose peer{'s are' if len(addresses) > 1 else ' is'} down{alone}.{tls}",
        f"Look whether servers run at {listed(addresses)}, and start them.",
        (*askers, *addresses),
        tuple(one.place for one in tried)[:10],
    )
