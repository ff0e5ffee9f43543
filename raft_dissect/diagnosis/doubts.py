"""Describe the signs of trouble that are too weak for a finding, but rule out `healthy`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import has_just_refused, health, is_unstable, receivers
from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.cluster.state.reinstalled import resent_since
from raft_dissect.cluster.state.rosters import count_followers
from raft_dissect.cluster.state.writes import current_commit_stalls, current_slow_stores, is_queueing
from raft_dissect.cluster.thresholds import RECENT_NS, STABLE_NS
from raft_dissect.diagnosis.black_holes import overdue_segment
from raft_dissect.diagnosis.client_doubts import awaited_handshake
from raft_dissect.diagnosis.commits import awaits_leader, voters_in_stall
from raft_dissect.diagnosis.drops import dropped_traffic
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.histories import recent_stall, unproven_paths
from raft_dissect.diagnosis.hosts import CHECK_PAUSE
from raft_dissect.diagnosis.kinds import KINDS, affected, is_ongoing
from raft_dissect.diagnosis.lost_logs import possible_former_members
from raft_dissect.diagnosis.upgrades import unaccounted_members
from raft_dissect.diagnosis.words import seconds_between, server, servers
from raft_dissect.observed.client_activity import LONG_NS
from raft_dissect.util.references import joined
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, SlowStores, WriteDoubt
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Finding

_LONG_STALL_SECONDS = 2
_HOPELESS_SECONDS = 30
"""If so long a wait has not led to a finding, a longer watch will not either."""
_PERSISTENT = ("stalling", "queueing", "failing", "locked", "contended", "errors", "paused")
_DOUBTS = {
    "slow": "its latest writes took {}",
    "unanswered": "a request has been waiting for {}",
    "failing": "writes have been failing for {}",
    "locked": "writes have been failing with `database is locked` for {}",
    "dropped": "the capture dropped packets, and lacks an acknowledgement that has been due for {}",
    "incomplete": "the capture dropped packets in its last {}",
    "file_ended": "one of the files ends {} before the others",
    "truncated": "its latest messages were only partly captured, which hides lag and slow disks",
    "idle": "its log has not been written for {}, although LXD and Incus store their heartbeats every 10 s by default",
    "no_client": "the application on {server} has no client connection to it, while all other voters send statements",
    "loss": "the members repeatedly retransmitted segments in the last {}",
    "contended": "at least a third of the attempts to write fail with `database is locked`",
    "seemingly_failing": "this host's statements seem to have been failing for {}, judging by their TLS records",
    "distant": "every commit waits for a round-trip time of {}",
    "stalling": "several recent writes stalled for up to {}",
    "queueing": "statements repeatedly waited for up to {}",
    "paused": "its heartbeats paused for up to {}",
    "starved": "{server} is short of CPU time",
    "errors": "statements have been failing with SQL errors for {}",
    "stale": "it has stored no API heartbeat for {}, so all members may be listed as offline",
    "released": "writes failed moments ago",
    "waited": "a recent statement waited for {}",
    "busy": "it is busy, and {} is too short to rule out slow statements",
    "snapshots": "{server} frequently takes {} to write a snapshot, which can stall writes",
    "silent": "{server} sent no response for {}",
    "unheard": "several voters sent no response for up to {}",
    "behind": "{server} has been lagging for at least {}",
    "uneven": "the last {} of its traffic suggest that a follower is lagging",
}
"""Maps each kind of `WriteDoubt` to its description."""
_CHECKS = {
    "no_client": "check the log of the application on {server}, and run `health` there",
    "contended": "find the busiest writers with `sql --top`, in a capture from `health --write`",
    "locked": "find the lock's holders with `sql --top`, in a capture from `health --write`",
    "released": "find the lock's holders with `sql --top`, in a capture from `health --write`",
    "seemingly_failing": "check the application's log; only the leader can read the errors",
    "waited": "find it with `sql`, in a capture from `health --write`",
    "truncated": "capture whole packets (tcpdump -s 0)",
    "file_ended": "stop the captures together, or check the leader's file alone",
    "busy": "capture for longer",
    "uneven": "capture for longer",
    "snapshots": "check the size of the database and the throughput of that disk; capture for longer",
    "distant": "check the network between the members, and their logs for timeouts",
    "stalling": "check the voters' I/O and CPU load, and the size and frequency of their snapshots",
    "queueing": "check its load, and find the slowest statements with `sql --top`, in a capture from `health --write`",
    "paused": "check the load of the members, and the network",
    "silent": "check the load of {server}, and the network to it; capture for longer",
    "unheard": "check the link of {server}, and the load of the members; capture for longer",
    "loss": "check the network for packet loss; capture for longer",
    "errors": "check the application's log, or list them with `sql`, in a capture from `health --write`",
    "stale": "check the daemon's log on {server}, unless `cluster.offline_threshold` is raised",
    "idle": "check the daemon's log on {server}, unless `cluster.offline_threshold` is raised",
}
"""The next step for the doubts that have one of their own."""


def unexplained_delay(facts: ClusterFacts, findings: Sequence[Finding]) -> Step | None:
    """Describe writes that fail or are repeatedly slow. Another fault ends the check before they become a finding."""
    doubt, leadership = facts.write_doubt, facts.current_leader
    if doubt is None or leadership is None:
        return None
    is_lasting = not doubt.server and (doubt.is_repeated or doubt.kind in _PERSISTENT)
    is_notable = is_lasting or _endangers_quorum(facts, doubt)
    step = write_doubt(facts, doubt, leadership.leader)
    if _has_stopped_writing(facts, doubt, findings, leadership.leader):
        step = step._replace(action=f"if that outlasts the other fault, {step.action}")
    elif not is_notable or _is_delay_explained(facts, findings, leadership.leader):
        return None
    return step._replace(fault=f"the leader responds, but {step.fault}")


def _has_stopped_writing(
    facts: ClusterFacts, doubt: WriteDoubt, findings: Sequence[Finding], leader: ServerName
) -> bool:
    """Whether the leader stores nothing although it has a quorum. Its clients may wait for a faulty third member."""
    involved = {leader, *(view.server for view in facts.hosts)}
    faults = (finding for finding in findings if finding.severity != "note" and not finding.ended)
    is_explained = any(KINDS[fault.kind].subject == "writes" or involved & {*fault.servers[:1]} for fault in faults)
    members = health(facts).members
    return doubt.kind == "idle" and not (is_explained or members.lacking or members.needs_lagging)


def unexplained_slow_stores(facts: ClusterFacts, findings: Sequence[Finding]) -> list[SlowStores]:
    """Return the current runs of slow writes that no fault explains. A faulty leader makes every follower seem slow."""
    faults = [finding for finding in findings if is_ongoing(finding) and KINDS[finding.kind].subject != "writes"]
    starved = {view.server for view in facts.hosts if view.reads_late}
    return [
        run
        for run in current_slow_stores(facts).values()
        if starved.isdisjoint((run.leader, run.follower)) and not any(_may_slow_down(fault, run) for fault in faults)
    ]


def _may_slow_down(fault: Finding, run: SlowStores) -> bool:
    """Whether a fault can explain a run. Loss on another link cannot, unless the run's own link is lossy too."""
    names = affected(fault)
    is_other_link = KINDS[fault.kind].subject == "link" and len(names) == 2 and not run.is_lossy
    return run.follower in names or (run.leader in names and not is_other_link)


