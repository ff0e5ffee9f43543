"""Membership and transfers: transfers that failed, votes that are lost, members that were not seen or understood."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import MANY, Finding
from raft_dissect.diagnosis.words import REASONS, capital, seconds_between, server, servers
from raft_dissect.util.units import duration
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Transfer, TransferOutcome, TransferReason
    from raft_dissect.values import Place

_LOST_VOTES = 3
"""Times from which on a server does not just leave: an upgrade takes each vote once."""
_FAILED: dict[TransferOutcome, str] = {"ignored": "did not campaign", "failed": "campaigned, and did not win"}
_TRANSFER_REASONS: dict[TransferReason, str] = {
    "log_behind": ": it had not acknowledged the whole log of the leader",
    "not_a_voter": ": it is no voter",
    "stale_term": ": its own term was later already",
    "connection_lost": ": the connection between them ended",
    "other_leader": ": another server came to lead",
}


def failed_transfers(facts: ClusterFacts) -> Iterator[Finding]:
    """Leadership transfers that did not make the target the leader."""
    alike: dict[tuple[object, ...], list[Transfer]] = {}
    for transfer in facts.transfers:
        if transfer.outcome in _FAILED:
            key = transfer.leader, transfer.target, transfer.outcome, _why(transfer)
            alike.setdefault(key, []).append(transfer)
    for transfers in alike.values():
        if len(transfers) > MANY:
            yield _failed(transfers, f"{len(transfers):,} times to take over leadership")
        else:
            yield from (_failed([one], f"to take over leadership of term {one.term}") for one in transfers)


def _failed(transfers: Sequence[Transfer], what: str) -> Finding:
    """A finding about transfers that failed in the same way."""
    one = transfers[0]
    return Finding(
        "warning",
        "failed_transfer",
        f"{capital(server(one.leader))} asked {server(one.target)} {what}; it {_FAILED[one.outcome]}{_why(one)}.",
        _advice(one),
        (one.leader, one.target),
        tuple(transfer.place for transfer in transfers[:10]),
    )


def _why(transfer: Transfer) -> str:
    if transfer.reason == "refused":
        reasons = dict.fromkeys(refusal.reason for refusal in transfer.refused)
        voters = servers(tuple(refusal.voter for refusal in transfer.refused))
        return f": {voters} refused ({', '.join(REASONS[reason] for reason in reasons)})"
    if transfer.reason == "old_leader_went_on":
        return f": {server(transfer.leader)} led on"
    return _TRANSFER_REASONS.get(transfer.reason or "unknown", "")


def _advice(transfer: Transfer) -> str:
    target = server(transfer.target)
    if transfer.outcome == "ignored" and transfer.reason in ("log_behind", "unknown", None):
        return f"Look at the log of {target}: it must be a voter, know the leader and have all of its log."
    if transfer.reason == "not_a_voter":
        return "Transfer leadership to a voter."
    if transfer.reason == "connection_lost":
        return f"Look at what ended the connection: a crash or a restart of {target}, or the network."
    return "Look at the elections at that time, and transfer leadership again."


def unseen_voters(facts: ClusterFacts) -> Iterator[Finding]:
    """Voters of the last configuration that sent nothing in the capture."""
    last = facts.configuration
    if last is None:
        return
    seen = {one.name for one in facts.servers if one.first_seen is not None}
    voters = [one.id for one in last.servers if one.role == table.VOTER]
    unseen = tuple(
        id_ for id_ in voters if id_ not in seen and all(absence.server != id_ for absence in facts.absences)
    )
    if not unseen or not seen:
        return
    yield Finding(
        "note",
        "unseen_voters",
        f"{capital(servers(unseen))}, of {len(voters)} voters, sent nothing in this capture.",
        "A follower exchanges messages only with the leader. Capture on the leader to see every voter.",
        unseen,
        (last.place,),
    )


def lost_votes(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that lose their vote again and again, and get it back."""
    lost: dict[int, list[Place]] = {}
    voters: set[int] = set()
    for configuration in facts.configurations:
        if configuration.committed is not False:
            before, voters = voters, {one.id for one in configuration.servers if one.role == table.VOTER}
            for id_ in before - voters:
                lost.setdefault(id_, []).append(configuration.place)
    for id_, places in sorted(lost.items()):
        if len(places) >= _LOST_VOTES:
            yield Finding(
                "warning",
                "unsteady_voter",
                f"{capital(server(id_))} lost its vote {len(places)} times in "
                f"{duration(seconds_between(places[0], places[-1]))}, and got it back in between.",
                "The leader of a dqlite cluster gives the vote of a server that it cannot reach to another one: look "
                f"why {server(id_)} comes and goes.",
                (id_,),
                tuple(places[:10]),
            )


def incompatible_releases(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers whose releases cannot decode what others send them."""
    for pair in facts.incompatible:
        yield Finding(
            "problem" if pair.certain else "warning",
            "incompatible",
            f"{capital(server(pair.reader))} {'cannot' if pair.certain else 'may not be able to'} decode "
            f"{' and '.join(pair.messages)} of {server(pair.writer)}: their releases write them differently.",
            "Bring both servers to one release.",
            (pair.reader, pair.writer),
            (pair.place,),
        )
