"""Findings about lagging followers: the lag and its trend or, for encrypted traffic, the volumes that indicate lag."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.backlogs import finished_transfers
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.thresholds import STARTING_NS
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import quorum_impact, seconds_between, server
from raft_dissect.util.units import SECOND_NS, counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import Backlog, ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.saturation import BulkTransfer
    from raft_dissect.values import Place

_PAGE = 4096
"""The page size of dqlite's databases in all products."""
_MARGIN = 1.2
_READ_THE_LAG = "`--process` on the leader shows the lag and its trend."


def lagging_followers(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a finding for each backlog."""
    for backlog in facts.backlogs:
        seconds = seconds_between(backlog.place, facts.end or backlog.place)
        if backlog.evidence == "transfer":
            text, advice = _in_transit(backlog, seconds)
        else:
            text, advice = _measured(backlog) if backlog.evidence == "entries" else _estimated(backlog, seconds)
        yield Finding.of(
            severity="note" if _is_expected(backlog.follower, facts.end or backlog.place, facts) else "warning",
            kind="lagging_follower",
            description=text.followed_by(_impact(backlog, facts)),
            advice=advice,
            servers=(backlog.follower, backlog.leader),
            evidence=(backlog.place,),
        )


def finished_catch_ups(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the latest catch-up of each follower that no readable rejection shows."""
    for leader, follower, transfer in finished_transfers(facts, evidence):
        took = duration((transfer.last_ns - transfer.first.time_ns) / SECOND_NS)
        if transfer.bytes is None:
            text = Description(f"{server(follower)} took at least {took} to catch up with {server(leader)}")
        else:
            sent = f"{server(leader)} sent it {size(transfer.bytes)} in that time"
            text = Description(f"{server(follower)} probably took at least {took} to catch up", sent)
        is_expected = _is_expected(follower, transfer.ended, facts) or _may_have_joined(follower, transfer, facts)
        yield Finding.of(
            severity="note" if is_expected else "warning",
            kind="slow_catch_up",
            description=text,
            advice=Advice(f"check the bandwidth from {server(leader)} to {server(follower)}, and the follower's disk"),
            servers=(follower, leader),
            evidence=(transfer.first, transfer.ended),
            ended=transfer.ended,
        )


def _is_expected(follower: ServerName, end: Place, facts: ClusterFacts) -> bool:
    """Whether a follower had only just joined or returned at a packet, and had not had the time to catch up."""
    returns = (absence.ended for absence in facts.absences if absence.server == follower and absence.ended)
    return facts.is_joining(follower, end) or any(0 <= end.time_ns - back.time_ns < STARTING_NS for back in returns)


def _may_have_joined(follower: ServerName, transfer: BulkTransfer, facts: ClusterFacts) -> bool:
    """Whether a catch-up ended soon after a follower's first readable message. It may just have been promoted."""
    known = facts.server(follower)
    first = known.first_seen if known and transfer.bytes is None else None
    return first is not None and transfer.ended.time_ns - first.time_ns < STARTING_NS


def _impact(backlog: Backlog, facts: ClusterFacts) -> str:
    members = health(facts).members
    others = set(members.voters) - {backlog.leader, backlog.follower}
    if not others and (members.is_known or facts.vantage == backlog.leader):
        return "The leader has no other voter, so the cluster has no fault tolerance."
    return quorum_impact(facts, backlog.follower) or "It does not count towards fault tolerance."


def _measured(backlog: Backlog) -> tuple[Description, Advice]:
    assert backlog.entries is not None
    follower, trend = server(backlog.follower), backlog.entries_per_second
    of_size = "" if backlog.bytes is None else f" ({size(backlog.bytes)})"
    lag = f"{counted(backlog.entries, 'entry')}{of_size} behind {server(backlog.leader)}"
    check = Advice(
        f"check the disk of {follower} (`df`, `dmesg`, `iostat -x`), and the bandwidth from the leader to it"
    )
    if trend is None:
        return Description(f"{follower} is {lag}"), check
    if backlog.seconds_left is None:
        growth = f"grows by {_rate(trend)}" if trend else "is not shrinking"
        outlook = f"The lag {growth}, so it will not catch up."
        return Description(f"{follower} is not keeping up", f"it is {lag}", outlook), check
    outlook = f"The lag shrinks by {_rate(-trend)}, so it needs about {duration(backlog.seconds_left)} more."
    return (
        Description(f"{follower} is catching up", f"it is {lag}", outlook),
        Advice(f"wait until {follower} has caught up before you stop another server"),
    )


def _in_transit(backlog: Backlog, seconds: float) -> tuple[Description, Advice]:
    follower, leader = server(backlog.follower), server(backlog.leader)
    sent = "" if backlog.bytes is None else f" ({size(backlog.bytes)} so far)"
    return (
        Description(
            f"{follower} is probably receiving a snapshot or its log",
            f"{leader} has been sending it one long message for {duration(seconds)}{sent}",
        ),
        Advice(
            f"wait until {follower} has caught up before you stop another server",
            f"If that takes long, check the bandwidth from {leader} to it.",
        ),
    )


def _rate(entries_per_second: float) -> str:
    return f"{entries_per_second:,.{0 if entries_per_second >= 10 else 1}f} entries/s"


def _estimated(backlog: Backlog, seconds: float) -> tuple[Description, Advice]:
    assert backlog.bytes is not None
    follower, leader = server(backlog.follower), server(backlog.leader)
    sent = f"{size(backlog.bytes)} in {duration(seconds)}"
    usual = "" if backlog.usual_bytes is None else f"Another follower was sent {size(backlog.usual_bytes)}."
    disk = Advice(f"check whether the disk of {follower} is full or read-only (`df`, `dmesg`)", _READ_THE_LAG)
    if backlog.evidence == "resent":
        text = Description(
            f"{follower} is not keeping up", f"{leader} seems to resend the same entries, {sent}", context=usual
        )
        return text, disk
    if backlog.evidence == "snapshots":
        text = Description(
            f"{follower} is not keeping up",
            f"{leader} sent it {backlog.times} large transfers that no other follower needed, "
            f"probably snapshots ({sent})",
        )
        return text, Advice(f"check the log and the disk of {follower}", _READ_THE_LAG)
    if backlog.evidence == "surplus":
        text = Description(
            f"{follower} is not keeping up, or is still catching up", f"{leader} sent it {sent}", context=usual
        )
        return text, disk
    rate = f"{size(round(backlog.bytes / seconds))}/s"
    return (
        Description(
            f"{follower} is catching up over a saturated connection",
            f"{leader} has been sending to it without a pause for {duration(seconds)}, at {rate}",
        ).followed_by(usual, _catch_up_outlook(backlog)),
        Advice(f"check the bandwidth from {leader} to {follower}, and the disk of {follower}", _READ_THE_LAG),
    )


def _catch_up_outlook(backlog: Backlog) -> str:
    """Describe whether a saturated connection can keep up with the leader's write rate."""
    assert backlog.bytes is not None
    if (backlog.usual_bytes or 0) > _MARGIN * backlog.bytes:
        return "Its lag is growing."
    if (backlog.writes or 0) * _PAGE > _MARGIN * backlog.bytes:
        return (
            f"Clients completed {backlog.writes:,} writes of at least one page each, so it is falling further behind."
        )
    return "It falls further behind while the leader writes faster than that."
