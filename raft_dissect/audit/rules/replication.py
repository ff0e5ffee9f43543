"""REPL rules on leaders: what they send to followers, and how they react to responses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.knowledge.pairs import MAX_PAIRS
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import MAX_ITEMS, put
from raft_dissect.util.units import NEVER_NS, SECOND_NS
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.configurations import Configuration
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.leader_terms import SentState
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

BACK = Rule(
    "REPL-04",
    "A leader backs off after a rejection",
    "warning",
    "A leader does not keep sending a prev_log_index that the follower rejects.",
    "Raft 5.3",
    "Requests and responses between a leader and a follower.",
    "Requests in flight are not retries: the rule needs ten consecutive rejections of one index, and another request "
    "for it three seconds later. Rejections during a snapshot transfer are normal.",
    "Leader 1 kept sending prev_log_index 40 to server 3 in term 3, despite 10 rejections (first in frame 881).",
    "Replication to the follower stalls, so new entries have one replica fewer.",
    fault="Leader did not back off after rejections",
)
STEPS_DOWN = Rule(
    "REPL-06",
    "A leader steps down on seeing a higher term",
    "note",
    "After a response with a higher term, a leader sends no more AppendEntries in its old term.",
    "Raft 5.1",
    "A response with a term higher than the leader's.",
    "Queued messages can be seconds late. The rule therefore needs five messages on one connection that span five "
    "seconds, starting three seconds after the response. MON-06 checks terms within one connection.",
    "Leader 1 kept sending in term 3 after server 2 responded with term 4 (frame 881).",
    "Clients can send writes to a deposed leader, where they never commit.",
    fault="Leader ignored a higher term",
)
SPARE = Rule(
    "REPL-07",
    "Spares receive no replication",
    "warning",
    "A leader sends no AppendEntries or InstallSnapshot to a spare of the committed configuration, except to promote "
    "it.",
    "observed in all releases with spares (v0.9.16 and later)",
    "A committed configuration with a spare.",
    "Messages within three seconds of the configuration are ignored. dqlite and cowsql allow 84 minutes of catch-up "
    "before a promotion, so the finding is a note until then and a warning afterwards.",
    "Leader 1 sent AppendEntries to server 4, which is a spare (configuration 30, frame 881).",
    "No data loss. It wastes bandwidth, and disk space on the spare.",
    fault="Replication to a spare",
)
PROGRESS = Rule(
    "REPL-09",
    "Replication makes progress",
    "warning",
    "The same entries are not sent more than five times in a row to one follower.",
    "observed: leaders resend entries to an unresponsive follower at each heartbeat",
    "AppendEntries with entries.",
    "A leader does not resend acknowledged entries, so the responses need not be captured. Duplicate packets and TCP "
    "retransmissions are not counted.",
    "Leader 1 sent entries 40 to 81 to server 3 in term 3 a total of 6 times (first in frame 881).",
    "New entries have one replica fewer, and the resends waste bandwidth.",
    ("REPL-08",),
    fault="Same entries resent repeatedly",
)
WINDOW = Rule(
    "REPL-10",
    "At most 32 entries are in flight",
    "note",
    "A leader running cowsql/raft v0.20.0 or later sends at most 32 entries beyond the follower's acknowledged index.",
    "observed in cowsql/raft v0.20.0 and later",
    "A response or vote from the leader, which identifies its release, and an acknowledgement in its term.",
    "The verdict is deferred to allow for late responses, and the rule is skipped if any may be missing.",
    "Leader 1 had 40 entries in flight to server 3 in term 3: sent up to index 80, acknowledged up to 40.",
    "No data loss. A slow follower can use a lot of memory.",
    fault="More than 32 entries in flight",
)
CONTIGUOUS = Rule(
    "REPL-12",
    "A leader skips no entries",
    "error",
    "prev_log_index does not exceed the highest index that the leader has sent to the follower, or that the follower "
    "has acknowledged, or that is committed.",
    "Raft 5.3: nextIndex rises only with requests and responses",
    "Two AppendEntries of one term on one connection, and the follower's responses, without missing packets.",
    "A request that fails inside its sender leaves the same gap, so the finding is always a suspect. canonical/raft "
    "probes for a snapshot with a heartbeat at its last index, so its heartbeats are not checked.",
    "Leader 1 sent prev_log_index 45 to server 2 in term 3, but had only sent it entries up to 40.",
    "No data loss. The follower rejects the request, and replication starts over.",
    fault="Leader skipped entries",
)

_REJECTIONS = 10
_RESENT = 5
_MIN_STALLED_RESULTS = 5
_MIN_STALL_NS = 5 * SECOND_NS
_PROMOTION_NS = 100 * 50 * SECOND_NS
"""The catch-up time that dqlite and cowsql allow before a promotion: 100 rounds of 50 seconds."""
_WINDOW = 32
_MAX_EXCESS = 64
_MAX_CONNECTIONS = 64
_COWSQL = 2
"""The preamble version of responses and votes in cowsql/raft v0.20.0 and later."""


class _FollowerState:
    """The replication state of one follower in a leader's latest term."""

    __slots__ = (
        "acknowledged",
        "beyond",
        "first",
        "first_rejection",
        "installing",
        "last_rejection",
        "rejected_index",
        "rejections",
        "resent",
        "resent_times",
        "term",
    )

    def __init__(self, term: int) -> None:
        self.term = term
        self.installing: int | None = None
        """The last index of the snapshot that is in flight."""
        self.rejected_index = 0
        """The last rejected index; 0 if nothing was rejected since the last acknowledgement."""
        self.rejections = 0
        self.first_rejection: Place | None = None
        self.last_rejection: Place | None = None
        self.resent: tuple[int, int] = -1, 0
        """prev_log_index and entry count of the last request with entries."""
        self.resent_times = 0
        self.first: Place | None = None
        """The packet in which the entries of `resent` were first sent."""
        self.acknowledged = -1
        """The highest acknowledged index."""
        self.beyond: list[_ExcessRequest] = []
        """Requests that exceeded the in-flight window and are waiting for their deferred check."""


