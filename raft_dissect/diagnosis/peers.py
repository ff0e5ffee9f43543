"""Findings about periods in which the capture shows no leader, although the rest of the cluster may have had one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.missing import STATES, seconds_of
from raft_dissect.diagnosis.words import bring_back, capital, seconds_between, server, servers
from raft_dissect.util.references import reference
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, LeaderUnknown, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place


def peers_down(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a finding if no leader is visible and several peers are missing, unless the quorum is provably lost."""
    found = health(facts)
    missing = [absence for absence in facts.absences if absence.ended is None and absence.server != facts.vantage]
    names = tuple(absence.server for absence in missing)
    blocked = _blocked_peers(facts, names) if missing else ()
    isolated = [absence for absence in missing if absence.evidence == "isolated"]
    if found.leader is not None and isolated:
        yield _unanswered(facts, isolated)
    least = 2 if facts.confirmed and not isolated else 1
    if found.leader is not None or found.state == "no_leader" or len(names + blocked) < least:
        return
    observers = _observers(facts, names)
    links = f", and the link to {servers(blocked)} is blocked" if blocked else ""
    hedge = "" if facts.confirmed else "No Raft traffic was seen, so these hosts are only assumed to be a cluster."
    advice = Advice(bring_back(found.members._replace(missing=tuple(missing))))
    if blocked or all(absence.kind in ("unresponsive", "cut_off") for absence in missing):
        own = _own_side(observers)
        advice = Advice(
            f"check {own} first, then {servers(names)}", "The others may have a leader that this capture cannot see."
        )
    yield Finding.of(
        severity="problem" if len(names + blocked) > 1 else "warning",
        kind="peers_down",
        description=Description(f"no leader is visible {_where(facts)}", f"{describe(missing)}{links}", context=hedge),
        advice=advice,
        servers=(*observers, *names),
        evidence=sorted(absence.place for absence in missing),
    )


