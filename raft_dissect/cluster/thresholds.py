"""Thresholds, in nanoseconds, that follow from TCP, Linux and the products. `timing.py` has those of Raft's timers."""

from raft_dissect.util.units import SECOND_NS

IN_FLIGHT_NS = 200_000_000
"""A packet that was sent before a fault may still arrive for this long."""
TOGETHER_NS = SECOND_NS
"""An exiting process loses all its connections within this time, and a restarted process reopens them as quickly."""
JUST_NOW_NS = SECOND_NS
"""No conclusions are drawn about the last second of a capture, because a response may still be in flight."""
UNANSWERED_NS = 4 * SECOND_NS
"""A delivered request is overdue after this time. Slow Raft timers delay the requests, but not the responses."""
HANDSHAKE_NS = 5 * SECOND_NS
"""If a TLS handshake gets no response for this long, CPU contention is not the explanation."""
GONE_NS = 2 * SECOND_NS
"""Linux has retransmitted three times after this long, so a host that acknowledged nothing is unreachable."""
RETRY_NS = 7 * SECOND_NS
"""Linux has retransmitted five times after this long, so a fault or a recovery has left a trace by then."""
BLOCKED_NS = 3 * SECOND_NS
"""Linux has retransmitted four times after this long, so a link that delivered nothing is blocked."""
BACKOFF_NS = 14 * SECOND_NS
"""After an outage, TCP retransmits within this time, unless go-dqlite's 30 s user timeout has closed the connection."""
STARTING_NS = 15 * SECOND_NS
"""On a busy host, a restarted server can take this long to load its log and to connect to the leader."""
LOSSY_STALL_NS = 15 * SECOND_NS
"""Random loss can stall a connection for this long. At 25 % loss, six retransmissions in a row are sometimes lost."""
VANISHED_NS = 17 * SECOND_NS
"""A host with open connections sends a packet at least this often, because Go's TCP keep-alive period is 15 s."""
USER_TIMEOUT_NS = 30 * SECOND_NS
"""go-dqlite closes a connection whose data has been unacknowledged for this long."""
ROLES_NS = 30 * SECOND_NS
"""go-dqlite reads the member list and checks its spares this often, which reveals their role."""
NEIGHBOUR_NS = 60 * SECOND_NS
"""Linux verifies a neighbour's MAC address within this time. Until then, each peer may have a different one."""
STABLE_NS = 10 * SECOND_NS
"""How long a server must stay up after its start or an outage before it counts as healthy."""
LOOP_NS = 60 * SECOND_NS
"""A server that stays up for longer is no longer in a restart loop."""
RECURRING_NS = 600 * SECOND_NS
"""Episodes of trouble within this time may have one cause."""
FAILING_NS = 5 * SECOND_NS
"""Write failures that last this long are more than a brief retry by a client."""
STALE_NS = 10 * SECOND_NS
"""A client that uses timeouts finds the new leader within this time."""
WRITING_NS = 15 * SECOND_NS
"""A write counts as evidence of the cluster's current state for this long. An idle LXD writes every 10 s."""
LAST_WRITE_NS = 60 * SECOND_NS
"""A slow write stands for this long, unless a fast one follows. This outlasts the longest default watch of `health`."""
RECENT_NS = 15 * SECOND_NS
"""Each poll re-evaluates the evidence from this long before the previous poll onwards."""

QUEUED_SECONDS = 0.3
"""A round-trip time that needs a queue or a great distance, because Linux delays an ACK for at most 200 ms."""
MIN_REFUSALS = 3
"""Minimum number of refused connections. Fewer are normal while a cluster's servers start one after another."""
MIN_LOSSES = 5
MIN_LOSS_RATE = 0.02
"""A link counts as lossy if it loses at least `MIN_LOSSES` segments and at least this fraction of all segments.

Ordinary congestion causes less loss than this.
"""
MEASURABLE_LOSSES = 20
"""A loss rate rests on the gaps between losses. With fewer, only the short gaps are complete, which inflates it."""
LARGE_SEGMENT = 1000
"""A segment with at least this many bytes of payload may exceed the MTU of a tunnel."""
