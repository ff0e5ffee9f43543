"""What a group of rules is: it is given each event before the cluster's knowledge learns from it."""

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
    """A group of rules; each overrides what it wants to be told."""

    going_on: frozenset[str] | None = None
    """A message need not be told when it differs from the one before it on its connection in these fields alone.

    None where every message must be told. What is declared becomes wrong when a rule begins to look at such a field:
    tests/values/test_steady.py finds that out.
    """

    def __init__(self, knowledge: Knowledge, judge: Judge) -> None:
        self.knowledge = knowledge
        self.judge = judge
        self.begin()

    def begin(self) -> None:
        """Make room for what it will remember."""

    def message(self, step: Step) -> None:
        """A message of any type, complete or partial. Those below are told of one type each, behind this one."""

    def append_entries(self, step: Step) -> None:
        """AppendEntries."""

    def append_entries_result(self, step: Step) -> None:
        """The answer to AppendEntries or to InstallSnapshot."""

    def request_vote(self, step: Step) -> None:
        """RequestVote, a pre-vote or a real one."""

    def request_vote_result(self, step: Step) -> None:
        """The answer to it."""

    def install_snapshot(self, step: Step) -> None:
        """InstallSnapshot."""

    def timeout_now(self, step: Step) -> None:
        """TimeoutNow."""

    def patience_ns(self, step: Step) -> int | None:  # noqa: ARG002  # for the groups that override it
        """How long after a message another one like it may come without being told; None if all must be told.

        It is like it when it continues where that one ended, in the same term: AppendEntries with at most one entry
        behind the last one, or an acknowledgement.
        """
        return NEVER_NS

    def passed(self, step: Step, times: int) -> None:
        """So many messages like one that was told have not been told."""

    def passed_leaks(self, step: Step, kind: UnusedKind, leaked: Mapping[int, int], last: Place) -> None:
        """Among these were some with bytes that should be zero, as integers, each so many times; and the last."""

    def made_anew(self, step: Step) -> None:
        """A message shows that the cluster was made anew: this group is asked no more, another one takes its place."""

    def opened(self, line: Coverage, place: Place) -> None:
        """A connection has shown its handshake."""

    def closed(self, line: Coverage, place: Place, reason: StreamEnd) -> None:
        """A connection ended."""

    def transport(self, event: TransportEvent) -> None:
        """Something that TCP did."""

    def diagnostic(self, line: Coverage, diagnostic: Diagnostic) -> None:
        """Something is missing or wrong on a connection."""

    def end(self, facts: ClusterFacts) -> None:
        """The capture is over, and this is what the report says of it."""


_HOOKS = {
    table.APPEND_ENTRIES: "append_entries",
    table.APPEND_ENTRIES_RESULT: "append_entries_result",
    table.REQUEST_VOTE: "request_vote",
    table.REQUEST_VOTE_RESULT: "request_vote_result",
    table.INSTALL_SNAPSHOT: "install_snapshot",
    table.TIMEOUT_NOW: "timeout_now",
}
"""The method of a group that is told of messages of a type."""


def listeners(groups: Sequence[Group]) -> dict[int, list[Callable[[Step], None]]]:
    """What to call with a message, by its type: the methods that groups have for this type, or for all."""
    others = _methods(groups, "message")
    return defaultdict(lambda: others, {type_: _methods(groups, "message", hook) for type_, hook in _HOOKS.items()})


def listening(groups: Iterable[Group]) -> list[Group]:
    """The groups that want to be told of some messages."""
    return [group for group in groups if _methods([group], "message", *_HOOKS.values())]


def _methods(groups: Iterable[Group], *hooks: str) -> list[Callable[[Step], None]]:
    return [getattr(group, hook) for group in groups for hook in hooks if _overrides(group, hook)]


def _overrides(group: Group, hook: str) -> bool:
    return getattr(type(group), hook) is not getattr(Group, hook)


def overriding(groups: Iterable[Group], hook: str) -> list[Group]:
    """The groups that want to be told by a method of theirs."""
    return [group for group in groups if _overrides(group, hook)]


def given_up(groups: Iterable[Group]) -> frozenset[str] | None:
    """The fields that all of some groups give up; None if one must be told every message."""
    fields = [group.going_on for group in groups]
    return None if None in fields else frozenset.intersection(*(one for one in fields if one is not None))
