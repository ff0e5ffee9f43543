"""One finding for each server that is or was missing, with the failure mode, the evidence and the impact on quorum."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.network.reach import MAX_TIMES
from raft_dissect.cluster.state.health import Health, health
from raft_dissect.cluster.thresholds import STARTING_NS
from raft_dissect.diagnosis.addresses import with_lost_leader
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.partitions import for_router_resets
from raft_dissect.diagnosis.words import SAFE_REJOIN, impact_on, seconds_between, server, servers
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, Rejection, ServerName
    from raft_dissect.values import Place

RESTART_SECONDS = 5.0
"""A server that is back within this time is considered restarted, which is reported as a note."""
_STALL_SECONDS = 5.0
"""A shorter silence that has ended is only a note. Overloaded hosts cause such pauses without affecting the cluster."""
_OTHER_HOST = (
    "If it is listening, check its firewall, and whether another host has its address (`-i IFACE` shows that)."
)
CHECK_SHUTDOWN = "check whether its host was shut down or is rebooting, then its link"
_KINDS: dict[AbsenceKind, str] = {
    "down": "server_down",
    "gone": "server_gone",
    "hung": "silent_follower",
    "cut_off": "server_unresponsive",
    "unresponsive": "server_unresponsive",
}
STATES: dict[AbsenceKind, str] = {
    "down": "down",
    "gone": "unreachable",
    "hung": "hung",
    "cut_off": "cut off",
    "unresponsive": "unresponsive",
}


def missing_servers(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a finding for each ongoing absence, and one for all past absences of the same server and kind."""
    groups: dict[tuple[ServerName, AbsenceKind, bool], list[Absence]] = {}
    for absence in facts.absences:
        if not _has_other_finding(facts, absence):
            groups.setdefault((absence.server, absence.kind, absence.ended is None), []).append(absence)
    if groups:
        found = health(facts)
        hides_leader = found.state == "unknown" and _is_only_listed(facts)
        for (name, _, _), times in groups.items():
            finding = _finding(facts, found, times)
            yield with_lost_leader(facts, finding, name) if hides_leader else finding


def _is_only_listed(facts: ClusterFacts) -> bool:
    """Whether only a member list shows a cluster. Without the list, `peers.py` would say that no leader is visible."""
    return facts.estimated and bool(facts.rosters) and not (facts.leaders or facts.hosts or facts.link_faults)


def _has_other_finding(facts: ClusterFacts, absence: Absence) -> bool:
    if absence.is_direct:
        return True
    if absence.kind == "down":
        return absence.ended is not None and seconds_of(facts, absence) < RESTART_SECONDS
    links = (fault for fault in facts.link_faults if absence.server in (fault.sender, fault.receiver))
    is_blocked = any(
        (fault.may_be_overflow or (absence.kind == "cut_off" and fault.kind != "loss"))
        and absence.overlaps(fault.place, fault.ended or fault.last)
        for fault in links
    )
    return absence.evidence in ("isolated", "handshake") or is_blocked


def _finding(facts: ClusterFacts, found: Health, times: Sequence[Absence]) -> Finding:
    last = times[-1]
    name, longest = last.server, max(seconds_of(facts, absence) for absence in times)
    subject, state = server(name), STATES[last.kind]
    if last.ended is None and last.unwatched is not None:
        return _unwatched(facts, last, last.unwatched)
    if last.ended is None:
        what = f"{subject} has been {state} for {duration(longest)}" if longest >= 1 else f"{subject} is {state}"
    elif len(times) == 1:
        is_bound = last.evidence == "closed" or last.unwatched is not None
        what = f"{subject} was {state} for {'up to ' * is_bound}{duration(longest)}"
    else:
        what = f"{subject} was {state} {how_often(facts, times)}, for up to {duration(longest)}"
    evidence, advice = _DESCRIBED[last.kind](facts, last)
    is_stall = last.ended is not None and last.kind not in ("down", "gone") and longest < _STALL_SECONDS
    is_stall = is_stall and not any(_was_leader(facts, absence) for absence in times)
    return Finding.of(
        severity="note" if is_stall else "warning",
        kind=_KINDS[last.kind],
        description=Description(what, evidence, context="" if last.ended else impact_on(found, name)),
        advice=advice,
        servers=(name, *_observers(facts, name)),
        evidence=(absence.place for absence in times),
        ended=None if _may_recur(facts, times) else last.ended and max(last.ended, last.reached or last.ended),
    )


