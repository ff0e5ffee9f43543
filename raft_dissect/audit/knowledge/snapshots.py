"""Matches snapshots with their responses, which are ordinary AppendEntriesResult messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

_MAX_PENDING = 64
"""Maximum number of unanswered snapshots per leader-follower pair; the oldest are evicted first."""

_MAX_PAIRS = 4096
"""Maximum number of leader-follower pairs to retain; the oldest are evicted first."""

Answer = Literal["installed", "refused"]


class SentSnapshot:
    """One snapshot from a leader to a follower."""

    def __init__(self, step: Step) -> None:
        self.fields = step.fields
        self.first = step.message.first
        """The snapshot's first packet."""
        self.place = step.place
        """The packet that completed the snapshot."""
        self.whole = step.message.missing == 0
        """Whether the snapshot was captured in full, so that its completion time is known."""
        self.coverage: Coverage = step.coverage
        self.appends: Place | None = None
        """The leader's next AppendEntries on the same connection."""
        self.answered: Place | None = None
        self.answer: Answer | None = None
        """The follower's response. `installed` includes the case where the follower already had the snapshot."""
        self.response_coverage: Coverage | None = None
        self.campaigned: Place | None = None
        """The first vote request that the follower sent before it responded to the snapshot."""

    @property
    def last_index(self) -> int:
        """The last index that the snapshot covers; -1 if that field was truncated."""
        return self.fields.get("last_index", -1)

    @property
    def term(self) -> int:
        return self.fields.get("term", 0)


class Snapshots:
    """The unanswered snapshots, and the last snapshot between each pair of servers."""

    def __init__(self) -> None:
        self._pending: dict[tuple[int, int], list[SentSnapshot]] = {}
        self._last: dict[tuple[int, int], SentSnapshot] = {}
        self._leaders: dict[int, set[int]] = {}  # by follower: the leaders that sent it a snapshot
        self._unfollowed: dict[tuple[int, int], list[SentSnapshot]] = {}  # snapshots not yet followed by AppendEntries
        self.any = False
        """Whether any snapshot has been seen. Until one has, callers need not pass in other messages."""

    def pending(self, leader: int, follower: int) -> list[SentSnapshot]:
        """Return the unanswered snapshots, oldest first."""
        return self._pending.get((leader, follower), [])

    def unanswered(self) -> Iterator[tuple[int, int, SentSnapshot]]:
        for (leader, follower), waiting in self._pending.items():
            for transfer in waiting:
                yield leader, follower, transfer

    def last(self, leader: int, follower: int) -> SentSnapshot | None:
        return self._last.get((leader, follower))

    def message(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            return
        if step.type == table.INSTALL_SNAPSHOT:
            self._install(step, step.sender, step.receiver)
        else:
            self._other_message(step, step.sender, step.receiver)

    def _install(self, step: Step, leader: int, follower: int) -> None:
        self.any = True
        transfer = self._last[leader, follower] = SentSnapshot(step)
        if len(self._last) > _MAX_PAIRS:
            self._forget(next(iter(self._last)))
        self._leaders.setdefault(follower, set()).add(leader)
        for transfers in (self._pending, self._unfollowed):
            waiting = transfers.setdefault((leader, follower), [])
            waiting.append(transfer)
            del waiting[:-_MAX_PENDING]

    def _forget(self, pair: tuple[int, int]) -> None:
        del self._last[pair]
        self._pending.pop(pair, None)
        self._unfollowed.pop(pair, None)
        self._leaders[pair[1]].discard(pair[0])

    def _other_message(self, step: Step, sender: int, receiver: int) -> None:
        if step.type == table.APPEND_ENTRIES:
            for transfer in self._unfollowed.pop((sender, receiver), ()):
                if transfer.coverage is step.coverage:
                    transfer.appends = step.place
        elif step.type == table.APPEND_ENTRIES_RESULT:
            self._result(step, self._pending.get((receiver, sender), []))
        elif step.type == table.REQUEST_VOTE:
            for leader in self._leaders.get(sender, ()):
                for transfer in self.pending(leader, sender):
                    transfer.campaigned = transfer.campaigned or step.place

    def _result(self, step: Step, waiting: list[SentSnapshot]) -> None:
        for transfer in list(waiting):
            answer = answers(step, transfer)
            if answer is not None:
                transfer.answer, transfer.answered, transfer.response_coverage = answer, step.place, step.coverage
                waiting.remove(transfer)


def answers(step: Step, transfer: SentSnapshot) -> Answer | None:
    """Return the outcome of a snapshot according to a response; None if the response may answer another request.

    A follower silently drops duplicates while it installs a snapshot, so one response covers all copies.
    """
    rejected, last = step.fields.get("rejected"), step.fields.get("last_log_index")
    if rejected is None or last is None or step.term is None or step.term < transfer.term:
        return None
    if rejected:
        return "refused" if rejected == transfer.last_index else None
    if step.term > transfer.term:
        return "refused" if not last else None
    return "installed" if 0 <= transfer.last_index <= last else None