def may_hide_fault(facts: ClusterFacts, findings: Sequence[Finding]) -> bool:
    """Whether writes wait or fail for a reason that no finding gives. A missing minority does not delay them."""
    runs = unexplained_slow_stores(facts, findings)
    if any(run.mean_seconds >= _LONG_STALL_SECONDS and not run.is_repeated for run in runs):
        return True  # the next write tells a stall from a slow disk
    doubt, leadership = facts.write_doubt, facts.current_leader
    if doubt is None or leadership is None or _is_delay_explained(facts, findings, leadership.leader):
        return False
    return doubt.kind in ("slow", "unanswered", "failing", "locked") or _endangers_quorum(facts, doubt)


def _endangers_quorum(facts: ClusterFacts, doubt: WriteDoubt) -> bool:
    """Whether a voter paused its responses or loses packets, while no commit is possible without it."""
    if doubt.kind not in ("silent", "loss") or doubt.server in facts.still_missing:
        return False
    members = health(facts).members
    return doubt.server in (None, *members.voters) and members.may_need(len(members.missing) + 1)


def _is_delay_explained(facts: ClusterFacts, findings: Sequence[Finding], leader: ServerName) -> bool:
    return any(_may_delay_writes(finding, leader) for finding in findings) or health(facts).members.needs_lagging