def past_silences(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the latest ended periods without a visible leader that no single server or failed link explains."""
    gaps = [gap for gap in facts.leader_unknown if gap.cause in ("one_place", "voter_has_leader")]
    past = (absence for absence in facts.absences if absence.evidence == "isolated" and absence.ended)
    if while_led := [absence for absence in past if not any(absence.overlaps(gap.first, gap.last) for gap in gaps)]:
        yield _unanswered(facts, while_led)
    for gap in gaps[-MAX_SEPARATE_FINDINGS:]:
        before, after = facts.leader_at(gap.first), facts.leader_at(gap.last)
        missing = [absence for absence in facts.absences if absence.overlaps(gap.first, gap.last)]
        faults = (fault for fault in facts.link_faults if fault.place <= gap.last)
        if any(fault.ended is None or fault.ended >= gap.first for fault in faults):
            continue
        if after is not None and (isolated := [absence for absence in missing if absence.evidence == "isolated"]):
            yield _lost_contact(facts, gap, isolated)
        elif before and after and not missing and gap.first.file == gap.last.file and _is_outage(facts, gap):
            if _fell_silent(before.leader, gap, evidence):
                yield _silent_leader(gap, before.leader, after.leader)
        elif lost := _lost_together(facts, gap, missing):
            yield _lost_contact(facts, gap._replace(last=min(gap.last, lost[0])), lost[1])


def _lost_together(
    facts: ClusterFacts, gap: LeaderUnknown, missing: Sequence[Absence]
) -> tuple[Place, list[Absence]] | None:
    """Return the last moment of a period at which two peers were missing, and their absences, unless they still are."""
    peers = [absence for absence in missing if absence.server != facts.vantage and absence.kind != "cut_off"]
    if len(peers) < len(missing) or sum(absence.ended is None for absence in peers) > 1:
        return None
    for end in sorted((absence.ended for absence in peers if absence.ended is not None), reverse=True):
        last = min(end, gap.last)
        together = [absence for absence in peers if absence.overlaps(last, last)]
        since = max((gap.first, *(absence.begun for absence in together)))
        if len({absence.server for absence in together}) > 1 and last.time_ns - since.time_ns >= facts.timing.hung_ns:
            return last, together
    return None


def _is_outage(facts: ClusterFacts, gap: LeaderUnknown) -> bool:
    """Whether heartbeats paused for an election timeout. A much longer pause means that the observer was a spare."""
    return facts.timing.hung_ns <= gap.last.time_ns - gap.first.time_ns <= facts.timing.election_ns


def _fell_silent(leader: ServerName, gap: LeaderUnknown, evidence: Evidence) -> bool:
    """Whether the leader paused for long enough to count as hung. In TLS, a gap may only lack a known pattern."""
    pauses = evidence.raft_from(leader).gaps(gap.first.time_ns, gap.last.time_ns)
    return any(
        last is None or until is None or until.time_ns - last.time_ns >= evidence.timing.hung_ns
        for last, until in pauses
    )


def _lost_contact(facts: ClusterFacts, gap: LeaderUnknown, missing: Sequence[Absence]) -> Finding:
    summary = f"no leader was visible {_where(facts)} for {duration(seconds_between(gap.first, gap.last))}"
    return _lost_peers(facts, missing, summary, gap.last)


def _unanswered(facts: ClusterFacts, missing: Sequence[Absence]) -> Finding:
    """Describe a loss of contact that did not hide the leader. The absences are all ongoing, or have all ended."""
    names, ended = tuple(dict.fromkeys(absence.server for absence in missing)), missing[-1].ended
    longest = max(seconds_of(facts, absence) for absence in missing)
    summary = f"contact with {servers(names)} {'was' if ended else 'has been'} lost for {duration(longest)}"
    return _lost_peers(facts, missing, summary, ended, "No other host responded, so the fault may be on either side.")


def _lost_peers(
    facts: ClusterFacts, missing: Sequence[Absence], summary: str, ended: Place | None, context: str = ""
) -> Finding:
    latest = {absence.server: absence for absence in missing}
    names = tuple(latest)
    observers = _observers(facts, names)
    advice = Advice(f"check what {servers(names)} have in common: a host, a storage system, or a network")
    if any(absence.evidence == "isolated" for absence in missing):
        advice = Advice(f"check {_own_side(observers)} first, then {servers(names)}")
    description = Description(summary, describe(list(latest.values()), is_ongoing=not ended), context)
    places = sorted(absence.place for absence in missing)
    return Finding.of("warning", "peers_down", description, advice, (*observers, *names), places, ended)


def _own_side(observers: Sequence[ServerName]) -> str:
    return f"the link, the firewall and the listening address of {servers(observers)}" if observers else "the network"


def _silent_leader(gap: LeaderUnknown, before: ServerName, after: ServerName) -> Finding:
    then = "It then resumed" if before == after else f"{capital(server(after))} then took over"
    return Finding.of(
        severity="warning",
        kind="leader_silent",
        description=Description(
            f"no heartbeats from leader {reference(before)} for {duration(seconds_between(gap.first, gap.last))}",
            "the capture cannot show whether the leader, the network or this host stalled",
            context=f"{then}.",
        ),
        advice=Advice(f"check the logs and the load of {server(before)} and of this host at that time"),
        servers=(before,),
        evidence=(place for place in (gap.first, gap.last) if place.frame),
        ended=gap.last,
    )


def _where(facts: ClusterFacts) -> str:
    """Name the capture point. Other servers that merely appear in the capture may well have a leader."""
    return "in this capture" if facts.vantage is None else f"from {server(facts.vantage)}"


def _blocked_peers(facts: ClusterFacts, missing: Sequence[ServerName]) -> tuple[ServerName, ...]:
    """Return the running servers with which the capturing server can no longer exchange Raft messages."""
    lasting = (fault for fault in facts.link_faults if fault.ended is None and fault.kind != "loss")
    links = [(fault.sender, fault.receiver) for fault in lasting if not fault.raft_flows]
    peers = (name for link in links if facts.vantage in link for name in link)
    return tuple(dict.fromkeys(name for name in peers if name != facts.vantage and name not in missing))


def _observers(facts: ClusterFacts, missing: Sequence[ServerName]) -> tuple[ServerName, ...]:
    if facts.vantage is not None:
        return (facts.vantage,)
    senders = (
        failure.sender for failure in facts.unreached if failure.receiver in missing and failure.sender not in missing
    )
    # Without a failure of TCP, the unanswered requests are those of the only server that still sends.
    sending = (known.name for known in facts.servers if known.last_seen and known.name not in missing)
    return tuple(dict.fromkeys(senders)) or tuple(sending)[:1]


def describe(missing: Sequence[Absence], *, is_ongoing: bool = True) -> str:
    """Describe missing servers, such as "servers 1 and 2 are down, and server 3 is hung"."""
    by_state: dict[str, list[ServerName]] = {}
    for absence in sorted(missing, key=lambda absence: str(absence.server)):
        # While the observer may be at fault, state only what it saw.
        seen = "response" if "process_hung" in absence.causes else "acknowledgement"
        by_state.setdefault(seen if absence.evidence == "isolated" else STATES[absence.kind], []).append(absence.server)
    return ", and ".join(_clause(names, state, is_ongoing=is_ongoing) for state, names in by_state.items())


def _clause(names: Sequence[ServerName], state: str, *, is_ongoing: bool) -> str:
    is_plural = len(names) > 1
    if state == "acknowledgement":
        return f"packets to {servers(names)} {'are' if is_ongoing else 'were'} not acknowledged"
    if state == "response":
        return f"{servers(names)} {('does', 'do')[is_plural] if is_ongoing else 'did'} not respond"
    return f"{servers(names)} {(('is', 'are') if is_ongoing else ('was', 'were'))[is_plural]} {state}"