def _was_leader(facts: ClusterFacts, absence: Absence) -> bool:
    """Whether a server was the leader when it went missing, so that even a short stall held up all writes."""
    leader = facts.leader_at(absence.begun)
    return leader is not None and leader.leader == absence.server


def _may_recur(facts: ClusterFacts, times: Sequence[Absence]) -> bool:
    """Whether a server may be in a slow restart loop: it exited soon after a restart, and has only just come back."""
    last, end = times[-1], facts.end
    if len(times) < 2 or last.kind != "down" or last.ended is None or end is None:
        return False
    uptime = seconds_between(times[-2].ended or last.begun, last.begun)
    return max(uptime, seconds_between(last.ended, end)) < STARTING_NS / SECOND_NS


def _unwatched(facts: ClusterFacts, absence: Absence, last: Place) -> Finding:
    name, seconds = server(absence.server), seconds_between(absence.begun, last)
    evidence, _ = _DESCRIBED[absence.kind](facts, absence._replace(ended=last))
    length = f" for at least {duration(seconds)}" if seconds else ""
    other_view = "give --process the program's name" if absence.evidence == "exited" else "run `health --probe`"
    return Finding.of(
        severity="note" if absence.evidence == "closed" and not seconds else "warning",  # as in a rolling restart
        kind=_KINDS[absence.kind],
        description=Description(
            f"{name} was {STATES[absence.kind]}{length}",
            evidence,
            context="This capture cannot show whether it is back.",
        ),
        advice=Advice(f"check the log of {name}, or {other_view}"),
        servers=(absence.server,),
        evidence=dict.fromkeys((absence.place, last)),
        ended=last,
    )._replace(may_continue=True)


def _observers(facts: ClusterFacts, name: ServerName) -> tuple[ServerName, ...]:
    return tuple(dict.fromkeys(failure.sender for failure in facts.unreached if failure.receiver == name))


def how_often(facts: ClusterFacts, times: Sequence[Absence]) -> str:
    """Return how often a server was missing, with "at least" if old evidence has been discarded."""
    name, kind = times[0].server, times[0].kind
    if kind == "down":
        is_part = any(path.whole_until is not None and name in (path.sender, path.receiver) for path in facts.paths)
    else:
        failures = Counter(
            (failure.sender, failure.address)
            for failure in facts.unreached
            if name in (failure.sender, failure.receiver)
        )
        is_part = MAX_TIMES in failures.values()
    return f"{'at least ' if is_part else ''}{len(times)} times"


def seconds_of(facts: ClusterFacts, absence: Absence) -> float:
    """Return how long a server was missing, up to the end of the capture at most."""
    return seconds_between(absence.begun, absence.ended or facts.end or absence.place)


def _down(facts: ClusterFacts, absence: Absence) -> tuple[str, Advice]:
    name = server(absence.server)
    evidence = {
        "refused": f"its host refuse{'d' if absence.ended or absence.vanished else 's'} connections",
        "exited": "the watched process exited",
    }.get(absence.evidence, "it closed all its connections")
    if absence.vanished is not None:
        silence = duration(seconds_between(absence.vanished, facts.end or absence.vanished))
        return f"{evidence}, and its address has been unreachable for {silence}", Advice(CHECK_SHUTDOWN)
    if absence.ended is not None:
        return evidence, Advice(f"check the log of {name} from just before it stopped")
    follow_up = "If it does not start, run `sudo raft-dissect disk` there."
    if not facts.sees_tcp and absence.evidence == "refused" and facts.last_seen(absence.server) is None:
        follow_up += f" {_OTHER_HOST}"
    return evidence, Advice(
        f"check the log of {name}, and run `ss -tlnp` on its host to see whether it is listening", follow_up
    )


