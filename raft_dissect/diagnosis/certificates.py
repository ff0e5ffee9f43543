"""Findings about aborted TLS handshakes between members: which side aborts, how often and, if visible, why."""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.handshakes import handshake_failures, outsider
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import listed, quorum_impact, seconds_between, server, servers
from raft_dissect.util.references import reference
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.handshakes import AbortedHandshake, HandshakeFailure

_MAX_NOTES = 3


def aborted_handshakes(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield one finding for members whose handshakes still fail, and one for members that have recovered.

    Handshakes that may come from other programs on the members' hosts are reported as notes.
    """
    found = handshake_failures(facts, evidence)
    for is_ongoing in (True, False):
        if pairs := [failure for failure in found if failure.of_members and (failure.ended is None) == is_ongoing]:
            yield _finding(pairs, facts, evidence)
    others = [failure for failure in found if not failure.of_members and failure.ended is None]
    yield from map(_of_other_program, sorted(others, key=lambda failure: -len(failure.handshakes))[:_MAX_NOTES])


def _of_other_program(failure: HandshakeFailure) -> Finding:
    handshakes, (client, name) = failure.handshakes, failure.ends
    invalid = dict(filter(None, map(_invalid, handshakes)))
    summary = f"{len(handshakes):,} TLS handshakes from {client} to {server(name)} were aborted"
    return Finding.of(
        severity="note",
        kind="handshakes_aborted",
        description=Description(f"{summary}, {_aborting_side(handshakes)}").followed_by(*_reasons(handshakes, invalid)),
        advice=Advice(
            f"if {client} is a member, check its certificate and its clock", "A capture on the leader shows that."
        ),
        servers=(name,),
        evidence=(found.abort.place for found in handshakes),
    )


def _finding(pairs: Sequence[HandshakeFailure], facts: ClusterFacts, evidence: Evidence) -> Finding:
    handshakes = sorted((found for pair in pairs for found in pair.handshakes), key=lambda found: found.abort.place)
    ended = max((pair.ended for pair in pairs if pair.ended), default=None)
    counts = Counter(name for pair in pairs for name in pair.ends)
    invalid = dict(filter(None, map(_invalid, handshakes)))
    suspect = next(iter(invalid)) if len(invalid) == 1 else outsider(pairs, facts, evidence)
    names = sorted(counts, key=lambda name: (name != suspect, -counts[name], name != facts.vantage, str(name)))
    is_star = counts[names[0]] == len(pairs)
    between = f"between {server(names[0])} and {servers(names[1:])}" if is_star else f"among {servers(names)}"
    seconds = seconds_between(handshakes[0].abort.place, handshakes[-1].abort.place)
    description = Description(
        f"every TLS handshake {between} {'failed' if ended else 'fails'}",
        f"{len(handshakes):,} were aborted in {duration(seconds)}, {_aborting_side(handshakes)}",
    )
    return Finding.of(
        severity="warning" if ended else "problem",
        kind="handshakes_aborted",
        description=description.followed_by(*_reasons(handshakes, invalid), "" if ended else _impact(names, facts)),
        advice=_advice(names, suspect, list(invalid)),
        servers=tuple(names),
        evidence=(found.abort.place for found in handshakes),
        ended=ended,
    )


def _aborting_side(handshakes: Sequence[AbortedHandshake]) -> str:
    sides = {found.abort.by_client for found in handshakes}
    counts = Counter(found.by for found in handshakes).most_common()
    shares = [f"{count:,} by {reference(name)}" for name, count in counts]
    who = listed(shares) if len(counts) > 1 else f"all by {reference(counts[0][0])}"
    return who if len(sides) > 1 else f"{who}, on the {'connecting' if sides.pop() else 'accepting'} side"


def _reasons(handshakes: Sequence[AbortedHandshake], invalid: Mapping[ServerName, str]) -> Iterator[str]:
    if alerts := sorted({found.abort.alert for found in handshakes if found.abort.alert}):
        yield f"TLS alert: {', '.join(alerts)}."
    yield from (f"The certificate of {server(name)} {why}." for name, why in invalid.items())


def _invalid(handshake: AbortedHandshake) -> tuple[ServerName, str] | None:
    """Return the server whose certificate was not valid at the time of the capture, and the reason."""
    validity, now = handshake.abort.validity, handshake.abort.place.time_ns // SECOND_NS
    if validity is None or validity.not_before <= now <= validity.not_after:
        return None
    if now > validity.not_after:
        return handshake.rejected, f"expired on {_date(validity.not_after)}"
    return handshake.rejected, f"is not valid before {_date(validity.not_before)}"


def _date(seconds: int) -> str:
    return f"{datetime.fromtimestamp(0, UTC) + timedelta(seconds=seconds):%Y-%m-%d %H:%M} UTC"


def _impact(names: Sequence[ServerName], facts: ClusterFacts) -> str:
    absent = [absence.server for absence in facts.absences if absence.ended is None and absence.server in names]
    if not facts.confirmed:
        return "No Raft traffic was seen, so these hosts are only assumed to be a cluster."
    if absent:
        return quorum_impact(facts, absent[0])
    return "These servers cannot open new connections to each other."


def _advice(names: Sequence[ServerName], suspect: ServerName | None, invalid: Sequence[ServerName]) -> Advice:
    if invalid:
        return Advice(f"check the clocks, then renew the certificate of {servers(invalid)}")
    if suspect is not None:
        return Advice(
            f"compare the cluster certificate and the clock of {server(suspect)} with those of the other members"
        )
    return Advice(f"compare the cluster certificates and the clocks of {servers(names)}, and check the expiry dates")
