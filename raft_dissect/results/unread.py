"""What is known of a cluster where there is no message of Raft: nobody may be left to talk to."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Absence
from raft_dissect.cluster.state.quorum import FEW, Quorum
from raft_dissect.diagnosis.next_step import first_sentence
from raft_dissect.diagnosis.words import bring_back
from raft_dissect.results.condition import Condition
from raft_dissect.util.addresses import split
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import AbsenceKind, Unreached
    from raft_dissect.results.model import Report


def without_raft(report: Report, ports: Collection[int]) -> Condition:
    """What is known where there is no message of Raft; `ports` are those that are known to carry it."""
    lonely = next((one for one in report.root_causes if one.kind == "peers_down"), None)
    if lonely is not None:
        tried = [one for one in report.unreached if one.address in lonely.servers]
        senders = {str(one.sender) for one in tried}
        members = _members(senders, tried)
        # Anybody's clients may look for servers in vain; on a port that is known to be Raft's they are its servers.
        if members.spare < 0 and all(split(one.address)[1] in map(str, ports) for one in tried):
            return Condition("no_leader", members, next_step=bring_back(members))
        return Condition(
            "unknown", members, reason=first_sentence(lonely.text), next_step=first_sentence(lonely.advice)
        )
    if report.capture.tls_ports:
        step = "capture for longer, or give the keys of TLS with --tls-keys"
        return Condition("unknown", None, reason="there is TLS, and nothing in it looks like Raft", next_step=step)
    if report.capture.wrappers:
        inside = " and ".join(report.capture.wrappers)
        return Condition(
            "unknown", None, reason=f"packets are inside {inside}", next_step="install tshark, and add --via-tshark"
        )
    reason = f"there is no Raft in {counted(report.capture.packets, 'packet')}"
    return Condition("unknown", None, reason=reason, next_step="capture where the packets of the servers pass")


def _members(senders: Collection[str], tried: Sequence[Unreached]) -> Quorum:
    """Those that try to reach others, and these others."""
    sought = sorted(tried, key=lambda one: one.address)
    missing = {one.address: Absence(one.address, _kind(one), one.place, one.place, None) for one in sought}
    voters = (*sorted(senders), *missing)
    return Quorum(voters, False, len(voters) <= FEW, tuple(missing.values()), ())


def _kind(one: Unreached) -> AbsenceKind:
    if one.kind == "refused":
        return "down"
    return "cut_off" if one.alive else "gone"
