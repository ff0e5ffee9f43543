"""The audit's bounded data structures agree with a brute-force search."""

from __future__ import annotations

import tracemalloc
from random import Random

import pytest

from raft_dissect.audit.catalogue import RULES
from raft_dissect.audit.judge import Judge
from raft_dissect.audit.knowledge.committed import CommittedEntry, LastCommitted
from raft_dissect.audit.knowledge.indexes import Ends, Indexes
from raft_dissect.audit.knowledge.runs import Runs
from raft_dissect.audit.knowledge.sightings import SeenIndex
from raft_dissect.util.bounded import MAX_TERMS, put_highest
from raft_dissect.values import Place
from tests.support.build.packets import START


@pytest.mark.parametrize("seed", range(20))
def test_last_committed_entry_before_each_term(seed: int) -> None:
    chance, last = Random(seed), LastCommitted()
    sent = [(chance.randrange(1, 9), chance.randrange(1, 30)) for _ in range(12)]
    for term, index in sent:
        last.put(CommittedEntry(index, 1, 1, term, Place(START, 1)))
    for term in range(10):
        found = last.before(term)
        known = max((index for before, index in sent if before < term), default=None)
        assert (None if found is None else found.log_index) == known


@pytest.mark.parametrize("seed", range(5))
def test_the_lowest_terms_are_evicted_regardless_of_arrival_order(seed: int) -> None:
    terms = list(range(MAX_TERMS + 9))
    Random(seed).shuffle(terms)
    known: dict[int, int] = {}
    forgotten = [put_highest(known, term, -term) for term in terms]
    assert list(known.items()) == [(term, -term) for term in range(9, MAX_TERMS + 9)]
    assert sorted(evicted for evicted in forgotten if evicted is not None) == list(range(9))


@pytest.mark.parametrize("seed", range(20))
def test_runs_count_missing_and_conflicting_entries(seed: int) -> None:
    chance, runs = Random(seed), Runs()
    log = {index: chance.choice((2, 2, 2, 3)) for index in range(1, 20) if chance.random() < 0.7}
    for index in chance.sample(sorted(log), len(log)):
        runs.put(index, log[index])
    for first in range(1, 20):
        between = range(first, min(first + 4, 20))
        terms = [log.get(index) for index in between]
        expected = -1 if 3 in terms else terms.count(None)
        assert runs.missing(first, between[-1], 2) == expected
        fitting = [index for begin, end in runs.fitting(first, between[-1], 2) for index in range(begin, end + 1)]
        assert fitting == [index for index in between if log.get(index) != 3]


def test_an_index_keeps_its_first_place_and_the_least_recent_is_evicted() -> None:
    indexes, places = Indexes(), [Place(START, frame) for frame in range(1030)]
    for index in (3, 5, 4):
        indexes.put(SeenIndex(index, places[index]))
    indexes.put(SeenIndex(3, places[9]))
    indexes.put(SeenIndex(4, places[1]))
    assert [indexes.place(index) for index in (3, 4, 5, 6)] == [places[3], places[1], places[5], None]
    for index in range(6, 6 + 1022):
        indexes.put(SeenIndex(index, places[index]))
    assert indexes.forgets
    assert [indexes.place(index) for index in (3, 4, 5)] == [places[3], places[1], None]


def test_huge_indexes_are_stored_exactly() -> None:
    largest, place = 2**64 - 1, Place(START, 1)
    indexes, ends = Indexes(), Ends()
    indexes.put(SeenIndex(largest, place))
    ends.put(2 * largest, place)
    assert indexes.place(largest) == ends.reached(2 * largest) == place


def test_counting_passes_takes_bounded_memory_while_time_stands_still() -> None:
    judge, often = Judge(RULES), 30_000
    tracemalloc.start()
    for _ in range(often):
        judge.hold(RULES[0])
        judge.advance(0)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert judge.tallies[0].held == often
    assert peak < 8 * often
