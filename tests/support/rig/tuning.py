"""Kernel settings from tuning and hardening guides. None is a fault, but each changes what a capture shows."""

from __future__ import annotations

import random

_TUNINGS = {
    # Guides open the whole range from 1024. Its lower part has the clients' ports below those of the servers.
    "low-ports": ("ipv4/ip_local_port_range=1024 8000",),
    "no-timestamps": ("ipv4/tcp_timestamps=0",),
    "no-sack": ("ipv4/tcp_sack=0", "ipv4/tcp_dsack=0"),
    "few-retries": ("ipv4/tcp_retries2=5", "ipv4/tcp_syn_retries=2", "ipv4/tcp_synack_retries=2"),
    "forwarding": ("ipv4/ip_forward=1", "ipv6/conf/all/forwarding=1"),
    "nonlocal-bind": ("ipv4/ip_nonlocal_bind=1", "ipv6/ip_nonlocal_bind=1"),
    "ecn": ("ipv4/tcp_ecn=1",),
    "syn-cookies": ("ipv4/tcp_syncookies=2",),
    "other-ttl": ("ipv4/ip_default_ttl=128", "ipv6/conf/eth0/hop_limit=128"),
    "strict-paths": ("ipv4/conf/all/rp_filter=1", "ipv4/conf/all/arp_ignore=1", "ipv4/conf/all/arp_announce=2"),
    "large-buffers": ("ipv4/tcp_rmem=4096 1048576 67108864", "ipv4/tcp_wmem=4096 1048576 67108864"),
    "short-neighbours": ("ipv4/neigh/eth0/base_reachable_time_ms=3000", "ipv6/neigh/eth0/base_reachable_time_ms=3000"),
    "bbr": ("ipv4/tcp_congestion_control=bbr", "ipv4/tcp_slow_start_after_idle=0"),
    "reused-ports": ("ipv4/tcp_tw_reuse=1", "ipv4/tcp_fin_timeout=5"),
}
_ON_ODD_HOSTS = frozenset({"other-ttl"})
"""These matter only if the hosts differ."""


def drawn(seed: int | str) -> str:
    """Return the names of about half of the tunings, separated by spaces."""
    chance = random.Random(f"tuning {seed}")
    return " ".join(name for name in _TUNINGS if chance.random() < 0.5)


def settings(tuning: str, host: int) -> list[str]:
    """Return the arguments of `sysctl -w` for one host."""
    names = (name for name in tuning.split() if host % 2 or name not in _ON_ODD_HOSTS)
    return [f"net/{setting}" for name in names for setting in _TUNINGS[name]]
