"""The base class of rule groups. A group sees each event before `Knowledge` is updated with it."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from raft_dissect.util.units import NEVER_NS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from raft_dissect.audit.judge import Judge
    from raft_dissect.audit.knowledge import Knowledge
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Diagnostic, Place, StreamEnd, TransportEvent
    from raft_dissect.wire.unused import UnusedKind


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

    def message(self, step: Step) -> None:
        """Handle a message of any type, even a truncated one. This is called before the type-specific hook."""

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
    return [group for group in groups if _methods([group], "message", *_HOOKS.values())]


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