def _may_delay_writes(finding: Finding, leader: ServerName) -> bool:
    is_related = KINDS[finding.kind].subject in ("latency", "writes", "link") or finding.servers == (leader,)
    return is_related and finding.severity != "note" and not finding.ended and finding.kind != "long_wait"


def first_doubt(facts: ClusterFacts, members: Quorum, leader: ServerName, follower: ServerName | None) -> Step | None:
    """Return the first sign of trouble that is too weak for a finding."""
    stable = [name for name in (*members.voters, follower) if name is not None and not is_unstable(facts, name)]
    pauses = (recent_pause(view) for view in facts.hosts if view.server == leader)
    gaps = map(overdue_segment, facts.hosts)
    if cause := next(filter(None, (*pauses, *gaps)), None) or broken_connection(facts, stable):
        return cause  # it also delays the writes, and lets them find the database locked
    doubt, proven = facts.write_doubt, {backlog.follower for backlog in facts.backlogs}
    proven.update(absence.server for absence in facts.absences if absence.is_current)
    if doubt is not None and not (doubt.kind == "behind" and doubt.server in proven):
        return write_doubt(facts, doubt, leader)
    for view in facts.hosts:
        if (local := local_doubt(view)) is not None:
            return local
        if view.server == follower and (mismatch := _of_follower(facts, view)) is not None:
            return mismatch
        if view.server in (follower, *voters_of(facts)) and (young := recent_start(view)) is not None:
            return young
        if view.server == leader and (own := _of_leader(facts, view, members)) is not None:
            return own
        if (stall := recent_stall(facts, view)) is not None:
            return stall
    # While the roles are unknown, any server that the leader tries may be a voter.
    tried = () if members.is_known else (failure.receiver for failure in facts.unreached if failure.sender == leader)
    watched = [name for name in dict.fromkeys((*members.voters, *tried, follower)) if name is not None]
    return (
        _recent_outage(facts, watched)
        or _uncounted(facts, members)
        or unaccounted_members(facts)
        or _recent_election(facts)
        or awaited_handshake(facts)
        or _unanswered_attempts(facts, members, leader)
        or _possible_member(facts, members)
    )


def _recent_outage(facts: ClusterFacts, watched: Sequence[ServerName]) -> Step | None:
    if names := [name for name in watched if is_unstable(facts, name)]:
        kept_running = {view.server for view in facts.hosts if view.facts.process and view.young_seconds is None}
        if kept_running.issuperset(names) and (broken := broken_connection(facts, names)):
            return broken
        fault, checked = "restarted or disconnected", "log"
    elif names := [name for name in watched if has_just_refused(facts, name)]:
        fault, checked = "refused connections", "log and the firewall"
    else:
        return None
    action = f"check the {checked} of {servers(names)}, unless a restart was planned; capture for longer"
    return Step(f"{servers(names)} {fault} moments ago", action)


def broken_connection(facts: ClusterFacts, watched: Collection[ServerName]) -> Step | None:
    """Return the doubt about a leader's Raft connection that has just ended in a check, although both ends run."""
    current, absent = health(facts).leader, {found.server for found in facts.absences}
    leadership = (current or facts.last_active_leader) if facts.hosts else None
    if leadership is None or facts.end is None or leadership.leader in absent:
        return None
    leader, since_ns = leadership.leader, max(facts.end.time_ns - STABLE_NS, leadership.first.time_ns)
    peers = {
        path.sender if path.receiver == leader else path.receiver
        for path in facts.paths
        if leader in (path.sender, path.receiver)
        if any(event.kind in ("reset", "closed") and event.place.time_ns > since_ns for event in path.events)
    }
    if not (names := sorted(peers.intersection(watched) - absent, key=str)):
        return None
    which = "the leader" if current else f"the last leader ({server(leader)})"
    return Step(
        f"a Raft connection between {which} and {servers(names)} broke moments ago",
        "check their logs, and any firewall or proxy between them; capture for longer",
    )


