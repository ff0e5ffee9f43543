"""Tracks each server's current term, and the cause of each change."""

from __future__ import annotations

from itertools import chain, pairwise
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import TermChange
from raft_dissect.cluster.tail import tail_since
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import TermCause
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

FROM_LEADERS = (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT, table.TIMEOUT_NOW)
"""The message types that only leaders send."""
_INBOUND: dict[int, TermCause] = {
    table.APPEND_ENTRIES: "append_entries",
    table.APPEND_ENTRIES_RESULT: "result",
    table.REQUEST_VOTE: "vote_request",
    table.REQUEST_VOTE_RESULT: "result",
    table.INSTALL_SNAPSHOT: "snapshot",
}
_NO_PROOFS: dict[int, TermChange] = {}


def proven_term(message: Message) -> int | None:
    """Return the sender's current term, if the message proves it.

    A pre-vote request carries the sender's term + 1, and since v0.14.0 the result echoes that value, so neither message
    proves a term. Results without a pre-vote flag come from releases before v0.11.3, which always send the sender's own
    term.
    """
    fields = message.fields
    return None if fields.get("pre_vote") else fields.get("term")


class Terms:
    """The terms that servers have proven with their messages.

    A server's term never decreases, but messages on different connections arrive out of order. A term therefore counts
    from the first packet that carries it, and a late packet with a lower term is inserted into the history.
    """

    def __init__(self) -> None:
        self._proofs: dict[Server, dict[int, TermChange]] = {}
        self._received: dict[Server, dict[int, tuple[TermCause, Server]]] = {}
        self._highest: dict[Server, int] = {}
        self._restarted: set[Server] = set()

    def current(self, server: Server) -> int:
        """Return the highest term that a server has proven; 0 if it has proven none."""
        return self._highest.get(server, 0)

    def proven_at(self, server: Server, term: int) -> Place | None:
        """Return the first captured packet in which a server proved a term; None if there is none."""
        proof = self._proofs.get(server, {}).get(term)
        return None if proof is None else proof.place

    def reached(self, server: Server, term: int) -> bool:
        """Whether a server has proven a term, or has been sent a message that carries that term."""
        return term <= self.current(server) or term in self._received.get(server, ())

    def restarted(self, server: Server) -> None:
        """Record that a server has restarted with its persisted term."""
        self._restarted.add(server)

    def hooks(self, type_: int) -> Iterator[Hook]:
        if type_ == table.REQUEST_VOTE_RESULT:
            yield self._forget_refused
        yield self._message

    def _message(self, message: Message, sender: Server, receiver: Server) -> None:
        term = proven_term(message)
        if term is None:
            return
        known = self._proofs.get(sender, _NO_PROOFS).get(term)
        if known is None:
            self._prove(message, sender, term)
        elif message.place < known.place:
            self._proofs[sender][term] = known._replace(place=message.place)
        if self._restarted:
            self._restarted.discard(sender)
        if term > self._highest.get(receiver, 0) and (cause := _INBOUND.get(message.type)) is not None:
            self._received.setdefault(receiver, {}).setdefault(term, (cause, sender))

    def _prove(self, message: Message, sender: Server, term: int) -> None:
        """Record the first message in which a server proves a term."""
        highest, proofs = self._highest.get(sender, 0), self._proofs.setdefault(sender, {})
        old = highest or None
        if term < highest:  # a late message: insert it into the history
            old = max((proven for proven in proofs if proven < term), default=None)
            later = min(proven for proven in proofs if proven > term)
            proofs[later] = proofs[later]._replace(old=term)
        cause = self._cause(message, sender, term, highest == 0)
        proofs[term] = TermChange(sender.name, old, term, cause, message.place)
        if term > highest:
            self._highest[sender] = term
            received = self._received.get(sender, {})
            for passed in list(received):
                if passed <= term:
                    del received[passed]

    def _forget_refused(self, message: Message, voter: Server, candidate: Server) -> None:
        """Record that a voter did not adopt the term of a vote request.

        Results arrive in order, so the result refers to the lowest term that the candidate requested.
        """
        received = self._received.get(voter)
        if not received or (term := proven_term(message)) is None or max(received) <= term:
            return
        asked = [t for t, (cause, sender) in received.items() if cause == "vote_request" and sender is candidate]
        if asked and min(asked) > term:
            del received[min(asked)]

    def _cause(self, message: Message, sender: Server, term: int, first: bool) -> TermCause:
        if message.type == table.REQUEST_VOTE:
            return "election"
        if first:
            return "unknown"
        if message.type in FROM_LEADERS:
            return "election"
        received = self._received.get(sender, {}).get(term)
        if received is not None:
            return received[0]
        # If the server neither received this term nor campaigns for it, it must have persisted the term earlier.
        return "restart" if sender in self._restarted else "unknown"

    def forget(self, before_ns: int) -> None:
        """Drop the changes before `before_ns`, except each server's highest term, which the next change refers to."""
        for server, proofs in self._proofs.items():
            highest = max(proofs)
            self._proofs[server] = {
                term: proof for term, proof in proofs.items() if term == highest or proof.place.time_ns >= before_ns
            }

    def changes(self, since_ns: int | None = None) -> tuple[TermChange, ...]:
        """Return the term changes in capture order; with `since_ns`, only the recent ones."""
        parts: dict[Server, list[list[TermChange]]] = {}
        for server, proofs in self._proofs.items():
            parts.setdefault(server.resolved, []).append(tail_since(proofs.values(), _time_of, since_ns))
        found: list[TermChange] = []
        for server, changes in parts.items():
            name = server.name
            together = changes[0] if len(changes) == 1 else _merged(chain.from_iterable(changes))
            found += [change if change.server == name else change._replace(server=name) for change in together]
        return tuple(sorted(found, key=_place_of))


def _merged(changes: Iterable[TermChange]) -> list[TermChange]:
    """Combine the term changes of merged servers."""
    terms: dict[int, TermChange] = {}
    for change in changes:
        other = terms.get(change.new)
        terms[change.new] = change if other is None or change.place < other.place else other
    ordered = [terms[term] for term in sorted(terms)]
    return ordered[:1] + [after._replace(old=before.new) for before, after in pairwise(ordered)]


_place_of = attrgetter("place")
_time_of = attrgetter("place.time_ns")
