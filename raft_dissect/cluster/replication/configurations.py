"""The configurations that were seen, in the order of the log: what each changes, and whether it is committed."""

from __future__ import annotations

from bisect import bisect_left, insort
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import AddressChange, ConfigurationFact
from raft_dissect.cluster.tail import LEAST
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect import wire
    from raft_dissect.cluster.facts import ConfigurationChange
    from raft_dissect.cluster.replication.decisions import Decisions
    from raft_dissect.values import Place

    Members = tuple[wire.ConfigurationServer, ...]

_KEPT = 16
"""Indexes of which configurations are remembered however old they are: the last ones, of which one is in force."""
_index_of = attrgetter("conf_index")


class ConfigurationHistory:
    """A fact depends on those before it in the log alone, so facts are made anew only from where there is news."""

    def __init__(self, decisions: Decisions) -> None:
        self._decisions = decisions
        self._seen: dict[int, dict[Members, dict[int | None, ConfigurationFact]]] = {}  # by index, servers and term
        self._indexes: list[int] = []  # those, in their order
        self._snapshots: dict[tuple[int, Members], Place] = {}  # the first one with a configuration
        self.members: set[int] = set()
        """The ids in all of them."""
        self._news: set[int] = set()  # indexes of which more is known than the facts say
        self._facts: list[ConfigurationFact] = []
        self._known_ns: list[int] = []  # for each of them: when anything last became known of it, or of one before it
        self._addresses: dict[int, list[tuple[int, str, Place]]] = {}
        """By id: from which index on it has which address, and the first packet that shows it."""
        self._moves: list[AddressChange] = []

    def add(self, index: int, term: int | None, servers: Members, place: Place) -> bool:
        """Take a configuration, and say whether it is new; a snapshot does not say the term."""
        if index not in self._seen:
            insort(self._indexes, index)
        known = self._seen.setdefault(index, {}).setdefault(servers, {})
        if term in known or (term is None and known):
            return False
        self._news.add(index)
        self.members.update(server.id for server in servers)
        before = known.pop(None, None)
        known[term] = ConfigurationFact(index, term, servers, None, before.place if before else place)
        return before is None

    def in_snapshot(self, index: int, servers: Members, place: Place) -> None:
        """A snapshot holds the entry of a configuration."""
        if (index, servers) not in self._snapshots:
            self._snapshots[index, servers] = place
            self._news.add(index)

    def forget(self, before_ns: int) -> None:
        """Forget configurations that were seen before a time, but for the last ones."""
        self._renew()
        kept = {fact.conf_index for fact in self._facts if fact.place.time_ns >= before_ns}
        self._indexes = sorted(kept.union(self._indexes[-_KEPT:]))
        self._seen = {index: self._seen[index] for index in self._indexes}
        self._snapshots = {key: place for key, place in self._snapshots.items() if key[0] in self._seen}
        self.members = {server.id for known in self._seen.values() for servers in known for server in servers}
        self._news.add(0)

    def facts(self, since_ns: int | None = None) -> tuple[ConfigurationFact, ...]:
        """All of them; or those of which anything became known since a time, and the last ones."""
        self._renew()
        facts = self._facts
        if since_ns is None or len(facts) <= LEAST:
            return tuple(facts)
        older = facts[bisect_left(self._known_ns, since_ns) : -LEAST]
        return (*(fact for fact in older if _known_at(fact).time_ns >= since_ns), *facts[-LEAST:])

    def address_changes(self) -> tuple[AddressChange, ...]:
        """The servers that configurations move; one may be removed first, and what was rolled back moves nobody."""
        self._renew()
        return tuple(self._moves)

    def _renew(self) -> None:
        if not self._news and not self._decisions.news:
            return
        first = min(self._news | self._decisions.news)
        self._news.clear()
        self._decisions.news.clear()
        self._take_back(first)
        before = next((fact for fact in reversed(self._facts) if fact.committed is not False), None)
        for index in self._indexes[bisect_left(self._indexes, first) :]:
            found = [fact for same in self._seen[index].values() for fact in self._judged(list(same.values()))]
            for fact in sorted(found, key=attrgetter("place")):
                self._facts.append(fact._replace(change=_change(before, fact)))
                self._known_ns.append(max([_known_at(fact).time_ns, *self._known_ns[-1:]]))
                if fact.committed is not False:
                    self._move(fact)
                    before = fact

    def _take_back(self, index: int) -> None:
        """Drop what was made of the configurations from an index on."""
        first = bisect_left(self._facts, index, key=_index_of)
        for id_ in {server.id for fact in self._facts[first:] for server in fact.servers}:
            if before := [one for one in self._addresses.pop(id_, ()) if one[0] < index]:
                self._addresses[id_] = before
        del self._facts[first:], self._known_ns[first:]
        del self._moves[bisect_left(self._moves, index, key=_index_of) :]

    def _move(self, fact: ConfigurationFact) -> None:
        index, place = fact.conf_index, fact.place
        for id_, address, _ in fact.servers:
            known = self._addresses.setdefault(id_, [(index, address, place)])
            _, old, shown = known[-1]
            if old != address:
                self._moves.append(AddressChange(id_, old, address, index, place, max(shown, place)))
            if old != address or place < shown:
                known.append((index, address, place))

    def _judged(self, same: list[ConfigurationFact]) -> list[ConfigurationFact]:
        """Entries at one index with the same servers, and whether they are committed.

        What a snapshot holds is committed (Raft paper, section 7). It does not say of which term the entry is, so it
        tells something only where one entry is left that it can be.
        """
        decided = [self._decisions.of(fact.conf_index, fact.term) for fact in same]
        snapshot = self._snapshots.get((same[0].conf_index, same[0].servers))
        left = [number for number, decision in enumerate(decided) if decision is None or decision[0]]
        if snapshot is not None and len(left) == 1:
            decision = decided[left[0]]
            decided[left[0]] = (True, snapshot if decision is None else min(decision[1], snapshot))
        return [
            fact if decision is None else fact._replace(committed=decision[0], decided_at=decision[1])
            for fact, decision in zip(same, decided, strict=True)
        ]


def _known_at(fact: ConfigurationFact) -> Place:
    """The last packet that said anything of a configuration."""
    return fact.place if fact.decided_at is None else max(fact.place, fact.decided_at)


def _change(before: ConfigurationFact | None, after: ConfigurationFact) -> ConfigurationChange | None:
    if after.conf_index == 1:
        return "bootstrap"
    if before is None:
        return None
    old = {server.id: server.role for server in before.servers}
    new = {server.id: server.role for server in after.servers}
    changes: list[ConfigurationChange] = []
    changes += ["added" for id_ in new if id_ not in old]
    changes += ["removed" for id_ in old if id_ not in new]
    changes += [
        "promoted" if _rank(new[id_]) > _rank(old[id_]) else "demoted"
        for id_ in new
        if new[id_] != old.get(id_, new[id_])
    ]
    if len(changes) > 1:
        return "several"
    return changes[0] if changes else None


def _rank(role: int) -> int:
    """Spare, standby, voter: each does all that the one before it does."""
    return {table.SPARE: 0, table.STANDBY: 1, table.VOTER: 2}.get(role, 0)