def _unanswered_attempts(facts: ClusterFacts, members: Quorum, leader: ServerName) -> Step | None:
    """Return the doubt about voters that have left SYNs unanswered, too briefly for a finding.

    While the roles are unknown, any server that the leader tries may be a voter, and its retries may be rare.
    """
    end_ns, inspected = facts.end.time_ns if facts.end else 0, {view.server for view in facts.hosts}
    lasting = [lost for lost in facts.unreached if lost.kind == "unanswered" and lost.times > 1 and not lost.ended]
    tried = {lost.receiver for lost in lasting if lost.sender in inspected and end_ns - lost.place.time_ns < STABLE_NS}
    names = [name for name in members.voters if name in tried]
    if not names and not members.is_known:
        recent = (lost for lost in lasting if end_ns - lost.last.time_ns < RECENT_NS)
        names = [*dict.fromkeys(lost.receiver for lost in recent if lost.sender == leader)]
    return Step(f"connection attempts to {servers(names)} get no response", "capture for longer") if names else None


def _possible_member(facts: ClusterFacts, members: Quorum) -> Step | None:
    """Return the doubt about a host that keeps failing to connect. A member that is cut off sends nothing else."""
    since_ns = (facts.end.time_ns if facts.end else 0) - STABLE_NS
    lost = next((lost for lost in facts.from_outside if lost.last.time_ns > since_ns), None)
    if lost is None or members.is_known:
        return None
    return Step(
        f"host {lost.sender}, which may be a member, cannot connect to {server(lost.receiver)}",
        "check the firewalls if it is one, and pass the member list with --members",
    )


def _of_leader(facts: ClusterFacts, view: HostView, members: Quorum) -> Step | None:
    paths = _poor_paths(facts, view, members) or unproven_paths(facts, view)
    return _more_followers(facts, view) or paths or _alone(facts, view) or possible_former_members(view)


def _alone(facts: ClusterFacts, view: HostView) -> Step | None:
    """Return the doubt about an only voter without any contact. It needs no votes, so it leads even when cut off."""
    process = view.facts.process
    silent = [name for name, outcome in view.unconnected if outcome is None and name not in facts.still_missing]
    if process is None or process.is_contacted or not 0 < len(silent) == len(view.facts.members) - 1:
        return None
    others = servers(silent)
    return Step(f"it has no connection with {others}", f"check its link and firewall, and run `health` on {others}")


def _more_followers(facts: ClusterFacts, view: HostView) -> Step | None:
    """Return the doubt about a leader with more followers than its stored configuration has other members."""
    count = count_followers(facts, view.server)
    if not 0 < len(view.facts.members) <= count:
        return None
    return Step(
        f"its files list only {counted(len(view.facts.members), 'member')}, while it has {counted(count, 'follower')}",
        "unless one is joining, back up the database before any restart, because its log may be incomplete",
    )


def _poor_paths(facts: ClusterFacts, view: HostView, members: Quorum) -> Step | None:
    """Return the doubt about voters whose statements hardly reach the leader, even if their responses still do.

    A transaction takes several round trips, and the leader cannot see a client's timeout.
    """
    slow = (name for name, seconds in view.slow_peers if seconds * 1e9 >= max(LONG_NS, facts.timing.heartbeat_ns))
    poor = {*slow, *view.unacknowledging}
    names = [name for name in members.voters if name in poor]
    if not names:
        return None
    return Step(
        f"its path to {servers(names)} is so slow or lossy that writes may fail there",
        f"run `health` on {servers(names)}",
    )


def _uncounted(facts: ClusterFacts, members: Quorum) -> Step | None:
    """Return the doubt about a voter whose acknowledgements have no effect. They may be ignored, lost or delayed."""
    name = next((server(name) for name in members.voters if resent_since(facts, name)), None)
    if name is None:
        return None
    return Step(
        f"the leader keeps resending entries that {name} has acknowledged",
        f"check the network between them, and whether {name} runs with a wrong id",
    )


def _of_follower(facts: ClusterFacts, view: HostView) -> Step | None:
    return _other_id(view) or _outdated_role(view) or misdirected(facts, view)


