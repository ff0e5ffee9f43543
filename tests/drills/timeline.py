"""The true state of a cluster over time, from the faults that were inflicted and the answers of the members."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING

from tests.drills.situation import Impact
from tests.drills.situations import SITUATIONS
from tests.drills.situations.field_faults import second_address

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from tests.drills.truth import Claim, Fault, Member, Truth

SLACK_SECONDS = 4.0
"""Members are polled, so their state is known only this precisely. A statement must be false for this long to count."""
_BY_IMPACT = {impact: {name for name, cls in SITUATIONS.items() if cls.impact is impact} for impact in Impact}
INTERMITTENT = frozenset({"loss", "crashloop", *_BY_IMPACT[Impact.INTERMITTENT]})
"""Faults whose victim takes part some of the time."""
STILL_SENDING = INTERMITTENT | {"drop", "reject", "mtu", *_BY_IMPACT[Impact.NO_VOTE]}
"""Faults whose victim may be listed as up."""
DEGRADING = frozenset({"loss", *_BY_IMPACT[Impact.INTERMITTENT]})
"""Faults whose victim keeps its place in the quorum, although it does not work well."""
_STEP_SECONDS = 0.5


def moments(begin: float, end: float) -> Iterator[float]:
    """Sample an interval, backwards from its end."""
    return (end - step * _STEP_SECONDS for step in range(math.floor((end - begin) / _STEP_SECONDS) + 1))


def is_active(fault: Fault, moment: float) -> bool:
    return fault.start <= moment and (fault.end is None or moment < fault.end)


def _aliases(member: Member) -> list[object]:
    """All that the output may call a member. The link-local address follows from the MAC address."""
    number = member.number
    addresses = (member.host, second_address(number), second_address(number, 6), f"fe80::ff:fe00:{number}")
    return [member.id, member.name, member.dns_name, f"node{number}", *addresses]


class Timeline:
    def __init__(self, truth: Truth) -> None:
        self._truth = truth
        self._faults = [fault for fault in truth.faults if fault.kind not in _BY_IMPACT[Impact.NONE]]
        self._numbers = {str(alias): member.number for member in truth.members for alias in _aliases(member) if alias}
        self._numbers |= {str(fault.new_id): fault.victims[0] for fault in truth.faults if fault.new_id}

    def member(self, name: object) -> int | None:
        """The member that an id, a name or an address in the output refers to."""
        return self._numbers.get(str(name)) or self._numbers.get(str(name).rpartition(":")[0].strip("[]"))

    def mentioned(self, text: str) -> set[int]:
        """The members that a sentence names. Small ids are left out, because they look like any number."""
        words = re.findall(r"\d+\.\d+\.\d+\.\d+|f[de][0-9a-f]{2}:(?::[0-9a-f]+)+|\d{10,}|node\d+", text)
        return {number for word in words if (number := self.member(word))}

    def victims(self, moment: float, ignoring: Collection[str] = ()) -> set[int]:
        faults = [fault for fault in self._faults if is_active(fault, moment) and fault.kind not in ignoring]
        return {victim for fault in faults for victim in fault.victims}

    def roles(self, moment: float) -> Claim:
        """The latest answer of a leader about itself; followers may know an older configuration."""
        claims = [claim for claim in self._truth.claims if claim.first <= moment] or self._truth.claims[:1]
        return max(claims, key=lambda claim: (claim.leader == claim.member, min(claim.last, moment), claim.first))

    def is_replica(self, member: int, moment: float) -> bool:
        """Whether the leader replicates to a member, which it does not for a spare."""
        roles = self.roles(moment)
        return member in roles.voters or member in roles.standbys

    def tolerance(self, moment: float, ignoring: Collection[str] = DEGRADING) -> int:
        """How many more voters can fail; negative if the quorum is lost."""
        voters = self.roles(moment).voters
        return len(set(voters) - self.victims(moment, ignoring)) - len(voters) // 2 - 1

    def leader(self, moment: float) -> int | None:
        """The member that works as leader by its own answer, if there is a quorum."""
        roles = self.roles(moment)
        is_current = roles.leader == roles.member and moment <= roles.last + SLACK_SECONDS
        is_able = roles.member not in self.victims(moment, INTERMITTENT) and self.tolerance(moment, INTERMITTENT) >= 0
        return roles.member if is_current and is_able else None

    def was_leaderless(self, begin: float, end: float) -> bool:
        """Whether there was a moment without a leader. A short election shows only in the answers of its winner."""
        leaders = {self.leader(moment) for moment in moments(begin, end)}
        is_electing = any(claim.leader is None and claim.member in leaders for claim in self._claims(begin, end))
        return None in leaders or is_electing

    def named_leaders(self, begin: float, end: float) -> set[int]:
        """Every member that was named as leader during an interval, or could have been while no member answered."""
        named = {claim.leader for claim in self._claims(begin, end) if claim.leader is not None}
        return named.union(*(self._unobserved_leaders(moment) for moment in moments(begin, end)))

    def possible_leaders(self, moment: float) -> set[int]:
        """The leader, or the members that may have worked as leader while none answered."""
        if leader := self.leader(moment):
            return {leader}
        has_quorum = self.tolerance(moment, INTERMITTENT) >= 0
        return self._unobserved_leaders(moment) - self.victims(moment, INTERMITTENT) if has_quorum else set()

    def knows_leader(self, member: int, begin: float, end: float) -> bool:
        """Whether a member named the same leader throughout an interval."""
        claims = [claim for claim in self._claims(begin, end) if claim.member == member]
        return any(claim.leader and claim.first <= begin and end <= claim.last for claim in claims)

    def steady_leader(self, begin: float, end: float) -> int | None:
        """The leader of a whole interval, if no voter without a fault ever doubted it."""
        leaders = {self.leader(moment) for moment in moments(begin, end)}
        victims = {victim for fault in self._faults if fault.start <= end for victim in fault.victims}
        witnesses = set(self.roles(end).voters) & set(self.roles(begin).voters) - victims
        leaders |= {claim.leader for claim in self._claims(begin, end) if claim.member in witnesses}
        return leaders.pop() if len(leaders) == 1 else None

    def _unobserved_leaders(self, moment: float) -> set[int]:
        """The leaders that were named just before and just after a gap. LXD's API may stall long after an election."""
        covering = self._claims(moment, moment)
        if any(claim.leader == claim.member or claim.leader is None for claim in covering):
            return set()
        named = [claim for claim in self._truth.claims if claim.leader is not None]
        before = max((claim for claim in named if claim.last <= moment), key=lambda claim: claim.last, default=None)
        after = min((claim for claim in named if claim.first >= moment), key=lambda claim: claim.first, default=None)
        return {claim.leader for claim in (before, after, *covering) if claim and claim.leader}

    def _claims(self, begin: float, end: float) -> list[Claim]:
        return [claim for claim in self._truth.claims if claim.first <= end and claim.last >= begin]
