"""Findings about membership: failed leadership transfers, flapping or unseen voters, and incompatible releases."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.losses import has_lossy_leader
from raft_dissect.cluster.state.quorum import has_unmatched_names
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import REASONS, SAFE_RESTART, capital, seconds_between, server, servers
from raft_dissect.util.units import duration
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Transfer, TransferOutcome, TransferReason
    from raft_dissect.values import Place

_FLAPPING_DEMOTIONS = 3
"""Minimum number of demotions that counts as flapping. A rolling upgrade demotes each voter once."""
_FAILED: dict[TransferOutcome, str] = {"ignored": "did not start an election", "failed": "lost the election"}
_TRANSFER_REASONS: dict[TransferReason, str] = {
    "log_behind": ": it had not acknowledged the leader's whole log",
    "not_a_voter": ": it is not a voter",
    "stale_term": ": it was already in a later term",
    "connection_lost": ": its connection to the leader ended",
    "other_leader": ": another server became leader",
}


def failed_transfers(facts: ClusterFacts) -> Iterator[Finding]:
    """Report leadership transfers that did not make the target the leader."""
    alike: dict[tuple[object, ...], list[Transfer]] = {}
    for transfer in facts.transfers:
        if transfer.outcome in _FAILED:
            key = transfer.leader, transfer.target, transfer.outcome, _why(transfer)
            alike.setdefault(key, []).append(transfer)
    for transfers in alike.values():
        if len(transfers) > MAX_SEPARATE_FINDINGS:
            yield _failed(transfers, f"{len(transfers):,} times")
        else:
            yield from (_failed([transfer], f"in term {transfer.term}") for transfer in transfers)


def _failed(transfers: Sequence[Transfer], when: str) -> Finding:
    """Return one finding for transfers that failed in the same way."""
    first = transfers[0]
    return Finding.of(
        "warning",
        "failed_transfer",
        Description(
            f"leadership transfer from {server(first.leader)} to {server(first.target)} failed {when}",
            context=f"{capital(server(first.target))} {_FAILED[first.outcome]}{_why(first)}.",
        ),
        _advice(first),
        (first.leader, first.target),
        (transfer.place for transfer in transfers),
    )


def _why(transfer: Transfer) -> str:
    if transfer.reason == "refused":
        reasons = dict.fromkeys(refusal.reason for refusal in transfer.refused)
        voters = servers(tuple(refusal.voter for refusal in transfer.refused))
        return f": {voters} refused ({', '.join(REASONS[reason] for reason in reasons)})"
    if transfer.reason == "old_leader_went_on":
        return f": {server(transfer.leader)} remained leader"
    return _TRANSFER_REASONS.get(transfer.reason or "unknown", "")


def _advice(transfer: Transfer) -> Advice:
    target = server(transfer.target)
    if transfer.outcome == "ignored" and transfer.reason in ("log_behind", "unknown", None):
        return Advice(f"check the log of {target}", "It must be a voter, follow the leader and have caught up.")
    if transfer.reason == "not_a_voter":
        return Advice("transfer leadership to a voter")
    if transfer.reason == "connection_lost":
        return Advice(f"check whether {target} crashed or restarted, and the network to it")
    return Advice("check the elections at that time with `raft-dissect events`, and retry the operation")


def unseen_voters(facts: ClusterFacts) -> Iterator[Finding]:
    """Report voters of the last configuration that sent nothing in the capture."""
    last = facts.configuration
    if last is None or has_unmatched_names(facts, last):
        return
    seen = {known.name for known in facts.servers if known.first_seen is not None}
    voters = [member.id for member in last.servers if member.role == table.VOTER]
    unseen = tuple(
        id_ for id_ in voters if id_ not in seen and all(absence.server != id_ for absence in facts.absences)
    )
    if not unseen or not seen:
        return
    yield Finding.of(
        "note",
        "unseen_voters",
        Description(f"{servers(unseen)} sent nothing in this capture ({len(unseen)} of {len(voters)} voters)"),
        Advice("a follower exchanges messages only with the leader", "Capture on the leader to see every voter."),
        unseen,
        (last.place,),
    )


def flapping_voters(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers that are repeatedly demoted from voter and promoted again."""
    demotions: dict[int, list[Place]] = {}
    voters: set[int] = set()
    for configuration in facts.configurations:
        if configuration.committed is not False:
            before, voters = voters, {member.id for member in configuration.servers if member.role == table.VOTER}
            # A leader that loses packets demotes the healthy members that it fails to reach.
            for id_ in () if before <= voters or has_lossy_leader(facts, configuration.place) else before - voters:
                demotions.setdefault(id_, []).append(configuration.place)
    for id_, places in sorted(demotions.items()):
        if len(places) >= _FLAPPING_DEMOTIONS:
            yield Finding.of(
                "warning",
                "unsteady_voter",
                Description(
                    f"{server(id_)} was demoted from voter {len(places)} times in "
                    f"{duration(seconds_between(places[0], places[-1]))}, and promoted again in between"
                ),
                Advice(
                    f"check {server(id_)} for restarts and network faults",
                    "LXD, Incus and go-dqlite demote voters that are offline.",
                ),
                (id_,),
                places,
            )


def incompatible_releases(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers whose release cannot decode the messages of another."""
    for pair in facts.incompatible:
        yield Finding.of(
            "problem" if pair.certain else "warning",
            "incompatible",
            Description(
                f"{server(pair.reader)} {'cannot' if pair.certain else 'may not be able to'} decode "
                f"{' and '.join(pair.messages)} from {server(pair.writer)}",
                "their releases use different wire formats",
            ),
            Advice("compare the releases of both servers", f"The older one needs an upgrade. {SAFE_RESTART}"),
            (pair.reader, pair.writer),
            (pair.place,),
        )