def misdirected(facts: ClusterFacts, view: HostView) -> Step | None:
    """Return the doubt about a server that keeps responding to a follower, other than late to its former leader."""
    term = max((leadership.term for leadership in facts.leaders), default=0)
    former = {found.leader for found in facts.leaders}
    former |= {found.leader for found in facts.unseen_leaders if found.term < term}
    # A leader that sends from an unlisted address may listen at any other.
    listed = {name for name, _ in facts.listed}
    others = listed - {found.leader for found in facts.unseen_leaders if found.term > term}
    followers = {view.server, *(others if former and former <= listed else ())} - former
    for flow in (flow for flow in facts.traffic if flow.sender != flow.receiver in followers):
        lasted_ns = (facts.last_seen(flow.sender) or flow.first).time_ns - flow.first.time_ns
        # A former leader's queued requests get a response too, but not at the pace of heartbeats.
        is_steady = facts.timing.hung_ns <= lasted_ns <= sum(flow.messages.values()) * facts.timing.following_ns
        is_responding = is_steady and [*flow.messages] == ["AppendEntriesResult"]
        if is_responding and receivers(facts, flow.sender) == {flow.receiver}:
            receiver = "this member" if flow.receiver == view.server else server(flow.receiver)
            return Step(
                f"{server(flow.sender)} sends its responses to {receiver} instead of the leader",
                f"check where the leader's address leads on {server(flow.sender)} (DNS, /etc/hosts, NAT rules)",
            )
    return None


def _other_id(view: HostView) -> Step | None:
    """Return the doubt about a follower whose address is listed with another id. The list may be outdated."""
    own = view.facts.own
    if own is None or not view.is_outsider or all(member.address != own.address for member in view.facts.members):
        return None
    return Step(
        "the member list has another id at this member's address, so this member's vote may not count",
        "run `sudo raft-dissect disk` before you stop any voter",
    )


def _outdated_role(view: HostView) -> Step | None:
    """Return the doubt about a follower that is listed as a spare. A leader sends nothing to those."""
    if not view.is_spare:
        return None
    return Step("its member list has it as a spare, so the roles are changing or outdated", "capture for longer")


def _recent_election(facts: ClusterFacts) -> Step | None:
    """Return the doubt about a leader that was elected during a check. It may fail as its predecessor did."""
    leadership = facts.current_leader
    if leadership is None or not facts.hosts or not any(found.term == leadership.term for found in facts.elections):
        return None
    if leadership.last.time_ns - leadership.first.time_ns >= STABLE_NS:
        return None
    return Step(
        f"the election was only {duration(leadership.seconds)} ago",
        "check the previous leader's log, unless the change was planned; capture for longer",
    )


def local_doubt(view: HostView) -> Step | None:
    """Return the doubt that a host raises about itself, whatever Raft does."""
    return _unaccepted(view) or _stuck_locally(view) or lost_link(view) or dropped_traffic(view)


def lost_link(view: HostView) -> Step | None:
    """Return the doubt about a fault of the host's network settings or link that has just ended."""
    was_unrouted = view.missing_routes.ended and any(facts.unrouted for facts in view.earlier)
    lacked_address = view.facts.has_address and any(facts.has_address is False for facts in view.earlier)
    has_failed = view.recent_counts.carrier_losses or was_unrouted or lacked_address
    if view.server is None or not has_failed or not view.facts.members[1:]:
        return None
    return Step(
        f"the link, the address or a route of {server(view.server)} failed moments ago",
        "check its cable, its switch port, its DHCP client and its kernel log; capture for longer",
    )


def _unaccepted(view: HostView) -> Step | None:
    """Return the doubt about a server whose clients hang."""
    process = view.facts.process
    if view.server is None or process is None:
        return None
    if not process.unaccepted:
        fault = f"{server(view.server)} is slow to accept connections"
        return Step(fault, "check its log and its load") if process.listen_queue else None
    return Step(
        f"{server(view.server)} leaves {counted(process.unaccepted, 'connection')} to its UNIX sockets waiting",
        "check its log and its load, and list its local clients with `ss -xp`",
    )


def _stuck_locally(view: HostView) -> Step | None:
    """Return the doubt about a server whose application cannot connect to it, which the peers do not notice."""
    own, stuck = view.facts.own, {host for process in view.recent_processes for host in process.unacknowledging}
    if view.server is None or own is None or stuck.isdisjoint(own.hosts):
        return None
    return Step(
        f"a connection from {server(view.server)} to its own address keeps retransmitting",
        "check the firewall rules for its loopback interface",
    )


