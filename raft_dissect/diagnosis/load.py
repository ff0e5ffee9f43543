"""The load of an inspected server, as an explanation of its slowness. A healthy server may show the same figures."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.hosts import FREE_SPACE, SEGMENT_BYTES
from raft_dissect.diagnosis.words import server
from raft_dissect.util.units import size
from raft_dissect.values.host import BURDENED_PERCENT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.values.host import ServerProcess

_PAGING_FAULTS = 100
_LARGE_SNAPSHOT_BYTES = 32 << 20


def burdens(view: HostView) -> Iterator[Step]:
    """Yield the measurements that can explain why a host's server is slow or silent."""
    if view.server is None:
        return
    name, free_bytes = server(view.server), view.facts.free_bytes
    if free_bytes is not None and SEGMENT_BYTES <= free_bytes < 3 * SEGMENT_BYTES:  # it allocates three ahead
        yield Step(f"{name} has only {size(free_bytes)} of disk space left", FREE_SPACE)
    if view.log_fault == "truncated" and not view.is_sole_voter:
        yield Step(f"{name} discarded damaged log segments at a recent start", "run `sudo raft-dissect disk`")
    if view.facts.process is not None:
        yield from _of_process(name, view.facts.process)


def _of_process(name: str, process: ServerProcess) -> Iterator[Step]:
    load = process.load
    if load is not None and load.waiting_percent >= BURDENED_PERCENT:
        fault = f"a thread of {name} waits for a CPU {load.waiting_percent} % of the time"
        yield Step(fault, "check its CPU quota and the load of its host")
    elif load is not None and load.running_percent >= BURDENED_PERCENT:
        yield Step(f"a thread of {name} uses {load.running_percent} % of a CPU", "check for expensive statements")
    if load is not None and load.major_faults >= _PAGING_FAULTS:
        yield Step(f"{name} has {load.major_faults:,} major page faults per second", "check its memory limit and swap")
    if process.snapshot_bytes >= _LARGE_SNAPSHOT_BYTES:
        fault = f"{name} has been writing a snapshot of {size(process.snapshot_bytes)}"
        yield Step(fault, "check the size of the database, because the log shares that disk")
