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


class Told(NamedTuple):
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


def told(facts: ClusterFacts, names: _Names) -> Told:
    named = names.id
    return Told(
        {(one.term, named(one.leader)) for one in facts.leaders},
        {(named(one.server), one.new) for one in facts.term_changes},
        {(one.term, named(one.candidate), one.pre_vote) for one in facts.elections},
        {(one.kind, named(one.by), named(one.of), one.term, one.place.time_ns) for one in facts.rejections},
        {(named(one.leader), named(one.follower), one.last_index) for one in facts.snapshots},
        {(named(one.leader), named(one.target), one.place.time_ns) for one in facts.transfers},
        {(named(one.follower), named(one.leader), one.first_index) for one in facts.truncations},
    )


def restarts(facts: ClusterFacts, names: _Names) -> list[tuple[ServerName, int]]:
    return [(names.id(server.name), place.time_ns) for server in facts.servers for place in server.restarts]


def assert_no_more_is_told(part: Sequence[ClusterFacts], whole: ClusterFacts) -> None:
    names = _Names(whole)
    known = told(whole, names)
    for cluster in part:
        for found, all_of_them in zip(told(cluster, names), known, strict=True):
            assert found <= all_of_them
        for server, time_ns in restarts(cluster, names):  # the first packet of a server may be missing
            assert any(name == server and 0 <= time_ns - first < SECOND for name, first in restarts(whole, names))


@pytest.mark.parametrize("capture", CAPTURES)
@pytest.mark.parametrize("parts", [from_the_middle_on, until_the_middle, of_one_direction, thinned])
def test_a_part_of_a_capture_reports_nothing_that_the_whole_does_not(capture: str, parts: Parts) -> None:
    for part in parts_of(capture, parts):
        assert_no_more_is_told(part, whole_of(capture))
