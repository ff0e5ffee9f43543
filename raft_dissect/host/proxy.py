"""Checks whether LXD or Incus has an HTTPS proxy for its peers, which affects forwarded API requests but not Raft.

Invariant: no value from the environment leaves this module, because a proxy's URL may contain a password.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_loopback, split

if TYPE_CHECKING:
    from collections.abc import Iterable


def has_proxy_for(pid: int, addresses: Iterable[str]) -> bool:
    """Whether a process's environment has a proxy that does not exempt all these addresses; False if unreadable."""
    with suppress(OSError):
        lines = Path(f"/proc/{pid}/environ").read_text(errors="replace").split("\0")
        variables = dict(line.partition("=")[::2] for line in lines)
        if variables.get("HTTPS_PROXY") or variables.get("https_proxy"):
            patterns = (variables.get("NO_PROXY") or variables.get("no_proxy", "")).lower().replace(",", " ").split()
            remote = (address.lower() for address in addresses if not is_loopback(split(address)[0]))
            return not all(any(_exempts(pattern, address) for pattern in patterns) for address in remote)
    return False


def _exempts(pattern: str, address: str) -> bool:
    """Match a host, an address, a domain or a network. Releases differ in the forms that they accept, so all count."""
    host = split(address)[0]
    with suppress(ValueError):
        return ip_address(host) in ip_network(pattern.strip("[]"), strict=False)
    return pattern in ("*", address) or f".{host}".endswith(f".{pattern.lstrip('*.')}")
