"""REPL rules on leaders: what they send to followers, and how they react to responses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import MOST, put
from raft_dissect.util.units import NEVER_NS, SECOND_NS
from raft_dissect.values.steady import GOING_ON
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.configurations import Configured
    from raft_dissect.audit.knowledge.coverage import Coverage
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
TOLD = Rule(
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
_REFUSALS = 10
_RESENT = 5
_STILL = 5
_STILL_NS = 5 * SECOND_NS
_PROMOTION_NS = 100 * 50 * SECOND_NS
"""The catch-up time that dqlite and cowsql allow before a promotion: 100 rounds of 50 seconds."""
_WINDOW = 32
_MOST_BEYOND = 64
_MOST_LINES = 64
_COWSQL = 2
"""The preamble version of responses and votes in cowsql/raft v0.20.0 and later."""


class _Talk:
    """The replication state of one follower in a leader's latest term."""

    __slots__ = (
        "acknowledged",
        "beyond",
        "first",
        "installing",
        "refused",
        "refused_first",
        "refused_last",
        "refused_times",
        "resent",
        "resent_times",
        "term",
    )

    def __init__(self, term: int) -> None:
        self.term = term
        self.installing: int | None = None
        """The last index of the snapshot in flight."""
        self.refused = 0
        """The last rejected index; 0 if nothing was rejected since the last acknowledgement."""
        self.refused_times = 0
        self.refused_first: Place | None = None
        self.refused_last: Place | None = None
        self.resent: tuple[int, int] = -1, 0
        """prev_log_index and entry count of the last request with entries."""
        self.resent_times = 0
        self.first: Place | None = None
        """Where those entries were first sent."""
        self.acknowledged = -1
        """The highest acknowledged index."""
        self.beyond: list[_Beyond] = []
        """Requests that exceeded the window and await their deferred check."""


class _Beyond:
    """A request that exceeded the in-flight window, judging by the responses captured so far."""

    __slots__ = ("acknowledged", "ends", "step")

    def __init__(self, step: Step, ends: int, acknowledged: int) -> None:
        self.step = step
        self.ends = ends
        self.acknowledged = acknowledged
        """The acknowledged index when the request was sent; updated by responses that are captured late."""


class _Told:
    """A leader that received a response with a higher term."""

    __slots__ = ("by", "found", "led", "lines", "place", "term")

    def __init__(self, led: int, term: int, by: int, place: Place) -> None:
        self.led = led
        self.term = term
        self.by = by
        self.place = place
        self.lines: dict[Coverage, tuple[int, Place]] = {}
        """By connection: the number of AppendEntries sent since, and the first of them."""
        self.found = False


