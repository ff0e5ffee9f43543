"""Findings and doubts about an inspected server whose Raft log was deleted, damaged or replaced.

The first member of a cluster bootstraps a new, empty one whenever it starts without a log.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.cluster.state.rosters import led_since
from raft_dissect.diagnosis.findings import Advice, Description, Finding, Step
from raft_dissect.diagnosis.words import first_few, server, servers
from raft_dissect.util.addresses import is_loopback, split

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView

_CHECK_DIRECTORY = Advice(
    "check whether its data directory was replaced or is not mounted, and read `raft-dissect explain membership`",
    "The other members may hold the only copy of the database, so do not remove or empty them.",
)
_CHECK_RECOVERY = Advice(
    "check whether a recovery was forced on it, or an old backup restored, and read `raft-dissect explain membership`",
    "Writes that it accepts never reach the other members, and are lost when it joins them again.",
)


def lost_log(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Report a log that is gone or replaced, or a truncated one that no other voter can complete."""
    if found := _damage(view) or _emptied(facts, view) or _replacement(facts, view, name):
        text, advice = found
        text = text._replace(summary=f"{server(name)} {text.summary}")
        yield Finding.of("problem", "log_lost", text, advice, (name,), ())


def _damage(view: HostView) -> tuple[Description, Advice] | None:
    if view.log_fault == "deleted":
        text = Description("writes to a Raft log that was deleted", "it loses those entries when it stops")
        return text, Advice("back up the database before any restart, and read `raft-dissect explain membership`")
    if view.log_fault == "moved":
        text = Description("runs without its data directory", "the directory was moved, replaced or mounted over")
        return text, Advice(
            "put the original directory back, and back up the database: a restart may fail",
            "Segments that filled up meanwhile leave a gap in the log, with which the server cannot start.",
        )
    if view.log_fault == "incomplete":
        text = Description("has missing or damaged Raft files", "its next start may fail, or lose entries or its vote")
        return text, Advice("back up the database before any restart, and restore the files if they were moved")
    if view.log_fault == "truncated" and view.is_sole_voter:
        text = Description(
            "discarded damaged log segments at a recent start, and is now the only voter",
            "it may have lost committed data, and forgotten other members",
        )
        return text, Advice(
            "compare its member list with those of other hosts, "
            "and run `sudo raft-dissect disk` before you change anything"
        )
    return None


def _emptied(facts: ClusterFacts, view: HostView) -> tuple[Description, Advice] | None:
    """Describe a running voter without a log. While a leader is in contact, the traffic shows whether it catches up."""
    if not view.facts.has_empty_log or view.is_stopped or view.server not in voters_of(facts) or facts.leaders:
        return None
    text = Description(
        "is listed as a voter, but its Raft log is empty", "it cannot vote until a leader has sent it the log"
    )
    return text, _CHECK_DIRECTORY


def _replacement(facts: ClusterFacts, view: HostView, name: ServerName) -> tuple[Description, Advice] | None:
    if not view.is_sole_voter or view.facts.configuration_index is None:
        return None
    # A log that was read before the leadership began may simply predate a promotion.
    if (since := led_since(facts, name)) is not None and since <= view.place:
        summary = "is the only voter according to its own log, although another server leads it"
        text = Description(summary, "it can act as a second leader, with a database of its own")
        return text, _CHECK_DIRECTORY if view.facts.configuration_index == 1 else _CHECK_RECOVERY
    if view.facts.has_new_log:
        summary = "has lost its Raft log, and started an empty database"
        return Description(summary, "it was already clustered when its present log began"), _CHECK_DIRECTORY
    if _has_always_been_alone(view) and (candidates := _candidates(facts, name)):
        summary = f"has a log without other members, but gets vote requests from {servers(candidates)}"
        return Description(summary, "it has probably lost its log, and started an empty database"), _CHECK_DIRECTORY
    return None


def possible_former_members(view: HostView) -> Step | None:
    """Return the doubt about the remote clients of a cluster that was never changed. Spares request no votes.

    Members with names are those of LXD or Incus, whose port also serves their API.
    """
    own, process = view.facts.own, view.facts.process
    if own is None or process is None or own.name or not _has_always_been_alone(view):
        return None
    hosts = dict.fromkeys(split(caller)[0] for caller in process.callers)
    if not (remote := [host for host in hosts if host not in own.hosts and not is_loopback(host)]):
        return None
    return Step(
        f"it has no other member, and has clients on {first_few(remote)}",
        "if those were members, it has lost its log, so run `sudo raft-dissect disk` on them before any change; "
        "otherwise confirm its member list with --members",
    )


def _has_always_been_alone(view: HostView) -> bool:
    return view.facts.members == (view.facts.own,) and view.facts.configuration_index == 1


def _candidates(facts: ClusterFacts, voter: ServerName) -> list[ServerName]:
    """Return the servers that count another as a voter."""
    return [*dict.fromkeys(election.candidate for election in facts.elections if voter in election.requests)]
