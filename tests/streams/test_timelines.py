"""The shortcuts in the searches of timelines and connection closes do not change their results."""

from __future__ import annotations

from itertools import product

from raft_dissect.observed.activity import Activity, Timeline
from raft_dissect.observed.observations import Connections, End, Observations, ObservedConnection
from raft_dissect.values import Endpoint, Place


def test_a_search_does_not_depend_on_the_previous_one() -> None:
    timeline = Timeline()
    for time_ns in range(2, 30, 4):
        timeline.add(Place(time_ns, 1), Place(time_ns + 1, 2))
    for previous_ns, time_ns in product(range(32), repeat=2):
        timeline.first_from(previous_ns)
        assert timeline.first_from(time_ns) == next((edge for edge in timeline.edges if edge.time_ns >= time_ns), None)


def test_closes_are_found_in_whatever_order_their_connections_finish() -> None:
    connections, ends = Connections(), (Endpoint("10.0.0.1", 40000), Endpoint("10.0.0.2", 9001))
    for time_ns in (30, 10, 35, 50, 20, 40):
        connection = ObservedConnection(Observations(), *ends, Activity(), Activity())
        connection.close(End(Place(time_ns, 1), by_client=True, is_reset=False))
        connection.is_over = time_ns != 35
        connections.add(connection)
    assert [end.place.time_ns for end in connections.ended_within(20, 40)] == [20, 30, 35, 40]
    connections.forget(31)
    assert [end.place.time_ns for end in connections.ended_within(0, 40)] == [30, 35, 40]