class _ExcessRequest:
    """A request that exceeded the in-flight window, judging by the responses captured so far."""

    __slots__ = ("acknowledged", "ends", "step")

    def __init__(self, step: Step, ends: int, acknowledged: int) -> None:
        self.step = step
        self.ends = ends
        self.acknowledged = acknowledged
        """The acknowledged index when the request was sent; updated by responses that are captured late."""


class _Deposition:
    """A leader that received a response with a higher term."""

    __slots__ = ("by", "connections", "found", "led", "place", "term")

    def __init__(self, led: int, term: int, by: int, place: Place) -> None:
        self.led = led
        self.term = term
        self.by = by
        self.place = place
        self.connections: dict[Coverage, tuple[int, Place]] = {}
        """For each connection, the number of AppendEntries sent after that response, and the first of them."""
        self.found = False


class ReplicationRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._followers: dict[tuple[int, int], _FollowerState] = {}
        self._deposed: dict[int, _Deposition] = {}
        self._cowsql: set[int] = set()
        self._configuration: Configuration | None = None
        self._spares: frozenset[int] = frozenset()
        self._to_spares: dict[tuple[int, int, int], Place] = {}  # by leader, term and spare

    def append_entries(self, step: Step) -> None:
        state = self._request(step)
        if state is None:
            return
        if step.ends is None:
            self.judge.skip(PROGRESS, "cut_short")
            return
        if state.rejected_index:
            self._repeated(step, state)
        if step.sent is not None:
            self._contiguous(step, step.sent)
        if step.fields["n_entries"]:
            self._progress(step, state)
            if step.sender in self._cowsql:
                self._window(step, state)

    def install_snapshot(self, step: Step) -> None:
        state = self._request(step)
        if state is not None:
            state.installing = step.fields.get("last_index", 0)

    def append_entries_result(self, step: Step) -> None:
        self._versioned(step)
        if step.term is not None and step.sender is not None and step.receiver is not None:
            self._result(step, step.receiver, step.sender, step.term)

    def _versioned(self, step: Step) -> None:
        """Record whether the sender's release has flow control, as shown by the preamble version."""
        new = step.version >= _COWSQL
        if step.sender is not None and new != (step.sender in self._cowsql) and len(self._cowsql) < MAX_ITEMS:
            (self._cowsql.add if new else self._cowsql.discard)(step.sender)

    request_vote = _versioned
    request_vote_result = _versioned

    def max_bypass_ns(self, step: Step) -> int | None:
        is_request = step.type == table.APPEND_ENTRIES
        pair = (step.sender, step.receiver) if is_request else (step.receiver, step.sender)
        state = None if None in pair else self._followers.get((pair[0] or 0, pair[1] or 0))
        busy = state is None or state.installing is not None or state.rejected_index or state.resent_times > 1
        return None if busy or step.receiver in self._spares or pair[0] in self._deposed else NEVER_NS

    def _follower(self, leader: int, follower: int, term: int) -> _FollowerState | None:
        """Return the follower's state, or None if `term` is older than the leader's latest one."""
        state = self._followers.get((leader, follower))
        if state is None or state.term < term:
            state = _FollowerState(term)
            self._followers.pop((leader, follower), None)
            put(self._followers, (leader, follower), state, MAX_PAIRS)
        return state if state.term == term else None

    # Requests

    def _request(self, step: Step) -> _FollowerState | None:
        """Run the checks common to all requests, and return the follower's state unless the term is stale."""
        leader, follower, term = step.sender, step.receiver, step.term
        if leader is None or follower is None or term is None:
            return None
        if self._deposed:
            self._check_step_down(step, leader, term)
        if self._spares or self._configuration is not self.knowledge.configurations.latest:
            self._check_spare(step, leader, follower, term)
        return self._follower(leader, follower, term)

    def _repeated(self, step: Step, state: _FollowerState) -> None:
        index = step.fields["prev_log_index"]
        if index < state.rejected_index:
            self.judge.hold(BACK)
            state.rejected_index = 0
            return
        last = state.last_rejection
        if (
            index > state.rejected_index
            or state.rejections < _REJECTIONS
            or last is None
            or state.first_rejection is None
        ):
            return
        if step.place.time_ns - last.time_ns < 0 or step.place.time_ns - state.first_rejection.time_ns < GRACE_NS:
            return
        self.judge.find(
            BACK,
            step.place,
            f"Leader {step.sender} kept sending prev_log_index {index} to server {step.receiver} in term {step.term}, "
            f"despite {state.rejections} rejections (first in frame {state.first_rejection.frame}).",
            step.subject(index),
            evidence=(state.first_rejection, last),
            about=(step.term, index),
        )

    def _contiguous(self, step: Step, sent: SentState) -> None:
        fields, coverage = step.fields, step.coverage
        index = fields["prev_log_index"]
        if index <= sent.end or index <= max(sent.snapshot, sent.matched, fields["leader_commit"]):
            self.judge.hold(CONTIGUOUS)
        elif coverage.ends.term != step.term or not (fields["n_entries"] or step.sender in self._cowsql):
            return
        elif sent.last_response is None or not coverage.from_start:
            self.judge.skip(CONTIGUOUS, "other_direction" if coverage.from_start else "begun_midway")
        elif not (step.synchronous and self.knowledge.order.is_exact()):
            self.judge.skip(CONTIGUOUS, "gap")
        else:
            self.judge.find(
                CONTIGUOUS,
                step.place,
                f"Leader {step.sender} sent prev_log_index {index} to server {step.receiver} in term {step.term}, but "
                f"had only sent it entries up to {sent.highest}.",
                step.subject(index),
                sure=False,
                evidence=(sent.end_place,),
                about=step.term,
            )

    def _progress(self, step: Step, state: _FollowerState) -> None:
        index, entries = step.fields["prev_log_index"], step.fields["n_entries"]
        if state.resent != (index, entries) or state.first is None:
            state.resent, state.resent_times, state.first = (index, entries), 1, step.place
            self.judge.hold(PROGRESS)
            return
        state.resent_times += 1
        if self.judge.holds(PROGRESS, state.resent_times <= _RESENT):
            return
        what = f"entry {index + 1}" if entries == 1 else f"entries {index + 1} to {index + entries}"
        self.judge.find(
            PROGRESS,
            step.place,
            f"Leader {step.sender} sent {what} to server {step.receiver} in term {step.term} a total of "
            f"{state.resent_times} times (first in frame {state.first.frame}).",
            step.subject(index + 1),
            evidence=(state.first,),
            about=(step.term, state.first),
        )

    def _window(self, step: Step, state: _FollowerState) -> None:
        ends, leader, follower, term = step.ends, step.sender, step.receiver, state.term
        assert ends is not None
        assert leader is not None
        assert follower is not None
        acknowledged = max(state.acknowledged, self._acked(leader, follower, term))
        if state.acknowledged < 0:
            self.judge.skip(WINDOW, "earlier_history")
        elif ends - acknowledged <= _WINDOW:
            self.judge.hold(WINDOW)
        elif len(state.beyond) == _MAX_EXCESS:
            self.judge.skip(WINDOW, "forgotten")
        else:
            beyond = _ExcessRequest(step, ends, acknowledged)
            state.beyond.append(beyond)
            self.judge.later(lambda: self._too_many(state, beyond, leader, follower, term), step.place)

    def _acked(self, leader: int, follower: int, term: int) -> int:
        pair = self.knowledge.pairs.of(leader, follower)
        return -1 if pair is None else pair.acked(term)

    def _too_many(self, state: _FollowerState, beyond: _ExcessRequest, leader: int, follower: int, term: int) -> None:
        """Run the deferred check of a request that exceeded the in-flight window."""
        state.beyond.remove(beyond)
        step, ends, acknowledged = beyond.step, beyond.ends, beyond.acknowledged
        if self.judge.holds(WINDOW, ends - acknowledged <= _WINDOW):
            return
        pair, leadership = self.knowledge.pairs.of(leader, follower), self.knowledge.leader_terms.of(leader, term)
        if pair is None or leadership is None:
            self.judge.skip(WINDOW, "forgotten")
            return
        reason = self.knowledge.connections.missing_since(follower, leader, leadership.first, step.place)
        if reason is not None or pair.truncated_response is not None:
            self.judge.skip(WINDOW, reason or "cut_short")
            return
        self.judge.find(
            WINDOW,
            step.place,
            f"Leader {leader} had {ends - acknowledged} entries in flight to server {follower} in term {term}: sent "
            f"up to index {ends}, acknowledged up to {acknowledged}.",
            step.subject(ends),
            about=term,
        )

    # Spares

    def _check_spare(self, step: Step, leader: int, follower: int, term: int) -> None:
        configurations = self.knowledge.configurations
        if configurations.latest is not self._configuration:
            self._configuration = configurations.latest
            roles = {} if self._configuration is None else self._configuration.roles
            self._spares = frozenset(id_ for id_, role in roles.items() if role == table.SPARE)
            self._promotes()
        configuration = self._configuration
        if configuration is None or not self._spares:
            return
        if self.judge.holds(SPARE, follower not in self._spares):
            return
        committed = self.knowledge.log.committed(configuration.conf_index)
        known = configuration.in_snapshot or (committed is not None and committed.term == configuration.term)
        if not known or step.place.time_ns - configuration.place.time_ns < GRACE_NS:
            return
        key = leader, term, follower
        first = self._to_spares.get(key, step.place)
        put(self._to_spares, key, first)
        long = step.place.time_ns - first.time_ns > _PROMOTION_NS
        what = "which is a spare" if long else "a spare that may be catching up for a promotion"
        self.judge.find(
            SPARE,
            step.place,
            f"Leader {leader} sent {step.message.name} to server {follower}, {what} (configuration "
            f"{configuration.conf_index}, frame {configuration.place.frame}).",
            step.subject(configuration.conf_index),
            severity=None if long else "note",
            evidence=(configuration.place, first),
            about=term,
        )

    def _promotes(self) -> None:
        """Count a pass for each spare that received entries and is no longer a spare in the new configuration."""
        for key in [key for key in self._to_spares if key[2] not in self._spares]:
            del self._to_spares[key]
            self.judge.hold(SPARE)

    # Responses

    def _result(self, step: Step, leader: int, follower: int, term: int) -> None:
        state = self._followers.get((leader, follower))
        if state is None:
            return
        if state.term < term:
            self._depose(step, state, leader, follower, term)
        rejected, last = step.fields.get("rejected"), step.fields.get("last_log_index")
        if state.term != term or rejected is None or last is None:
            return
        if rejected:
            self._rejection(step, state, rejected)
        else:
            self._success(step, state, last)

    def _rejection(self, step: Step, state: _FollowerState, rejected: int) -> None:
        if state.installing is not None:
            state.rejected_index = state.rejections = 0
        elif state.rejected_index == rejected:
            state.rejections += 1
            state.last_rejection = step.place
        else:
            state.rejected_index, state.rejections = rejected, 1
            state.first_rejection = state.last_rejection = step.place

    def _success(self, step: Step, state: _FollowerState, last: int) -> None:
        state.rejected_index = state.rejections = 0
        if state.installing is not None and last >= state.installing:
            state.installing = None
        if last > state.acknowledged:
            state.acknowledged = last
        for beyond in state.beyond:
            if step.place.time_ns <= beyond.step.place.time_ns:
                beyond.acknowledged = max(last, beyond.acknowledged)
        if last > state.resent[0]:
            state.resent, state.resent_times = (-1, 0), 0

    # Leaders that do not step down

    def _depose(self, step: Step, state: _FollowerState, leader: int, follower: int, term: int) -> None:
        if len(self._deposed) >= MAX_ITEMS:
            return
        deposition = self._deposed.get(leader)
        if deposition is None or deposition.led < state.term:
            deposition = self._deposed[leader] = _Deposition(state.term, term, follower, step.place)
            self.judge.later(lambda: self._stopped(deposition), step.place, GRACE_NS + 2 * _MIN_STALL_NS)

    def _check_step_down(self, step: Step, leader: int, term: int) -> None:
        deposition = self._deposed.get(leader)
        if deposition is None or deposition.led != term or step.place.time_ns - deposition.place.time_ns < GRACE_NS:
            return
        times, first = deposition.connections.get(step.coverage, (0, step.place))
        if times or len(deposition.connections) < _MAX_CONNECTIONS:
            deposition.connections[step.coverage] = times + 1, first
        if times + 1 < _MIN_STALLED_RESULTS or step.place.time_ns - first.time_ns < _MIN_STALL_NS:
            return
        deposition.found = True
        self.judge.find(
            STEPS_DOWN,
            step.place,
            f"Leader {leader} kept sending in term {term} after server {deposition.by} responded with term "
            f"{deposition.term} (frame {deposition.place.frame}).",
            Subject(leader, deposition.by, term),
            evidence=(deposition.place,),
            about=term,
        )

    def _stopped(self, deposition: _Deposition) -> None:
        if not deposition.found:
            self.judge.hold(STEPS_DOWN)
