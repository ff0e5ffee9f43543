"""Loads the eBPF program that counts dropped segments, and reads its counts."""

from __future__ import annotations

import os
import socket
import struct
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.processes import bpf
from raft_dissect.host.drops.btf import KernelTypes
from raft_dissect.util.addresses import canonical

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.values.host import DropCause

_BTF = Path("/sys/kernel/btf/vmlinux")
_REASONS: dict[DropCause, tuple[str, ...]] = {
    "firewall": ("NETFILTER_DROP",),
    "filter": ("TC_INGRESS", "TC_EGRESS"),
    "cgroup": ("BPF_CGROUP_EGRESS", "SOCKET_FILTER"),
    "queue": ("QDISC_DROP", "QDISC_OVERLIMIT"),
}
"""The names in `enum skb_drop_reason`. Their values differ between kernels, and older kernels lack some."""
_FIELDS = (
    ("sk_buff", "head"),
    ("sk_buff", "network_header"),
    ("sk_buff", "dev"),
    ("sk_buff", "sk"),
    ("net_device", "nd_net", "net"),
    ("sock", "__sk_common", "skc_net", "net"),
    ("net", "ns", "inum"),
)
"""The offsets in `struct layout` of program.c."""
_FLOW = struct.Struct("=16s16s2s??HH")
_NUMBER, _COUNT = struct.Struct("=I"), struct.Struct("=Q")
_MAX_FLOWS = 1024


class DroppedFlow(NamedTuple):
    """The segments from one host to another that were dropped for one cause."""

    source: str
    destination: str
    port: int
    is_to_port: bool
    """Whether `port` is the destination's. Otherwise it is the source's."""
    is_handshake: bool
    """Whether they have the SYN flag."""
    cause: DropCause
    segments: int


class DropCounter(ExitStack):
    """A context manager that needs root. The totals stay empty if the kernel lacks a feature, or forbids tracing."""

    def __init__(self) -> None:
        """A process that is forked after this can read the totals, even if counting starts later."""
        super().__init__()
        self._counts: int | None = None
        with suppress(OSError, LookupError):
            self._counts = _closed_by(self, bpf.create_map(bpf.LRU_HASH, _FLOW.size, _COUNT.size, _MAX_FLOWS))

    def start(self, ports: Collection[int]) -> None:
        """Count the segments from or to some ports in the current network namespace. This takes about 0.1 s."""
        if self._counts is not None and ports:
            with suppress(OSError, LookupError):
                _closed_by(self, _attach(ports, self._counts))

    def totals(self) -> list[DroppedFlow]:
        """Return the counts since the start."""
        if self._counts is not None:
            with suppress(OSError):  # before Linux 5.19, reading a map can need root
                return [_flow(*item) for item in bpf.items(self._counts, _FLOW.size, _COUNT.size, _MAX_FLOWS).items()]
        return []


def _attach(ports: Collection[int], counts: int) -> int:
    """Return the descriptor of the link. No further map stays open: the layout selects which kernel memory is read."""
    types = KernelTypes(_BTF.read_bytes())
    values = types.enumerators("skb_drop_reason")
    reasons = ((f"SKB_DROP_REASON_{name}", cause) for cause, names in enumerate(_REASONS.values()) for name in names)
    layout = os.stat("/proc/thread-self/ns/net").st_ino, *(types.offset(*path) for path in _FIELDS)
    contents = {
        "layouts": {_NUMBER.pack(0): b"".join(map(_NUMBER.pack, layout))},
        "causes": {_NUMBER.pack(values[name]): _NUMBER.pack(cause) for name, cause in reasons if name in values},
        "ports": {port.to_bytes(2): b"\0" for port in ports},
    }
    with ExitStack() as loading:
        maps = {name: _filled_map(items, loading) for name, items in contents.items()}
        code = bpf.linked("host/drops/program.json", {**maps, "counts": counts})["drop"]
        return bpf.attach(_closed_by(loading, bpf.load(code)), "kfree_skb")


def _filled_map(items: dict[bytes, bytes], stack: ExitStack) -> int:
    """Return the descriptor of a new hash map. Raises OSError if `items` is empty."""
    key_size, value_size = (max(map(len, part), default=0) for part in (items, items.values()))
    descriptor = _closed_by(stack, bpf.create_map(bpf.HASH, key_size, value_size, len(items)))
    for key, value in items.items():
        bpf.put(descriptor, key, value)
    return descriptor


def _closed_by(stack: ExitStack, descriptor: int) -> int:
    stack.callback(os.close, descriptor)
    return descriptor


def _flow(key: bytes, count: bytes) -> DroppedFlow:
    source, destination, port, is_to_port, is_handshake, version, cause = _FLOW.unpack(key)
    return DroppedFlow(
        source=_host(source, version),
        destination=_host(destination, version),
        port=int.from_bytes(port),
        is_to_port=is_to_port,
        is_handshake=is_handshake,
        cause=[*_REASONS][cause],
        segments=_COUNT.unpack(count)[0],
    )


def _host(address: bytes, version: int) -> str:
    return socket.inet_ntoa(address[:4]) if version == 4 else canonical(socket.inet_ntop(socket.AF_INET6, address))
