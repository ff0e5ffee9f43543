"""Voters that are missing at the end of a capture, and that no other finding tells of."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.diagnosis.words import capital, left_of, seconds_between, server
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import AbsenceKind, ClusterFacts, ServerName

_OF_WAYS = ("partition", "lost_one_way")
"""Kinds of findings that are about each of their servers."""
_DESCRIBED: dict[AbsenceKind, tuple[str, str, str, str]] = {
    "down": ("server_down", "is down", "its connections ended, and it opened no other", "Look why it does not run"),
    "gone": ("server_gone", "is gone", "what it is sent is not acknowledged", "Look at its machine and its network"),
    "hung": (
        "silent_follower",
        "says nothing",
        "no answer of it is in the capture",
        "Look whether it runs, and whether what it sends passes the place of the capture",
    ),
    "cut_off": (
        "partition",
        "does not follow",
        "it is there, and seems not to hear the leader",
        "Look at the network and the firewalls on the way to it",
    ),
}
"""By how a voter is missing: the kind of finding, what it does, how that shows, and what to do."""


def untold_absences(facts: ClusterFacts, findings: Sequence[Finding]) -> Iterator[Finding]:
    """A finding for each voter that counts as missing while somebody leads, and that has none among `findings`."""
    found = health(facts)
    for absence in found.members.missing if found.leader is not None else ():
        if not any(_tells_of(one, absence.server) for one in findings):
            kind, state, sign, advice = _DESCRIBED[absence.kind]
            long = duration(seconds_between(absence.begun, facts.end or absence.begun))
            yield Finding(
                "warning",
                kind,
                f"{capital(server(absence.server))} {state} for {long}, up to the end of the capture: {sign}; "
                f"{left_of(found.members)}.",
                f"{advice}.",
                (absence.server,),
                (absence.place,),
            )


def _tells_of(finding: Finding, name: ServerName) -> bool:
    """Whether a finding says that a server is missing, or why, up to the end."""
    if finding.ended is not None or name not in finding.servers:
        return False
    is_about = finding.servers[0] == name or finding.kind in _OF_WAYS
    says_why = "silent_follower" in KINDS[finding.kind].explains
    return is_about and (says_why or finding.kind in ("silent_follower", "vain_candidate"))
