"""The times and counts that decide "silent", "missing" and "back", each with its reason. Times are in nanoseconds."""

from raft_dissect.util.units import SECOND_NS

IN_FLIGHT_NS = 200_000_000
"""A packet that was sent before a fault may still arrive for this long."""
TOGETHER_NS = SECOND_NS
"""A process that exits loses all its connections within this time, and a restarted one reopens them."""
JUST_NOW_NS = SECOND_NS
"""Nothing is concluded about the last second of a capture: the response may be on its way."""
FOLLOWING_NS = 2 * SECOND_NS
"""A follower responds at least this often: a dqlite leader sends at least once a second."""
NEW_REQUEST_NS = 900_000_000
"""A message sent this long after its receiver's last one is a request, not a late response: no election timeout in
use is shorter."""
UNANSWERED_NS = 2 * SECOND_NS
"""A Raft request that is unanswered for this long is not merely slow."""
HUNG_NS = 3 * SECOND_NS
"""A process that is silent for dqlite's election timeout has failed. On an overloaded host shorter stalls are usual."""
HANDSHAKE_NS = 5 * SECOND_NS
"""A TLS handshake without a response for this long is not waiting for the CPU."""
GONE_NS = 2 * SECOND_NS
"""Linux has retransmitted three times after this long, so a host that acknowledged nothing is unreachable."""
BLOCKED_NS = 3 * SECOND_NS
"""Linux has retransmitted four times after this long, so a link that delivered nothing is blocked."""
CAMPAIGN_NS = 7 * SECOND_NS
"""A running voter without a leader sends something this often: dqlite's randomized election timeout is at most 6 s."""
RECONNECT_NS = 10 * SECOND_NS
"""A refused connection belongs to connections that ended at most this long before: a leader retries every second, but
a follower only when it campaigns."""
ELECTION_NS = 13 * SECOND_NS
"""A quorum elects a leader within this time, which allows dqlite two rounds."""
STARTING_NS = 15 * SECOND_NS
"""On a busy host, a restarted server can take this long to load its log and to connect to the leader."""
LOSSY_STALL_NS = 15 * SECOND_NS
"""Random loss stalls a connection for up to this long: at 25 % loss, six lost retransmissions in a row do occur."""
VANISHED_NS = 17 * SECOND_NS
"""A host with open connections sends a packet this often: Go's TCP keep-alive period is 15 s."""
FAILING_NS = 5 * SECOND_NS
"""Writes that fail for this long are not a client's brief retry."""
STALE_NS = 10 * SECOND_NS
"""A client with a timeout has found the new leader after this long."""
WRITING_NS = 15 * SECOND_NS
"""A write counts as evidence of the current state for this long. An idle LXD writes every 10 s."""
RECENT_NS = 15 * SECOND_NS
"""A poll re-evaluates the evidence of this long before the previous poll."""

MIN_REFUSALS = 3
"""Fewer refused connections are normal while the servers of a cluster start one after another."""
MIN_LOSSES = 5
MIN_LOSS_RATE = 0.02
"""A link is lossy from this many lost segments and this share of all; congestion control alone loses fewer."""
LARGE_SEGMENT = 1000
"""Bytes of payload from which a segment may exceed the MTU of a tunnel."""
