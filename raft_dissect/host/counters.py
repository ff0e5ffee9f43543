"""Reads the kernel's counters of lost packets. A capture shows that packets are lost, but only these show why."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.values.host import KernelCounters

if TYPE_CHECKING:
    from raft_dissect.capture.interfaces.netlink import Link


def kernel_counters(link: Link, proc: Path = Path("/proc")) -> KernelCounters:
    """Return the totals of an interface and of the current network namespace. Those that the kernel lacks are 0."""
    tables = proc / "thread-self/net"
    protocols = _by_protocol(_rows(tables / "snmp") + _rows(tables / "netstat"))
    neighbours = (_rows(tables / "stat" / name) for name in ("arp_cache", "ndisc_cache"))
    return KernelCounters(
        ifindex=link.ifindex,
        carrier_losses=link.carrier_losses,
        interface_errors=link.errors,
        bad_checksums=int(protocols.get(("Tcp:", "InCsumErrors"), 0)),
        ipsec_drops=sum(int(row[-1]) for row in _rows(tables / "xfrm_stat")),
        reverse_path_drops=int(protocols.get(("TcpExt:", "IPReversePathFilter"), 0)),
        neighbour_overflows=sum(_per_cpu(rows, "table_fulls") for rows in neighbours),
    )


def conntrack_percent(proc: Path = Path("/proc")) -> int:
    """Return how full the connection tracking table is; 0 if there is none, or if it has no limit."""
    with suppress(OSError, ZeroDivisionError):
        used, most = (int((proc / f"sys/net/netfilter/nf_conntrack_{name}").read_text()) for name in ("count", "max"))
        return 100 * used // most
    return 0


def _rows(path: Path) -> list[list[str]]:
    with suppress(OSError):
        return [line.split() for line in path.read_text().splitlines()]
    return []


def _by_protocol(rows: list[list[str]]) -> dict[tuple[str, str], str]:
    """Parse pairs of lines that begin with a protocol: one has the names, and the next the values."""
    pairs = zip(rows[::2], rows[1::2], strict=False)
    return {(names[0], name): value for names, values in pairs for name, value in zip(names, values, strict=False)}


def _per_cpu(rows: list[list[str]], name: str) -> int:
    """Add up a column of a table that has a header, and a line of hexadecimal numbers for each CPU."""
    return sum(int(dict(zip(rows[0], row, strict=False)).get(name, "0"), 16) for row in rows[1:])