def _gone(facts: ClusterFacts, absence: Absence) -> tuple[str, Advice]:
    failures = [s for s in facts.unreached if s.receiver == absence.server and absence.overlaps(s.place, s.last)]
    observers = tuple(dict.fromkeys(failure.sender for failure in failures))
    evidence = f"its host acknowledge{'d' if absence.ended else 's'} nothing"
    if observers:
        evidence += f" from {servers(observers)}"
    action = "check its host, its link, its firewall and the routes to it"
    if any(failure.kind == "unresolved" for failure in failures):
        action = "check its host, its link and the routes to it"  # an IP firewall lets ARP through
        requests = (
            "neighbour solicitations" if any(failure.address.count(":") > 1 for failure in failures) else "ARP requests"
        )
        evidence += f", and {requests} get no reply"
    if router := next((failure.by for failure in failures if failure.kind == "unreachable" and failure.by), None):
        evidence += f", and {router} reports it unreachable (ICMP)"
    if absence.ended is not None:
        return evidence, Advice(action, "A paused VM has the same symptoms.")
    return evidence, (
        Advice(
            action,
            "Remove the member only if it is permanently lost, and the others have a quorum (`raft-dissect "
            "explain membership`).",
        )
    )


def _hung(facts: ClusterFacts, absence: Absence) -> tuple[str, Advice]:
    name = server(absence.server)
    rejection = rejection_before(facts, absence)
    if rejection is not None and absence.ended is None:
        return (
            "its host still sends TCP ACKs, but its process stopped responding just after it rejected entries "
            f"that did not match its log (last index {rejection.last_log_index})",
            Advice(
                f"check the log of {name}: Raft shuts down when its log contradicts the leader's",
                f"If its data is from another cluster or predates a recovery, {SAFE_REJOIN}.",
            ),
        )
    evidence = (
        "its process did not respond, although its host kept sending TCP ACKs"
        if absence.ended
        else "its process does not respond, although its host still sends TCP ACKs"
    )
    return evidence, Advice(f"check whether the process of {name} is paused, swapping, or blocked on its disk")


def rejection_before(facts: ClusterFacts, absence: Absence) -> Rejection | None:
    """Return the server's last rejection of entries, if the server fell silent right afterwards."""
    rejections = [
        rejection
        for rejection in facts.rejections
        if rejection.by == absence.server
        and rejection.kind == "append_entries"
        and abs(absence.begun.time_ns - rejection.place.time_ns) <= SECOND_NS
    ]
    return rejections[-1] if rejections else None


def _not_following(_: ClusterFacts, absence: Absence) -> tuple[str, Advice]:
    asks, do = ("asked", "did") if absence.ended else ("asks", "do")
    return (
        f"it {asks} for votes instead of responding, so the leader's heartbeats {do} not reach it",
        Advice(f"check the network and the firewalls between the leader and {server(absence.server)}"),
    )


def _unresponsive(facts: ClusterFacts, absence: Absence) -> tuple[str, Advice]:
    if absence.evidence == "campaign":
        return _not_following(facts, absence)
    evidence, name = f"it {'did' if absence.ended else 'does'} not respond", server(absence.server)
    if absence.causes == ("address_changed",):
        suspects = "Another host may have that address, or a firewall may reset its connections."
        if new_host := facts.new_host(absence.server):
            suspects = f"It may have moved to {new_host}."
        return f"{evidence} at its address", Advice(f"check the address of {name}", suspects)
    if absence.evidence == "refused":
        refused = f"connections to its address {'were' if absence.ended else 'are'} refused"
        if absence.is_refused_on_path:
            return refused, Advice(for_router_resets([absence.server]))
        return refused, Advice(f"check whether {name} is running", _OTHER_HOST)
    if absence.causes == ("not_listening",):
        return f"{evidence}, and refuses new connections", Advice(f"run `ss -tlnp` on the host of {name}")
    if "host_gone" not in absence.causes and "link_blocked" not in absence.causes and absence.causes:
        return f"{evidence}, although its host receives the requests", Advice(
            f"check the process and the log of {name}"
        )
    if facts.sees_tcp:
        return (
            f"{evidence}, and the capture cannot show whether its process or the network failed",
            Advice(f"check the process and the host of {name}, and the routes in both directions"),
        )
    return (
        f"{evidence}, and without packets from an interface a hung process and a network fault look the same",
        Advice(f"check the process of {name} and the network to it", "Add `-i IFACE` to tell them apart."),
    )


_DESCRIBED: dict[AbsenceKind, Callable[[ClusterFacts, Absence], tuple[str, Advice]]] = {
    "down": _down,
    "gone": _gone,
    "hung": _hung,
    "cut_off": _not_following,
    "unresponsive": _unresponsive,
}
