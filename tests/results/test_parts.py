"""The report of a part of a capture is a subset of the report of the whole."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import pytest

from tests.support.build.packets import SECOND
from tests.support.drive.parts import (
    CAPTURES,
    Parts,
    from_the_middle_on,
    of_one_direction,
    parts_of,
    thinned,
    until_the_middle,
    whole_of,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName


class Summary(NamedTuple):
    """The facts of a report, reduced to the fields that identify them."""

    leaders: set[object]
    terms: set[object]
    elections: set[object]
    rejections: set[object]
    snapshots: set[object]
    transfers: set[object]
    truncations: set[object]


class _Names:
    """Server ids by address, for parts in which servers are known only by address."""

    def __init__(self, whole: ClusterFacts) -> None:
        self._ids = {
            address.rpartition(":")[0]: server.name for server in whole.servers for address in server.addresses
        }

    def id(self, name: ServerName) -> ServerName:
        return self._ids[name] if isinstance(name, str) else name


def summary(facts: ClusterFacts, names: _Names) -> Summary:
    named = names.id
    return Summary(
        {(leadership.term, named(leadership.leader)) for leadership in facts.leaders},
        {(named(change.server), change.new) for change in facts.term_changes},
        {(election.term, named(election.candidate), election.pre_vote) for election in facts.elections},
        {
            (rejection.kind, named(rejection.by), named(rejection.of), rejection.term, rejection.place.time_ns)
            for rejection in facts.rejections
        },
        {(named(snapshot.leader), named(snapshot.follower), snapshot.last_index) for snapshot in facts.snapshots},
        {(named(transfer.leader), named(transfer.target), transfer.place.time_ns) for transfer in facts.transfers},
        {
            (named(truncation.follower), named(truncation.leader), truncation.first_index)
            for truncation in facts.truncations
        },
    )


def restarts(facts: ClusterFacts, names: _Names) -> list[tuple[ServerName, int]]:
    return [(names.id(server.name), place.time_ns) for server in facts.servers for place in server.restarts]


def assert_nothing_extra_is_reported(part: Sequence[ClusterFacts], whole: ClusterFacts) -> None:
    names = _Names(whole)
    known = summary(whole, names)
    for cluster in part:
        for found, all_of_them in zip(summary(cluster, names), known, strict=True):
            assert found <= all_of_them
        for server, time_ns in restarts(cluster, names):  # the first packet of a server may be missing
            assert any(name == server and 0 <= time_ns - first < SECOND for name, first in restarts(whole, names))


@pytest.mark.parametrize("capture", CAPTURES)
@pytest.mark.parametrize("parts", [from_the_middle_on, until_the_middle, of_one_direction, thinned])
def test_a_part_of_a_capture_reports_nothing_that_the_whole_does_not(capture: str, parts: Parts) -> None:
    for part in parts_of(capture, parts):
        assert_nothing_extra_is_reported(part, whole_of(capture))
