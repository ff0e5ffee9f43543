"""The list of all audit rules and rule groups, in display order."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.rule import Rule
from raft_dissect.audit.rules import (
    availability,
    candidates,
    commit,
    compatibility,
    encoding,
    leaders,
    leaks,
    liveness,
    log_matching,
    membership,
    monotonicity,
    origins,
    performance,
    replication,
    responses,
    snapshot,
    snapshot_installing,
    snapshot_sending,
    split_brain,
    transfer,
    transport,
    unsolicited,
    votes,
)

if TYPE_CHECKING:
    from raft_dissect.audit.group import Group

_GROUPS = (
    (encoding, encoding.EncodingRules),
    (leaks, leaks.LeakRules),
    (compatibility, compatibility.CompatibilityRules),
    (transport, transport.TransportRules),
    (monotonicity, monotonicity.MonotonicityRules),
    (leaders, leaders.LeaderRules),
    (candidates, candidates.CandidateRules),
    (votes, votes.VoteRules),
    (log_matching, log_matching.LogMatchingRules),
    (origins, origins.OriginRules),
    (responses, responses.ResponseRules),
    (replication, replication.ReplicationRules),
    (unsolicited, unsolicited.UnsolicitedRules),
    (commit, commit.CommitRules),
    (snapshot, snapshot.SnapshotRules),
    (snapshot_sending, snapshot_sending.SnapshotSendingRules),
    (snapshot_installing, snapshot_installing.SnapshotInstallingRules),
    (membership, membership.MembershipRules),
    (split_brain, split_brain.SplitBrainRules),
    (transfer, transfer.TransferRules),
    (liveness, liveness.LivenessRules),
    (availability, availability.AvailabilityRules),
    (performance, performance.PerformanceRules),
)
GROUPS: tuple[type[Group], ...] = tuple(group for _, group in _GROUPS)
_DECLARED = [value for module, _ in _GROUPS for value in vars(module).values() if isinstance(value, Rule)]
_FAMILIES = list(dict.fromkeys(rule.family for rule in _DECLARED))
RULES: tuple[Rule, ...] = tuple(
    sorted(dict.fromkeys(_DECLARED), key=lambda rule: (_FAMILIES.index(rule.family), rule.id))
)
"""Every `Rule` declared in a group's module, sorted by id within each family."""
