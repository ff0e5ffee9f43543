"""What the health line says when it can name no leader: the reason, and how certain a lost quorum is."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import (
    has_responding_quorum,
    lacks_address,
    reaches_a_peer,
    voters_of,
)
from raft_dissect.cluster.state.out_of_reach import quorum_beyond_probes
from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.cluster.thresholds import JUST_NOW_NS, UNANSWERED_NS
from raft_dissect.diagnosis.doubts import lost_link
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.kinds import KINDS, affected, is_ongoing
from raft_dissect.diagnosis.leaderless import outdated_roles
from raft_dissect.diagnosis.next_step import receiving
from raft_dissect.diagnosis.partitions import for_unreached_quorum
from raft_dissect.diagnosis.words import server, servers
from raft_dissect.util.quorum import majority
from raft_dissect.util.references import joined
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, LeaderUnknownCause, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Finding

LEADER_UNKNOWN: dict[LeaderUnknownCause, tuple[str, str]] = {
    "one_sender": ("the capture has messages from only one server", "capture both directions"),
    "unseen_leader": ("followers respond to a leader that is not in the capture", "capture both directions"),
    "begun_midway": ("the capture shows no leader and no election", "capture for longer"),
    "one_place": ("no leader is visible from this server, but the others may have one", "capture on another server"),
    "voter_has_leader": ("a voter reports a leader, whose heartbeats are not in the capture", "capture at that voter"),
    "dropped": ("the capture dropped packets", "give it more CPU time, or use `live` with a larger --ring-size"),
    "one_way": ("the capture lacks one direction of the connections", "capture both directions"),
    "unreadable": ("the last leader's messages could not be read", "capture without gaps"),
}
"""Maps each cause of an unknown leader to a description, and to advice on capturing the leader's traffic."""


def why_no_leader_is_seen(facts: ClusterFacts, findings: Sequence[Finding], steps: Sequence[Step]) -> tuple[str, str]:
    """Return the most specific reason why no leader is visible, and the action. `steps` are the known faults."""
    if steps and steps[0].is_direct:
        return steps[0].fault, steps[0].action
    isolated = next((finding for finding in findings if KINDS[finding.kind].isolates and is_ongoing(finding)), None)
    detail = isolated.detail if isolated and KINDS[isolated.kind].subject == "peers" else ""
    for view in facts.hosts:
        if (step := receiving(view)) is not None:
            return step.fault, step.action
        if view.server is not None and view.is_spare:
            spare = f"{server(view.server)} is a running spare, which receives no Raft traffic"
            return joined(", and ", (spare, detail)), "run `health` on a voter"
    if isolated is not None:
        return joined(": ", (isolated.summary, detail)), isolated.action
    if any(absence.evidence == "exited" and absence.unwatched for absence in facts.absences):
        return "the watched process exited, and a restart would not show", "give --process the program's name"
    if len(facts.hosts) == 1 and (step := _own_symptom(facts, facts.hosts[0], steps)):
        return step.fault, step.action
    cause = facts.leader_unknown[-1].cause if facts.leader_unknown else "begun_midway"
    if cause == "begun_midway" and (pause := leader_pause(facts, JUST_NOW_NS)):
        return pause, "capture for longer"
    if facts.hosts and cause in ("one_sender", "one_place", "unseen_leader"):  # our own capture has both directions
        reasons = "" if steps else leader_pause(facts, JUST_NOW_NS), LEADER_UNKNOWN["one_place"][0]
        return joined("; ", reasons), "run `health` on the other voters"
    is_unanswered = cause == "one_sender" and any(absence.evidence == "isolated" for absence in facts.absences)
    return LEADER_UNKNOWN["one_place" if is_unanswered else cause]  # an absence means that responses would show


def leader_pause(facts: ClusterFacts, least_ns: int) -> str:
    """Describe a silence of the last leader, which gives its followers nothing to answer; empty if there is none."""
    last = facts.last_active_leader
    silent_ns = facts.end.time_ns - last.last.time_ns if last and facts.end else 0
    if last is None or silent_ns < least_ns:
        return ""
    return f"no heartbeat from the last leader ({server(last.leader)}) has been seen for {duration(silent_ns / 1e9)}"


def _own_symptom(facts: ClusterFacts, view: HostView, steps: Sequence[Step]) -> Step | None:
    """Describe what an inspected server lacks. A known fault says more about missing data."""
    if view.server is not None and view.is_loop_blocked and voters_of(facts) == [view.server]:
        fault = f"{server(view.server)} is the only voter, and its database thread accepts no connection"
        return Step(fault, "check its log, its disk and its load")
    return (None if steps else _undelivered(view)) or _left_out(facts, view) or _unconnected(facts, view)


