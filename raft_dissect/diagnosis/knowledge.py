"""Findings about the capture itself: missing handshakes, directions or messages that limit the report."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import STABLE_NS
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.visibility import unseen_leaders
from raft_dissect.diagnosis.words import listed, server, servers

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ListProblem
    from raft_dissect.cluster.network.evidence import Evidence

_MIN_REQUESTS = 3
"""Minimum number of unanswered requests that indicates missing responses."""
_SAVE_AGAIN = Advice("save the current list of this cluster's members, and pass it with --members")
_UNUSED_LIST: dict[ListProblem, tuple[str, Advice]] = {
    "no_roles": ("it has no roles", Advice("save the member list with its roles")),
    "no_voters": ("it has no voter", _SAVE_AGAIN),
    "unresolved": (
        "its DNS names cannot be matched to addresses",
        Advice("replace the names in the list by IP addresses"),
    ),
    "other_cluster": ("none of its members is in the capture, so it may belong to another cluster", _SAVE_AGAIN),
    "outdated": ("it is out of date, because it omits the leader or lists a follower as a spare", _SAVE_AGAIN),
}
"""For each reason to ignore a member list: the reason in words, and the advice."""


def begun_midway(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers whose handshakes precede the capture, so that their ids are inferred or unknown."""
    seen = [known for known in facts.servers if known.first_seen is not None]
    midway = [known for known in seen if known.known_by != "handshake"]
    if not midway or facts.estimated:
        return
    listed = {name for name, member in facts.listed if member.id}
    unknown = [known.name for known in midway if known.known_by is None and known.name not in listed]
    names = tuple(known.name for known in midway)
    shown = f"{servers(unknown or names)} {'is' if len(unknown or names) == 1 else 'are'}"
    text = f"{shown} shown by address instead of id" if unknown else f"{shown} identified by inference"
    yield Finding.of(
        "note",
        "begun_midway",
        Description(f"the capture started mid-connection, so {text}"),
        Advice("to see ids, capture until a server reconnects"),
        names,
        tuple(known.first_seen for known in midway if known.first_seen is not None)[:10],
    )


def one_sided(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers whose responses are missing from the capture, although there is no sign of an outage."""
    for pair in facts.replication:
        if (
            pair.responded
            or pair.requests < _MIN_REQUESTS
            or any(absence.server == pair.follower for absence in facts.absences)
            or pair.follower in facts.former_names
        ):
            continue
        yield Finding.of(
            "note",
            "one_sided",
            Description(
                f"the responses of {server(pair.follower)} to {server(pair.leader)} are not in the capture, so "
                "its latency and lag are unknown"
            ),
            Advice("capture both directions", "Responses use a separate connection, which the follower opens."),
            (pair.follower, pair.leader),
            (pair.place,),
        )


def captured_one_way(facts: ClusterFacts) -> Iterator[Finding]:
    """Report a capture that lacks one direction of every connection."""
    if facts.one_way:
        yield Finding.of(
            "note",
            "one_way",
            Description(
                "the capture has only one direction of each connection, so it cannot show whether servers respond"
            ),
            Advice("capture both directions, with a filter such as `port 9000` instead of `dst port 9000`"),
            (),
            (),
        )


def staggered_files(_: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report merged files of which some begin or end much later than others."""
    first_ns, end = evidence.first_ns, evidence.end
    starts = evidence.file_starts.starts(first_ns + STABLE_NS, end.time_ns)
    if ends := evidence.file_ends.starts(first_ns, end.time_ns - STABLE_NS) + starts:
        yield Finding.of(
            "note",
            "staggered_files",
            Description("the files cover different periods", "each shows its servers only while it lasts"),
            Advice("capture on all members at the same time, or also analyze each file alone"),
            (),
            sorted(ends),
        )


def requests_are_missing(facts: ClusterFacts) -> Iterator[Finding]:
    """Report leaders that are known only from their followers' responses."""
    names = unseen_leaders(facts)
    if not names:
        return
    unseen = [leader.first for leader in facts.unseen_leaders]
    first = min(unseen or [flow.first for flow in facts.traffic if flow.receiver in names])
    yield Finding.of(
        "note",
        "unseen_leader",
        Description(
            f"followers respond to {servers(names)}, whose requests are not in the capture",
            context="The leadership history is incomplete.",
        ),
        Advice("capture both directions, preferably on the leader"),
        names,
        (first,),
    )


def member_list_mismatch(facts: ClusterFacts) -> Iterator[Finding]:
    """Report a member list that cannot be used, or that differs from the servers in the capture."""
    mismatch = facts.list_mismatch
    if mismatch is None:
        return
    if mismatch.problem is not None:
        reason, advice = _UNUSED_LIST[mismatch.problem]
        description = Description("the member list is not used", reason)
    elif mismatch.unresolved:
        description = Description(
            "some listed members are not in the capture, and it does not show which of "
            f"{listed(mismatch.unresolved)} they are"
        )
        advice = Advice("check that each name resolves to the right address on every member, with `getent hosts NAME`")
    else:
        description = Description(f"the member list does not include {servers(mismatch.unlisted)}")
        advice = Advice(
            "check whether the list is out of date", "A removed member, or one behind NAT, is not listed either."
        )
    yield Finding.of(
        "note", "member_list_mismatch", description, advice, (), (mismatch.place,) if mismatch.place else ()
    )
