"""Observe whether a link worked in the middle of an outage, as a flapping link does.

A firewall, an MTU and lost connection state each drop the same packets every time, and pass the others. TCP's backoff
makes a flapping link look just as selective: a connection whose retransmissions miss each working period stays stalled,
while new ones work. Only traffic that has both passed and failed distinguishes the two.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.outages import Outage
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.network.evidence import Evidence


def is_intermittent(outage: Outage, others: Iterable[Outage], evidence: Evidence) -> bool:
    """Whether the same traffic between two hosts has both passed and failed, and one host fell silent meanwhile."""
    if _has_stopped_accepting(outage, evidence):
        return True
    own = [other for other in others if {*other[:2]} == {*outage[:2]}]
    is_mixed = _has_relapsed(outage, own, evidence) or _is_unsteady(outage, evidence) or _has_reopened(outage, evidence)
    return is_mixed and _has_blackout(outage, evidence)


def _has_relapsed(outage: Outage, own: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether attempts failed again within seconds of a recovery; `own` are the outages in both directions."""
    ended, failed_ns = outage.ended, outage.last_failure_ns(evidence.end)
    if ended and any(0 < other.first.time_ns - ended.time_ns <= thresholds.RETRY_NS for other in own):
        return True
    recoveries = [other.ended for other in own] + [failure.ended for other in own for failure in other.failures]
    period = range(outage.first.time_ns - thresholds.RETRY_NS, failed_ns - thresholds.TOGETHER_NS)
    return any(recovery.time_ns in period for recovery in recoveries if recovery)


def _is_unsteady(outage: Outage, evidence: Evidence) -> bool:
    """Whether a connection that worked during an outage also lost small packets."""
    sender, receiver = outage.sender, outage.receiver
    worked = evidence.at_port(receiver, "unsteady", sender) | evidence.at_port(sender, "unsteady", receiver)
    first_ns, failed_ns = outage.first.time_ns, outage.last_failure_ns(evidence.end)
    return worked.within(first_ns + thresholds.TOGETHER_NS, failed_ns - thresholds.TOGETHER_NS) is not None


def _has_reopened(outage: Outage, evidence: Evidence) -> bool:
    """Whether a connection was accepted after attempts had timed out, although the outage went on."""
    if not (connects := outage.of_kind("unanswered")):
        return False
    # Concurrent attempts form one failure, which can outlast the accepted one.
    failed_ns = min(connects[0].last.time_ns, connects[0].place.time_ns + thresholds.GONE_NS)
    meanwhile = failed_ns, outage.last_failure_ns(evidence.end) - thresholds.TOGETHER_NS
    return evidence.at_port(outage.receiver, "accepted", outage.sender).within(*meanwhile) is not None


def _has_blackout(outage: Outage, evidence: Evidence) -> bool:
    """Whether either host sent nothing for seconds. Otherwise one fault may just have followed another."""
    period = outage.first.time_ns, outage.last.time_ns
    gaps = (gap for name in (outage.sender, outage.receiver) for gap in evidence.packets(name).gaps(*period))
    return any(since and (until or evidence.end).time_ns - since.time_ns >= thresholds.GONE_NS for since, until in gaps)


def _has_stopped_accepting(outage: Outage, evidence: Evidence) -> bool:
    """Whether the latest connection attempts met a silent host, although an earlier one in the outage was accepted."""
    if not (connects := outage.of_kind("unanswered")):
        return False
    latest = Outage(outage.sender, outage.receiver, connects[-1:], None)
    first_ns, accepted = latest.first.time_ns, evidence.at_port(outage.receiver, "accepted", outage.sender)
    meanwhile = first_ns + thresholds.IN_FLIGHT_NS, max(latest.last_failure_ns(evidence.end), first_ns + SECOND_NS)
    has_worked = accepted.within(outage.first.time_ns + thresholds.TOGETHER_NS, first_ns) is not None
    return has_worked and not evidence.packets(outage.receiver).within(*meanwhile)