def _undelivered(view: HostView) -> Step | None:
    if view.server is None or not view.attempts.undelivered:
        return None
    peers = servers(view.attempts.undelivered)
    return Step(
        f"{server(view.server)} sees no leader, and has not received data that {peers} sent to its port",
        f"check its firewall and the path's MTU, and run `health` on {peers}",
    )


def _left_out(facts: ClusterFacts, view: HostView) -> Step | None:
    """Describe the only candidate among running voters. Without a leader, the others would request votes too."""
    candidates = {election.candidate for election in facts.elections}
    if view.server is None or candidates != {view.server} or not has_responding_quorum(facts, view):
        return None
    if any(found.leader != view.server and found.last > facts.elections[-1].place for found in facts.unseen_leaders):
        return None  # it has since responded to a leader, whose requests are unreadable
    name = server(view.server)
    return Step(
        f"{name} requests votes and gets no heartbeats, although a majority of the voters responds to probes",
        f"run `health` on another member, and check whether {name} is still a member; if so, "
        "check the path's firewalls and MTU",
    )


def _unconnected(facts: ClusterFacts, view: HostView) -> Step | None:
    """Describe a settled server that has no connection with a peer, and has received no message from one."""
    process, peers = view.facts.process, [name for name, _ in facts.listed if name != view.server]
    if view.server is None or process is None or process.peers or process.is_contacted or view.young_seconds:
        return None
    if not peers or any(map(facts.last_seen, peers)):
        return None
    if view.server not in voters_of(facts) and facts.still_missing.intersection(voters_of(facts)):
        return None  # only a leader keeps a connection with a stand-by, and that may have been the missing voter
    return Step(
        f"{server(view.server)} has no established connection with any other member",
        "check its link, its firewall and its log, and run `health` on the other voters",
    )


def ignored_requests(facts: ClusterFacts, findings: Sequence[Finding], steps: Sequence[Step]) -> list[Step]:
    """Name the voters that send nothing to an inspected candidate, if the faults in `steps` do not explain that.

    A voter responds even if it has a leader, but on a connection of its own, which a probe does not test.
    """
    own, end, lasting = facts.vantage, facts.end, [*filter(is_ongoing, findings)]
    is_faulty = any(KINDS[found.kind].is_direct and found.servers[:1] == (own,) for found in lasting)
    is_faulty = is_faulty or any(map(lost_link, facts.hosts))
    if not facts.hosts or end is None or is_faulty or facts.may_have_dropped_heartbeats:
        return []
    # Only direct findings displace the summary of all lost peers.
    is_displaced = any(step.is_direct for step in steps)
    said = (found for found in lasting if not (is_displaced and found.kind in ("peers_down", "server_unresponsive")))
    named = {name for found in said for name in (found.servers if own in affected(found) else affected(found))}
    named |= {absence.server for absence in facts.absences if absence.kind == "down"}
    due = [found for found in facts.elections if end.time_ns - found.place.time_ns >= UNANSWERED_NS]
    asked = dict.fromkeys(name for found in due if found.candidate == own for name in found.requests)
    if not (names := [name for name in asked if name not in named and not facts.last_seen(name)]):
        return []
    action = "run `health` there, and check the firewalls in both directions"
    return [Step(f"the vote requests to {servers(names)} get no response", action)]


def unanswered_candidates(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Step]:
    """Name an inspected voter that gets vote requests, but sends no Raft message, although its connections work.

    C-Raft stops responding after it fails to persist an entry or a vote, while its process keeps serving clients.
    """
    own = facts.vantage
    if own is None or own not in voters_of(facts) or facts.last_seen(own) or facts.may_have_dropped_heartbeats:
        return []
    faulty = {name for finding in findings if is_ongoing(finding) for name in affected(finding)}
    # Attempts that wait for their timeout can delay all further connections of a server.
    is_dialling = any(lost.sender == own and lost.kind != "refused" for lost in facts.unreached)
    names = [name for name in _waiting_candidates(facts, own) if name not in faulty]
    if not facts.hosts or own in faulty or is_dialling or not names:
        return []
    fault = f"{server(own)} gets vote requests from {servers(names)}, but sends no Raft message"
    return [Step(fault, f"check its log for a storage error, then its connections to {servers(names)}")]


