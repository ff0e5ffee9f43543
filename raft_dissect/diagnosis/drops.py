"""Describe why the kernel of an inspected host loses packets. The counters include traffic other than Raft's."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import MIN_LOSSES
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.words import server

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from raft_dissect.cluster.facts.hosts import HostView

_NEARLY_FULL_PERCENT = 90
_FAULTS = {
    "interface_errors": Step("counted {:,} errors on its interface", "check its cable, its switch port and its MTU"),
    "bad_checksums": Step(
        "received {:,} TCP segments with a bad checksum", "check the switches, and checksum offloading at both ends"
    ),
    "neighbour_overflows": Step(
        "found its neighbour table full {:,} times", "raise `net.ipv4.neigh.default.gc_thresh3`, and that of IPv6"
    ),
}
"""Maps the fields of `KernelCounters` that do not grow on a sound host to their descriptions."""
_FILTERS = {
    "ipsec_drops": Step("dropped {:,} packets because of IPsec", "check `ip xfrm policy` and `ip xfrm state`"),
    "reverse_path_drops": Step("dropped {:,} packets by reverse path filtering", "check its routes and `rp_filter`"),
}
"""The same for the counters that unwanted traffic also increases."""


def kernel_faults(view: HostView) -> Iterator[Step]:
    """Yield the causes of loss that are worth a mention even if the cluster works."""
    if view.server is None:
        return
    host = f"the host of {server(view.server)}"
    for name in (name for name in view.shadowed if name not in view.same_address):  # otherwise its name is wrong
        yield Step(
            f"{host} also has the address of {server(name)}, and nothing listens there",
            "check `ip address`, unless both servers run on this host",
        )
    yield from _grown(view, _FAULTS)
    if view.facts.conntrack_percent >= _NEARLY_FULL_PERCENT:
        yield Step(
            f"the connection tracking table on {host} is {view.facts.conntrack_percent} % full",
            "raise `net.netfilter.nf_conntrack_max`, because a full table drops new connections",
        )


def kernel_filters(view: HostView) -> Iterator[Step]:
    """Yield the causes of loss that matter only if some peer cannot be reached."""
    return _grown(view, _FILTERS)


def _grown(view: HostView, steps: Mapping[str, Step]) -> Iterator[Step]:
    counts = view.recent_counts._asdict()
    for field, step in steps.items():
        if view.server is not None and counts[field] >= MIN_LOSSES:
            yield step._replace(fault=f"the host of {server(view.server)} just {step.fault.format(counts[field])}")
