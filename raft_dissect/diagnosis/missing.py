"""Servers that are missing while the others go on: what their machines still do, and how many more may fail."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.network.reach import MAX_TIMES
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import capital, left_of, seconds_between, server
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, Rejection, ServerName
    from raft_dissect.values import Place

SHORT_SECONDS = {"down": 5.0, "gone": 2.0, "hung": 2.0, "cut_off": 5.0}
"""Who is back so soon was restarted, or lost its connections or a few packets, and nobody minds."""
_JUST_NOW_SECONDS = 1.0
"""Who is missing for less at the end of the capture may be back at once."""
_AT_ONCE_NS = 1_000_000_000


def missing_servers(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that were missing for a while, or still are; several such times of one kind are one finding."""
    groups: dict[tuple[ServerName, str], list[Absence]] = {}
    for absence in facts.absences:
        seconds = seconds_of(facts, absence)
        # Who is cut off has a finding about the way that is blocked.
        least = _JUST_NOW_SECONDS if absence.ended is None else SHORT_SECONDS[absence.kind]
        if absence.kind != "cut_off" and seconds >= least:
            groups.setdefault((absence.server, absence.kind), []).append(absence)
    for (name, kind), times in groups.items():
        last = times[-1]
        longest = duration(max(seconds_of(facts, one) for one in times))
        long = f"for {longest}" if len(times) == 1 else f"{how_often(facts, times)}, for up to {longest}"
        still = "" if last.ended else ", up to the end of the capture"
        members = quorum(facts, facts.end or last.place)
        left = f"; {left_of(members)}" if not last.ended and name in members.voters else ""
        detail, advice = _DESCRIBED[kind](facts, last)
        yield Finding(
            "warning",
            _KINDS[kind],
            f"{capital(server(name))} {_STATES[kind][last.ended is not None]} {long}{still}: {detail}{left}.",
            advice,
            (name, *(one.sender for one in facts.unreached if one.receiver == name)),
            tuple(one.place for one in times[:10]),
            ended=last.ended and max(last.ended, last.reached or last.ended),
        )


def how_often(facts: ClusterFacts, times: Sequence[Absence]) -> str:
    """How often a server was missing in one way; of very many times not all that shows them is kept."""
    name, kind = times[0].server, times[0].kind
    if kind == "down":
        is_part = any(one.whole_until is not None and name in (one.sender, one.receiver) for one in facts.paths)
    else:
        signs = Counter((one.sender, one.address) for one in facts.unreached if name in (one.sender, one.receiver))
        is_part = MAX_TIMES in signs.values()
    return f"{'at least ' if is_part else ''}{len(times)} times"


def seconds_of(facts: ClusterFacts, absence: Absence) -> float:
    """For how long a server was missing, up to the end of the capture at most."""
    return seconds_between(absence.begun, absence.ended or facts.end or absence.place)


def _down(facts: ClusterFacts, absence: Absence) -> tuple[str, str]:
    name = server(absence.server)
    refuses = any(one.receiver == absence.server and one.kind == "refused" for one in facts.unreached)
    return (
        "its machine refuses connections" if refuses else "its connections ended, and it opened no other",
        f"Look why {name} does not run: its log, and `ss -tlnp` on its machine, which shows who listens."
        if absence.ended is None
        else f"Look into the log of {name} from just before.",
    )


def _gone(facts: ClusterFacts, absence: Absence) -> tuple[str, str]:
    signs = [one for one in facts.unreached if one.receiver == absence.server and absence.overlaps(one.place, one.last)]
    says = next((one.by for one in signs if one.kind == "unreachable" and one.by), None)
    what = f"it acknowledge{'s' if absence.ended is None else 'd'} nothing, not even in TCP"
    if any(one.kind == "unresolved" for one in signs):
        what += ", and nobody answers for its address (ARP)"
    if says is not None:
        what += f", and {says} says that it cannot be reached"
    if absence.ended is not None:
        return (
            what,
            "Look at its machine, its cable and its switch; a paused virtual machine looks the same.",
        )
    return what, "Bring its machine or its network back, or remove it from the cluster."


def _hung(facts: ClusterFacts, absence: Absence) -> tuple[str, str]:
    name = server(absence.server)
    refused = _conflict(facts, absence)
    if refused is not None and absence.ended is None:
        return (
            f"since it was sent the entries after its own last one ({refused.last_log_index}) it answers nothing, and "
            "only acknowledges in TCP",
            "So does a server whose Raft shut down, as when its log contradicts the leader's: look at the log of "
            f"{name}. If its data are from another cluster or from a recovery, clear them and let it join again.",
        )
    return (
        "its machine goes on to acknowledge what it is sent",
        f"The process of {name} hung or was paused, or its disk stood still: look at its log and its machine.",
    )


def _conflict(facts: ClusterFacts, absence: Absence) -> Rejection | None:
    """The last refusal of entries, if the server fell silent at once."""
    refusals = [
        one
        for one in facts.rejections
        if one.by == absence.server and one.kind == "append_entries" and _is_just_before(one.place, absence.begun)
    ]
    return refusals[-1] if refusals else None


def _is_just_before(place: Place, begun: Place) -> bool:
    return abs(begun.time_ns - place.time_ns) <= _AT_ONCE_NS


_KINDS = {"down": "server_down", "gone": "server_gone", "hung": "silent_follower"}
_STATES = {
    "down": ("is down", "was down"),
    "gone": ("is gone", "was gone"),
    "hung": ("says nothing", "said nothing"),
}
"""Of those that are still missing at the end, and of others."""
_DESCRIBED: dict[str, Callable[[ClusterFacts, Absence], tuple[str, str]]] = {
    "down": _down,
    "gone": _gone,
    "hung": _hung,
}
