"""How long each verdict must stand before it is certain, because the next packets could still change it.

A report judges a finished capture, so only events wait. Results are in nanoseconds, and follow the cluster's timers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.absences import is_hang_of_replaced_leader
from raft_dissect.cluster.state.health import health
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.util.addresses import split
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerName
    from raft_dissect.diagnosis.findings import Finding


def absence_ns(absence: Absence, facts: ClusterFacts) -> int:
    """Return how long a server must have been missing: by default two seconds if it is down, and otherwise four.

    Linux retransmits after 0.2, 0.6, 1.4 and 3 seconds, and only the last attempt shows whether the other host is up.
    """
    following_ns = facts.timing.following_ns
    if _may_run_elsewhere(absence, facts):
        return facts.timing.reconnect_ns
    if absence.kind == "down" or is_hang_of_replaced_leader(absence, facts):
        return following_ns
    if absence.kind == "gone" and absence.ended is None:
        return _gone_ns(absence.server, facts)
    return max(2 * following_ns, thresholds.LOSSY_STALL_NS * _may_be_packet_loss(absence, facts))


def hindsight_ns(absence: Absence) -> int:
    """Return how long ago an absence must have ended, if it was not certain while it lasted.

    Only the traffic after a stall shows whether the link loses packets at random, and so was never blocked.
    """
    return thresholds.RETRY_NS if absence.kind == "cut_off" else 0


def return_ns(absence: Absence, facts: ClusterFacts) -> int:
    """Return how long a server must have been back.

    A host that sends again is still missing if the next retransmission does not reach it. If the process was running
    all along, it follows its leader again only if it has stopped requesting votes.
    """
    retry_ns = thresholds.BACKOFF_NS + thresholds.BLOCKED_NS  # until the next attempt, and until that has failed
    if absence.kind == "gone" and absence.reached is None:
        return retry_ns
    if _had_timeouts(absence, facts):
        return max(retry_ns, facts.timing.campaign_ns)
    is_doubtful = absence.kind in ("cut_off", "unresponsive") or _may_share_source(absence.server, facts)
    return facts.timing.campaign_ns if is_doubtful else 0


def end_ns(finding: Finding, facts: ClusterFacts) -> int:
    """Return how long ago a finding must have ended, for the same reason as in `return_ns`."""
    is_estimate = facts.estimated and finding.kind in ("server_down", "silent_follower")
    if is_estimate or finding.kind in ("server_gone", "server_unresponsive"):
        own = (found for found in facts.absences if (found.server, found.ended) == (finding.servers[0], finding.ended))
        least_ns = facts.timing.campaign_ns if finding.kind == "server_unresponsive" else 0
        return max([least_ns, *(return_ns(absence, facts) for absence in own)])
    # One keep-alive can pass for an ACK, until the next attempt has failed.
    return thresholds.BLOCKED_NS if finding.kind == "partition" else 0


def finding_ns(finding: Finding, facts: ClusterFacts) -> int:
    """Return how long successive diagnoses must have contained a finding."""
    least_ns = max(round(KINDS[finding.kind].hold_seconds * SECOND_NS), facts.timing.hung_ns)
    if finding.kind == "server_gone":
        return _gone_ns(finding.servers[0], facts) - thresholds.GONE_NS  # its absence is that old at first
    own = (absence for absence in facts.absences if absence.server in finding.servers)
    if finding.kind in ("server_down", "peers_down") and any(_may_run_elsewhere(absence, facts) for absence in own):
        return facts.timing.reconnect_ns - thresholds.JUST_NOW_NS  # as for its absence
    if finding.kind == "partition" and not _blocks_new_connections(finding, facts):
        return facts.timing.reconnect_ns  # until then, a firewall that has lost its state looks the same
    if finding.kind in ("vain_candidate", "former_member") and not health(facts).members.is_known:
        return thresholds.ROLES_NS  # until then, a healthy spare looks the same
    return least_ns


def _had_timeouts(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether SYNs to an unresponsive server went unanswered during its absence, which has since ended."""
    if absence.kind != "unresponsive" or absence.ended is None:
        return False
    own = (lost for lost in facts.unreached if (lost.receiver, lost.kind) == (absence.server, "unanswered"))
    return any(lost.ended is None and absence.begun <= lost.last and lost.place < absence.ended for lost in own)


def _may_share_source(name: ServerName, facts: ClusterFacts) -> bool:
    """Whether encrypted traffic that seems to be a server's may be that of another member behind the same NAT."""
    server = facts.server(name) if facts.estimated else None
    return server is not None and any(split(address)[0] != server.host for address in server.addresses)


def _gone_ns(name: ServerName, facts: ClusterFacts) -> int:
    """Return how long a running host can look unreachable: until it requests votes, or else until its next keep-alive.

    A peer with which there was no Raft traffic may simply follow its leader, and have no reason to request votes.
    """
    is_only_dialled = all(lost.kind == "unanswered" for lost in facts.unreached if lost.receiver == name)
    return max(facts.timing.campaign_ns, thresholds.VANISHED_NS * (is_only_dialled and not facts.last_seen(name)))


def _may_run_elsewhere(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether a refusing server was never seen alive. If another host has its address, it will soon request votes."""
    is_refusing = absence.kind == "down" and absence.evidence in ("refused", "probe")
    return is_refusing and facts.last_seen(absence.server) is None


def _blocks_new_connections(finding: Finding, facts: ClusterFacts) -> bool:
    attempts = (failure for failure in facts.unreached if failure.kind != "unacknowledged" and failure.ended is None)
    return any(failure.sender in finding.servers and failure.receiver in finding.servers for failure in attempts)


def _may_be_packet_loss(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether random packet loss may turn out to explain a server's silence."""
    if absence.kind == "cut_off":
        # After a long backoff, seconds pass between retransmissions, and two lost ones prove nothing.
        own = [failure.times for failure in facts.unreached if absence.server in (failure.sender, failure.receiver)]
        return 0 < sum(own) <= thresholds.MIN_REFUSALS
    lost = (failure for failure in facts.unreached if failure.kind in ("unacknowledged", "unanswered"))
    is_hung = absence.kind == "hung" and absence.ended is None
    return is_hung and any(failure.ended is None and failure.receiver != absence.server for failure in lost)


def settled_ns(facts: ClusterFacts) -> int:
    """Return the time before which no verdict is certain, because a file from another member may yet change it."""
    return facts.latest_file_ns and facts.latest_file_ns + thresholds.STABLE_NS
