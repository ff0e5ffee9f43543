"""Findings about a local server that the OOM killer has ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import YOUNG_SECONDS
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server
from raft_dissect.util.units import SECOND_NS, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.values.host import OomKills

_RELEVANT_SECONDS = 86_400


def restarts_after_kills(view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield a finding if a running server replaces one that was killed. A loop lasts until its next kill is overdue."""
    kills, process = view.facts.oom_kills, view.facts.process
    if kills is None or process is None:
        return
    age = (view.place.time_ns - process.started_ns) / SECOND_NS
    interval = kills.span_seconds / max(kills.times - 1, 1)
    if kills.times > 1 and age / 2 <= interval <= YOUNG_SECONDS:
        text = Description(f"{server(name)} is in a restart loop, because {killed(kills)}", usage(kills))
        yield Finding.of("warning", "keeps_restarting", text, Advice(check_memory(kills)), (name,), ())
    elif 0 < age <= _RELEVANT_SECONDS:
        text = Description(f"{server(name)} restarted {duration(age)} ago, after {killed(kills)}", usage(kills))
        yield Finding.of("warning", "oom_killed", text, Advice(check_memory(kills)), (name,), (), view.first)


def killed(kills: OomKills) -> str:
    """Return a clause that follows the server's name."""
    repeated = f" {kills.times} times within {duration(max(kills.span_seconds, 1))}" if kills.times > 1 else ""
    return f"the OOM killer ended it{repeated}"


def usage(kills: OomKills) -> str:
    """Return the evidence, as a clause. The victim need not be what used up the memory."""
    whose = "a cgroup reached its memory limit" if kills.at_cgroup_limit else "its host ran out of memory"
    return f"the kernel log shows that it used {size(kills.resident_bytes)} when {whose}"


def check_memory(kills: OomKills) -> str:
    """Return the first thing to do."""
    suspect = "the memory limit of its service or container" if kills.at_cgroup_limit else "what uses its host's memory"
    return f"check {suspect}"