def _waiting_candidates(facts: ClusterFacts, voter: ServerName) -> list[ServerName]:
    """Return the reachable servers that have asked a voter twice. A first response is lost if it has no connection."""
    due_ns = (facts.end.time_ns if facts.end else 0) - facts.timing.following_ns
    asking = (found.candidate for found in facts.elections if voter in found.requests and found.place.time_ns <= due_ns)
    failing = {lost.receiver for lost in facts.unreached} | {name for view in facts.hosts for name, _ in view.awaited}
    return [name for name, rounds in Counter(asking).items() if rounds > 1 and name not in failing]


def is_broken_voter(facts: ClusterFacts, view: HostView, findings: Sequence[Finding]) -> bool:
    """Whether a host proves a fault of its own voter, while the other voters could have a leader."""
    kinds = [KINDS[finding.kind] for finding in findings if view.server in finding.servers and not finding.ended]
    is_broken = any(kind.is_direct for kind in kinds) and all(kind.subject != "outsider" for kind in kinds)
    return is_broken and view.server in voters_of(facts) and has_responding_quorum(facts, view)


def is_waiting_voter(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a running voter has a faulty peer. The peer's fault alone does not say that the leader is missing."""
    peers = ((name, probe) for name, probe in view.probes if name != view.server)
    has_faulty_peer = any(not view.responds(name) or probe.is_api_unavailable for name, probe in peers)
    has_faulty_peer = has_faulty_peer or bool(view.attempts.intercepted)
    is_running = view.server in voters_of(facts) and view.own_probe == "responded"
    return has_faulty_peer and is_running and not facts.may_have_dropped_heartbeats


def to_missing_voters(facts: ClusterFacts, members: Quorum) -> list[Step]:
    """Refer the user of a host's check to the other hosts. From here, a voter that cannot start just looks down."""
    inspected = {view.server for view in facts.hosts}
    names = sorted({absence.server for absence in members.missing} - inspected, key=str)
    if not (inspected and names and members.lacking):
        return []
    referral = Step("", f"run `sudo raft-dissect health` on {servers(names)} to see why")
    return [*filter(None, (referral, outdated_roles(facts, members)))]


def probed_quorum(facts: ClusterFacts, view: HostView, members: Quorum) -> Step | None:
    """Warn of a lost quorum that is not proven: Raft may outlive a stalled handshake, and stored roles may be stale."""
    if view.facts.is_reconfigured:
        return None  # the others have voters of their own
    voters = {*voters_of(facts)}  # a joining server knows no roles
    if voters == {view.server} and view.is_loop_blocked:
        return None  # no voter is missing, and "lost" would suggest a forced recovery
    if len(voters) == 1 and voters <= {*view.unanswering}:
        return Step(f"{servers([*voters])} is the only known voter, so writes probably wait for it", "")
    if not view.is_stopped:
        failed = {name for name, probe in view.probes if probe.outcome in ("refused", "stalled")}
        failed |= {found.server for found in facts.absences if found.kind in ("hung", "down") and found.is_current}
        failed |= {*view.long_stalled} - {*view.attempts.intercepted}
        is_lost = voters and len(voters - failed) < majority(len(voters))
        return _too_few(facts, members) if is_lost else None
    is_alone = all(name == view.server for name, _ in view.probes)
    is_misled = view.facts.address_instead or view.misled or view.attempts.intercepted
    if is_alone or is_misled or has_responding_quorum(facts, view):
        return None
    if reaches_a_peer(view) and (beyond := quorum_beyond_probes(facts, view)):
        return Step(f"its host cannot reach {servers(beyond)}", for_unreached_quorum(beyond))
    if reaches_a_peer(view):
        return _too_few(facts, members) if voters and not _may_have_handed_over(view, voters) else None
    if lacks_address(facts, view):  # that explains the failed probes
        return None
    return Step("its host reaches no other member", "check its link and firewall, and then the others")


def _may_have_handed_over(view: HostView, voters: Collection[ServerName]) -> bool:
    """Whether a quorum responds if a stopped server is no longer a voter.

    A clean stop first promotes another member, and the server never stores its own demotion.
    """
    is_surplus = view.server in voters and len(voters) > USUAL_VOTERS and len(voters) % 2 == 0
    return is_surplus and sum(map(view.responds, voters)) >= majority(len(voters) - 1)


def _too_few(facts: ClusterFacts, members: Quorum) -> Step:
    fault = "too few of its last known voters respond"
    if doubt := outdated_roles(facts, members):
        return doubt._replace(fault=f"{fault}, but {doubt.fault}")
    return Step(f"{fault}, so quorum is probably lost", "")
