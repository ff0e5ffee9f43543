"""The output of `report --at`: the leader at a given time, as a sentence or a JSON record."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.report.names import names_in
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.text.page import Page
from raft_dissect.report.text.status import ESTIMATED
from raft_dissect.report.text.terminal import Style

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Leadership
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import Report


def leader_sentence(report: Report, time_ns: int, clock: Clock, given: Mapping[str, str] | None = None) -> str:
    """Return a sentence that names the leader at `time_ns` and cites the supporting frames.

    `time_ns` is in nanoseconds since the Unix epoch.
    """
    page = Page(clock, Style(), names_in(report.all_clusters, given), None, len(report.capture.files) > 1)
    when = f"Leader at {clock.time(time_ns, 3)}"
    capture = report.capture
    if not report.all_clusters:
        return f"{when}: unknown, no Raft traffic found."
    if capture.first_ns is None or capture.last_ns is None or not capture.first_ns <= time_ns <= capture.last_ns:
        begin, end = (clock.day(ns) for ns in (capture.first_ns or 0, capture.last_ns or 0))
        return f"{when} on {clock.day(time_ns)[:10]}: unknown, the capture covers only {begin} to {end}."
    sentences = [_describe(facts, time_ns, page) for facts in report.all_clusters]
    if len(sentences) > 1:
        sentences = [f"(cluster {number}) {sentence}" for number, sentence in enumerate(sentences, start=1)]
    estimate = ESTIMATED if any(facts.leaders for facts in report.estimated) else ""
    return f"{when}: {'; '.join(sentences)}{estimate}."


def _describe(facts: ClusterFacts, time_ns: int, page: Page) -> str:
    leading = facts.acting_leader(time_ns)
    if leading is not None:
        return (
            f"server {page.server(leading.leader)}{_in_term(leading)}, "
            f"from {page.time(leading.first)} (frame {page.frame(leading.first)}) "
            f"to {page.time(leading.last)} (frame {page.frame(leading.last)})"
        )
    parts = ["none seen"]
    before = [leader for leader in facts.leaders if leader.last.time_ns < time_ns]
    after = [leader for leader in facts.leaders if leader.first.time_ns > time_ns]
    if before:
        last = max(before, key=lambda leader: leader.last.time_ns)
        until = f"until {page.time(last.last)} (frame {page.frame(last.last)})"
        parts.append(f"previous leader: server {page.server(last.leader)}{_in_term(last)}, {until}")
    if after:
        following = min(after, key=lambda leader: leader.first.time_ns)
        begin = f"from {page.time(following.first)} (frame {page.frame(following.first)})"
        parts.append(f"next leader: server {page.server(following.leader)}{_in_term(following)}, {begin}")
    return "; ".join(parts)


def _in_term(leadership: Leadership) -> str:
    """Return a suffix with the leader's term; empty for an estimated leader, whose term is unknown."""
    return f" (term {leadership.term})" if leadership.term else ""


def leader_record(report: Report, time_ns: int, clock: Clock) -> dict[str, Any]:
    """Return a record of the leader at `time_ns`, in which the leader is null if none was seen.

    If there are several clusters, they are listed under `clusters`.
    """
    record: dict[str, Any] = {"time": clock.iso(time_ns), "time_ns": clock.nanoseconds(time_ns)}
    if report.estimated:
        record["estimate"] = True
    clusters = report.all_clusters
    leaders = [_leading(facts, time_ns, clock) for facts in clusters] or [{"leader": None, "term": None}]
    leaders = [with_id_strings(leader, "leader") for leader in leaders]
    return {**record, "clusters": leaders} if len(leaders) > 1 else {**record, **leaders[0]}


def _leading(facts: ClusterFacts, time_ns: int, clock: Clock) -> dict[str, Any]:
    leading = facts.acting_leader(time_ns)
    if leading is None:
        return {"leader": None, "term": None}
    return {
        "leader": leading.leader,
        "term": None if facts.estimated else leading.term,
        "frame": leading.first.frame or None,
        "to": clock.iso(leading.last.time_ns),
        "from": clock.iso(leading.first.time_ns),
    }