class ReplicationRules(Group):
    going_on = GOING_ON

    def begin(self) -> None:
        self._talks: dict[tuple[int, int], _Talk] = {}
        self._told: dict[int, _Told] = {}
        self._cowsql: set[int] = set()
        self._configured: Configured | None = None
        self._spares: frozenset[int] = frozenset()
        self._to_spares: dict[tuple[int, int, int], Place] = {}  # by leader, term and spare

    def append_entries(self, step: Step) -> None:
        talk = self._request(step)
        if talk is None:
            return
        if step.ends is None:
            self.judge.skip(PROGRESS, "cut_short")
            return
        if talk.refused:
            self._repeated(step, talk)
        if step.fields["n_entries"]:
            self._progress(step, talk)
            if step.sender in self._cowsql:
                self._window(step, talk)

    def install_snapshot(self, step: Step) -> None:
        talk = self._request(step)
        if talk is not None:
            talk.installing = step.fields.get("last_index", 0)

    def append_entries_result(self, step: Step) -> None:
        self._versioned(step)
        if step.term is not None and step.sender is not None and step.receiver is not None:
            self._result(step, step.receiver, step.sender, step.term)

    def _versioned(self, step: Step) -> None:
        """Record from the preamble version whether the sender's release has flow control."""
        new = step.version >= _COWSQL
        if step.sender is not None and new != (step.sender in self._cowsql) and len(self._cowsql) < MOST:
            (self._cowsql.add if new else self._cowsql.discard)(step.sender)

    request_vote = _versioned
    request_vote_result = _versioned

    def patience_ns(self, step: Step) -> int | None:
        asks = step.type == table.APPEND_ENTRIES
        pair = (step.sender, step.receiver) if asks else (step.receiver, step.sender)
        talk = None if None in pair else self._talks.get((pair[0] or 0, pair[1] or 0))
        busy = talk is None or talk.installing is not None or talk.refused or talk.resent_times > 1
        return None if busy or step.receiver in self._spares or pair[0] in self._told else NEVER_NS

    def _talk(self, leader: int, follower: int, term: int) -> _Talk | None:
        """Return the follower's state, or None if `term` is older than the leader's latest one."""
        talk = self._talks.get((leader, follower))
        if talk is None or talk.term < term:
            talk = _Talk(term)
            put(self._talks, (leader, follower), talk)
        return talk if talk.term == term else None

    # Requests

    def _request(self, step: Step) -> _Talk | None:
        """Run the checks common to all requests, and return the follower's state unless the term is stale."""
        leader, follower, term = step.sender, step.receiver, step.term
        if leader is None or follower is None or term is None:
            return None
        if self._told:
            self._goes_on(step, leader, term)
        if self._spares or self._configured is not self.knowledge.configurations.latest:
            self._spare(step, leader, follower, term)
        return self._talk(leader, follower, term)

    def _repeated(self, step: Step, talk: _Talk) -> None:
        index = step.fields["prev_log_index"]
        if index < talk.refused:
            self.judge.hold(BACK)
            talk.refused = 0
            return
        last = talk.refused_last
        if index > talk.refused or talk.refused_times < _REFUSALS or last is None or talk.refused_first is None:
            return
        if step.place.time_ns - last.time_ns < 0 or step.place.time_ns - talk.refused_first.time_ns < GRACE_NS:
            return
        self.judge.find(
            BACK,
            step.place,
            f"Leader {step.sender} kept sending prev_log_index {index} to server {step.receiver} in term {step.term}, "
            f"despite {talk.refused_times} rejections (first in frame {talk.refused_first.frame}).",
            step.subject(index),
            evidence=(talk.refused_first, last),
            about=(step.term, index),
        )

    def _progress(self, step: Step, talk: _Talk) -> None:
        index, entries = step.fields["prev_log_index"], step.fields["n_entries"]
        if talk.resent != (index, entries) or talk.first is None:
            talk.resent, talk.resent_times, talk.first = (index, entries), 1, step.place
            self.judge.hold(PROGRESS)
            return
        talk.resent_times += 1
        if self.judge.holds(PROGRESS, talk.resent_times <= _RESENT):
            return
        what = f"entry {index + 1}" if entries == 1 else f"entries {index + 1} to {index + entries}"
        self.judge.find(
            PROGRESS,
            step.place,
            f"Leader {step.sender} sent {what} to server {step.receiver} in term {step.term} a total of "
            f"{talk.resent_times} times (first in frame {talk.first.frame}).",
            step.subject(index + 1),
            evidence=(talk.first,),
            about=(step.term, talk.first),
        )

    def _window(self, step: Step, talk: _Talk) -> None:
        ends, leader, follower, term = step.ends, step.sender, step.receiver, talk.term
        assert ends is not None
        assert leader is not None
        assert follower is not None
        acknowledged = max(talk.acknowledged, self._acked(leader, follower, term))
        if talk.acknowledged < 0:
            self.judge.skip(WINDOW, "begun_midway")
        elif ends - acknowledged <= _WINDOW:
            self.judge.hold(WINDOW)
        elif len(talk.beyond) == _MOST_BEYOND:
            self.judge.skip(WINDOW, "forgotten")
        else:
            beyond = _Beyond(step, ends, acknowledged)
            talk.beyond.append(beyond)
            self.judge.later(lambda: self._too_many(talk, beyond, leader, follower, term), step.place)

    def _acked(self, leader: int, follower: int, term: int) -> int:
        pair = self.knowledge.pairs.of(leader, follower)
        return -1 if pair is None else pair.acked(term)

    def _too_many(self, talk: _Talk, beyond: _Beyond, leader: int, follower: int, term: int) -> None:
        """Deferred check of a request that exceeded the window."""
        talk.beyond.remove(beyond)
        step, ends, acknowledged = beyond.step, beyond.ends, beyond.acknowledged
        if self.judge.holds(WINDOW, ends - acknowledged <= _WINDOW):
            return
        pair, reign = self.knowledge.pairs.of(leader, follower), self.knowledge.reigns.of(leader, term)
        if pair is None or reign is None:
            self.judge.skip(WINDOW, "forgotten")
            return
        reason = self.knowledge.lines.hides_since(follower, leader, reign.first, step.place)
        if reason is not None or pair.vague_answer is not None:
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

    def _spare(self, step: Step, leader: int, follower: int, term: int) -> None:
        configurations = self.knowledge.configurations
        if configurations.latest is not self._configured:
            self._configured = configurations.latest
            roles = {} if self._configured is None else self._configured.roles
            self._spares = frozenset(id_ for id_, role in roles.items() if role == table.SPARE)
            self._promotes()
        configured = self._configured
        if configured is None or not self._spares:
            return
        if self.judge.holds(SPARE, follower not in self._spares):
            return
        committed = self.knowledge.log.committed(configured.conf_index)
        known = configured.in_snapshot or (committed is not None and committed.term == configured.term)
        if not known or step.place.time_ns - configured.place.time_ns < GRACE_NS:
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
            f"{configured.conf_index}, frame {configured.place.frame}).",
            step.subject(configured.conf_index),
            severity=None if long else "note",
            evidence=(configured.place, first),
            about=term,
        )

    def _promotes(self) -> None:
        """Count a pass for each replicated spare that the new configuration no longer lists as a spare."""
        for key in [key for key in self._to_spares if key[2] not in self._spares]:
            del self._to_spares[key]
            self.judge.hold(SPARE)

    # Responses

    def _result(self, step: Step, leader: int, follower: int, term: int) -> None:
        talk = self._talks.get((leader, follower))
        if talk is None:
            return
        if talk.term < term:
            self._tells(step, talk, leader, follower, term)
        rejected, last = step.fields.get("rejected"), step.fields.get("last_log_index")
        if talk.term != term or rejected is None or last is None:
            return
        if rejected:
            self._refusal(step, talk, rejected)
        else:
            self._success(step, talk, last)

    def _refusal(self, step: Step, talk: _Talk, rejected: int) -> None:
        if talk.installing is not None:
            talk.refused = talk.refused_times = 0
        elif talk.refused == rejected:
            talk.refused_times += 1
            talk.refused_last = step.place
        else:
            talk.refused, talk.refused_times = rejected, 1
            talk.refused_first = talk.refused_last = step.place

    def _success(self, step: Step, talk: _Talk, last: int) -> None:
        talk.refused = talk.refused_times = 0
        if talk.installing is not None and last >= talk.installing:
            talk.installing = None
        if last > talk.acknowledged:
            talk.acknowledged = last
        for beyond in talk.beyond:
            if step.place.time_ns <= beyond.step.place.time_ns:
                beyond.acknowledged = max(last, beyond.acknowledged)
        if last > talk.resent[0]:
            talk.resent, talk.resent_times = (-1, 0), 0

    # Leaders that do not step down

    def _tells(self, step: Step, talk: _Talk, leader: int, follower: int, term: int) -> None:
        if len(self._told) >= MOST:
            return
        told = self._told.get(leader)
        if told is None or told.led < talk.term:
            told = self._told[leader] = _Told(talk.term, term, follower, step.place)
            self.judge.later(lambda: self._stopped(told), step.place, GRACE_NS + 2 * _STILL_NS)

    def _goes_on(self, step: Step, leader: int, term: int) -> None:
        told = self._told.get(leader)
        if told is None or told.led != term or step.place.time_ns - told.place.time_ns < GRACE_NS:
            return
        times, first = told.lines.get(step.line, (0, step.place))
        if times or len(told.lines) < _MOST_LINES:
            told.lines[step.line] = times + 1, first
        if times + 1 < _STILL or step.place.time_ns - first.time_ns < _STILL_NS:
            return
        told.found = True
        self.judge.find(
            TOLD,
            step.place,
            f"Leader {leader} kept sending in term {term} after server {told.by} responded with term {told.term} "
            f"(frame {told.place.frame}).",
            Subject(leader, told.by, term),
            evidence=(told.place,),
            about=term,
        )

    def _stopped(self, told: _Told) -> None:
        if not told.found:
            self.judge.hold(TOLD)