def recent_pause(view: HostView) -> Step | None:
    """Return the doubt about a process that an inspection found paused, and that has run since."""
    if view.server is None or not (view.was_paused or view.is_paused):
        return None
    return Step(f"the process of {server(view.server)} was paused moments ago", CHECK_PAUSE)


def recent_start(view: HostView) -> Step | None:
    """Return the doubt about a process that may be in a restart loop, or may be paused again."""
    if (paused := recent_pause(view)) or view.server is None or view.young_seconds is None:
        return paused
    return Step(
        f"the process of {server(view.server)} started only {duration(view.young_seconds)} ago",
        "check its log, unless a restart was planned; capture for longer",
    )


def write_doubt(facts: ClusterFacts, doubt: WriteDoubt, leader: ServerName) -> Step:
    """Describe a doubt about the latest writes. A disk is named only after a long stall, or after several."""
    suspect = server(leader if doubt.server is None else doubt.server)
    if doubt.kind == "silent" and doubt.is_repeated:
        fault = f"{suspect} keeps pausing its responses, for up to {duration(doubt.seconds)}"
        return Step(fault, f"run `sudo raft-dissect health --for 60` on {suspect}, and check the network to it")
    if doubt.kind == "loss" and doubt.server is not None:
        fault = f"its link with {suspect} had repeated retransmissions in the last {duration(doubt.seconds)}"
        return Step(fault, f"check that link for packet loss, and run `health` on {suspect}")
    template = "one write took {}" if doubt.kind == "slow" and not doubt.is_repeated else _DOUBTS[doubt.kind]
    fault = template.format(duration(doubt.seconds), server=suspect)
    if doubt.kind == "no_client" and doubt.server == leader:
        return Step(fault, "check that application's log, because it may be waiting for a silent member")
    if doubt.kind in _CHECKS:
        return Step(fault, _CHECKS[doubt.kind].format(server=suspect))
    if doubt.kind == "unanswered" and doubt.server is None and doubt.seconds >= _HOPELESS_SECONDS:
        return Step(fault, "find the statement and its client with `sql`, in a capture from `health --write`")
    if doubt.kind == "behind" and doubt.is_repeated:
        return Step(fault, f"check the disk and the load of {suspect}, and the bandwidth to it")
    slow = _slow_servers(facts, doubt, leader)
    disks = f"check the disk{'s' * (len(slow) > 1)} and the load of {servers(slow)}" if slow else ""
    if any(is_queueing(facts, leader, name) for name in slow):
        disks = f"check the bandwidth from the leader; {disks}"
    return Step(fault, joined("; ", (disks, "capture for longer")).template)


def _slow_servers(facts: ClusterFacts, doubt: WriteDoubt, leader: ServerName) -> list[ServerName]:
    """Return the servers whose disks may explain a doubt."""
    if starved := [view.server for view in facts.hosts if view.server is not None and view.is_starved]:
        return starved  # it also reads the others' responses late
    runs = (run for run in current_slow_stores(facts).values() if not run.is_lossy)
    slow = [run.follower for run in runs if run.is_repeated or run.mean_seconds >= _LONG_STALL_SECONDS]
    is_long = doubt.kind in ("slow", "unanswered") and doubt.seconds >= _LONG_STALL_SECONDS
    if doubt.server is not None:
        return [doubt.server] if is_long else slow
    is_alone = is_long and voters_of(facts) == [leader]
    # Slow followers hide the leader's own disk.
    return [*slow, leader] if slow or doubt.is_repeated or is_alone or _delays_commits(facts, leader) else []


def _delays_commits(facts: ClusterFacts, leader: ServerName) -> bool:
    """Whether recent commits waited for the leader alone. A follower's system calls do not prove its responses."""
    if facts.link_faults or not (facts.sees_tcp or facts.vantage == leader):
        return False
    waits = (
        seconds_between(stall.begun, stall.last)
        for stall in current_commit_stalls(facts)
        if awaits_leader(voters_in_stall(facts, stall), stall.acknowledged)
    )
    return sum(waits) >= _LONG_STALL_SECONDS
