"""Each server's own term over time, and what made it change."""

from __future__ import annotations

from itertools import chain, pairwise
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import TermChange
from raft_dissect.cluster.tail import lately
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import TermCause
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

FROM_LEADERS = (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT, table.TIMEOUT_NOW)
"""Types of the messages that only leaders send."""
_INBOUND: dict[int, TermCause] = {
    table.APPEND_ENTRIES: "append_entries",
    table.APPEND_ENTRIES_RESULT: "result",
    table.REQUEST_VOTE: "vote_request",
    table.REQUEST_VOTE_RESULT: "result",
    table.INSTALL_SNAPSHOT: "snapshot",
}
_NO_PROOFS: dict[int, TermChange] = {}


def proven_term(message: Message) -> int | None:
    """The sender's own term, if the message proves one.

    A pre-vote request carries the sender's term + 1, and its answer the request's term (since v0.14.0): neither proves
    a term. Answers without a pre-vote flag come from releases before v0.11.3, which always send their own.
    """
    fields = message.fields
    return None if fields.get("pre_vote") else fields.get("term")


class Terms:
    """The terms that servers prove with their messages.

    A server's term only rises, but its messages on different connections come out of order: a term counts from the
    first packet that carries it, and a packet with a lower one that comes late proves that the server was there before.
    """

    def __init__(self) -> None:
        self._proofs: dict[Server, dict[int, TermChange]] = {}
        self._received: dict[Server, dict[int, tuple[TermCause, Server]]] = {}
        self._highest: dict[Server, int] = {}
        self._restarted: set[Server] = set()

    def current(self, server: Server) -> int:
        """The highest term that a server has proven; 0 before it proved any."""
        return self._highest.get(server, 0)

    def proven_at(self, server: Server, term: int) -> Place | None:
        """The first packet in which a server proved a term, as far as it was seen."""
        proof = self._proofs.get(server, {}).get(term)
        return None if proof is None else proof.place

    def reached(self, server: Server, term: int) -> bool:
        """Whether a term is known to have come to a server, by its own messages or by others to it."""
        return term <= self.current(server) or term in self._received.get(server, ())

    def restarted(self, server: Server) -> None:
        """A server was started anew, with the term that it had stored."""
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
        """A server shows a term for the first time."""
        highest, proofs = self._highest.get(sender, 0), self._proofs.setdefault(sender, {})
        old = highest or None
        if term < highest:  # it comes late, and stands between two others
            old = max((one for one in proofs if one < term), default=None)
            later = min(one for one in proofs if one > term)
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
        """A voter that refused with a lower term kept it; answers come in order, so to the lowest term asked for."""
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
        # A term that nobody sent to it, and for which it does not campaign, it had before.
        return "restart" if sender in self._restarted else "unknown"

    def forget(self, before_ns: int) -> None:
        """Forget the terms that servers left before a time; each one's highest stays, since the next follows on it."""
        for server, proofs in self._proofs.items():
            highest = max(proofs)
            self._proofs[server] = {
                term: proof for term, proof in proofs.items() if term == highest or proof.place.time_ns >= before_ns
            }

    def changes(self, since_ns: int | None = None) -> tuple[TermChange, ...]:
        """Every change that a packet proves, or the last ones since a time, in the order of the capture."""
        parts: dict[Server, list[list[TermChange]]] = {}
        for server, proofs in self._proofs.items():
            parts.setdefault(server.resolved, []).append(lately(proofs.values(), _time_of, since_ns))
        found: list[TermChange] = []
        for server, changes in parts.items():
            name = server.name
            together = changes[0] if len(changes) == 1 else _merged(chain.from_iterable(changes))
            found += [one if one.server == name else one._replace(server=name) for one in together]
        return tuple(sorted(found, key=_place_of))


def _merged(changes: Iterable[TermChange]) -> list[TermChange]:
    """The changes of servers that turned out to be one."""
    terms: dict[int, TermChange] = {}
    for change in changes:
        other = terms.get(change.new)
        terms[change.new] = change if other is None or change.place < other.place else other
    ordered = [terms[term] for term in sorted(terms)]
    return ordered[:1] + [after._replace(old=before.new) for before, after in pairwise(ordered)]


_place_of = attrgetter("place")


def _time_of(change: TermChange) -> int:
    return change.place.time_ns
