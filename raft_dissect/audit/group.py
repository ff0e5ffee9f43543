"""The base class of rule groups. A group sees each event before `Knowledge` is updated with it."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.judge import Judge
from raft_dissect.util.units import NEVER_NS, SECOND_NS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from raft_dissect.audit.judge import PendingFinding
    from raft_dissect.audit.knowledge import Knowledge
    from raft_dissect.audit.knowledge.coverage import ClusterCoverage, Coverage
    from raft_dissect.audit.rule import Rule
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Diagnostic, Place, StreamEnd, TransportEvent
    from raft_dissect.wire.unused import UnusedKind


_SILENCE_NS = 60 * SECOND_NS


class _UnprovenJudge(Judge):
    """Reports suspects whose missing message would have been the last one on its connection.

    The connection may only be pausing. The finding therefore waits, and is dropped if a gap shows up meanwhile.
    """

    def __init__(self, judge: Judge, connections: ClusterCoverage) -> None:
        super().__init__(())
        self._judge = judge
        self._connections = connections

    def take(self, found: PendingFinding) -> None:
        self._judge.remind(partial(self._report, found), found.place, _SILENCE_NS)

    def _report(self, found: PendingFinding) -> None:
        if self._judge.has_convicted(found.rule, found.subject.server):
            self._judge.skip(found.rule, "capture_end")
        elif self._connections.is_clean:
            message = f"{found.message} No later packet confirms that the capture is complete."
            self._judge.take(found._replace(message=message, sure=False))
        else:
            self._judge.skip(found.rule, "gap")


class Group:
    """A group of related rules. Subclasses override the hooks that they need."""

    steady_fields: frozenset[str] | None = None
    """The fields in which a message can differ from the previous one on its connection and still be bypassed.

    None if the group needs to see every message. `tests/values/test_steady.py` fails if a rule starts to depend on one
    of these fields.
    """

    def __init__(self, knowledge: Knowledge, judge: Judge) -> None:
        self.knowledge = knowledge
        self.judge = judge
        self.begin()

    def begin(self) -> None:
        """Initialize the group's state."""

    def lacks_evidence(self, rule: Rule, reason: Reason | None) -> bool:
        """Return whether `reason` excuses a missing message, and count a skip if so.

        Otherwise, report the finding to `self.judge_for(reason)`.
        """
        return self.knowledge.connections.excuses(reason) and self.judge.skips(rule, reason)

    def judge_for(self, reason: Reason | None) -> Judge:
        """Return the judge for a finding that rests on a missing message, given a reason that is no excuse."""
        return self.judge if reason is None else _UnprovenJudge(self.judge, self.knowledge.connections)

    def message(self, step: Step) -> None:
        """Handle a message of any type, even a truncated one. This is called before the type-specific hook."""

    def first_of_type(self, step: Step) -> None:
        """Handle a connection's first message of a type, and every message while one of its servers is unknown."""

    def append_entries(self, step: Step) -> None:
        """Handle AppendEntries."""

    def append_entries_result(self, step: Step) -> None:
        """Handle the response to AppendEntries or InstallSnapshot."""

    def request_vote(self, step: Step) -> None:
        """Handle RequestVote, including pre-votes."""

    def request_vote_result(self, step: Step) -> None:
        """Handle the response to RequestVote."""

    def install_snapshot(self, step: Step) -> None:
        """Handle InstallSnapshot."""

    def timeout_now(self, step: Step) -> None:
        """Handle TimeoutNow."""

    def max_bypass_ns(self, step: Step) -> int | None:  # noqa: ARG002  # for the groups that override it
        """Return the longest pause after `step` that still allows the next steady message to be bypassed.

        Return None if no message can be bypassed. A steady message continues the previous message in the same term: it
        is an AppendEntries with at most one new entry, or an acknowledgement.
        """
        return NEVER_NS

    def bypassed(self, step: Step, times: int) -> None:
        """Account for `times` messages equivalent to `step` that the fast path bypassed."""

    def bypassed_leaks(self, step: Step, kind: UnusedKind, leaked: Mapping[int, int], last: Place) -> None:
        """Account for nonzero unused bytes in bypassed messages.

        `leaked` counts the occurrences of each value, and `last` is the latest occurrence.
        """

    def recreated(self, step: Step) -> None:
        """Handle a message that reveals that the cluster was recreated. A new instance then replaces this group."""

    def opened(self, coverage: Coverage, place: Place) -> None:
        """Handle a connection's handshake."""

    def closed(self, coverage: Coverage, place: Place, reason: StreamEnd) -> None:
        """Handle the end of a connection."""

    def transport(self, event: TransportEvent) -> None:
        """Handle a TCP event, such as a reset or a retransmission."""

    def diagnostic(self, coverage: Coverage, diagnostic: Diagnostic) -> None:
        """Handle missing or malformed data on a connection."""

    def end(self, facts: ClusterFacts) -> None:
        """Handle the end of the capture; `facts` are the results of the cluster analysis."""


_HOOKS = {
    table.APPEND_ENTRIES: "append_entries",
    table.APPEND_ENTRIES_RESULT: "append_entries_result",
    table.REQUEST_VOTE: "request_vote",
    table.REQUEST_VOTE_RESULT: "request_vote_result",
    table.INSTALL_SNAPSHOT: "install_snapshot",
    table.TIMEOUT_NOW: "timeout_now",
}
"""The name of the hook for each message type."""


def listeners(groups: Sequence[Group]) -> dict[int, list[Callable[[Step], None]]]:
    """Return the hooks to call for each message type, omitting those that are not overridden."""
    others = _methods(groups, "message")
    return defaultdict(lambda: others, {type_: _methods(groups, "message", hook) for type_, hook in _HOOKS.items()})


def listening(groups: Iterable[Group]) -> list[Group]:
    """Return the groups that override at least one message hook."""
    return [group for group in groups if _methods([group], "first_of_type", "message", *_HOOKS.values())]


def _methods(groups: Iterable[Group], *hooks: str) -> list[Callable[[Step], None]]:
    return [getattr(group, hook) for group in groups for hook in hooks if _overrides(group, hook)]


def _overrides(group: Group, hook: str) -> bool:
    return getattr(type(group), hook) is not getattr(Group, hook)


def overriding(groups: Iterable[Group], hook: str) -> list[Group]:
    """Return the groups that override `hook`."""
    return [group for group in groups if _overrides(group, hook)]


def common_steady_fields(groups: Iterable[Group]) -> frozenset[str] | None:
    """Return the `steady_fields` that all groups share; None if some group needs to see every message."""
    fields = [group.steady_fields for group in groups]
    return (
        None if None in fields else frozenset.intersection(*(declared for declared in fields if declared is not None))
    )
