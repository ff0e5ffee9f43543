"""A partial capture must not claim that there was no leader when there may have been one."""

from __future__ import annotations

import csv
from io import StringIO
from itertools import chain
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze, messages
from raft_dissect.cluster.state.health import health
from raft_dissect.report.as_csv import write_table
from raft_dissect.report.html.context import Context
from raft_dissect.report.html.markup import serialized
from raft_dissect.report.html.tables import Tables
from raft_dissect.report.names import ServerNames
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.results.condition import condition
from raft_dissect.values import Message
from tests.support.build.elections import beat, elect, milliseconds
from tests.support.build.packets import MILLISECOND, SECOND
from tests.support.build.scripts import Script
from tests.support.build.transformations import tcp_of
from tests.support.drive.parts import (
    CAPTURES,
    from_the_middle_on,
    of_one_direction,
    packets_of,
    parts_of,
    thinned,
    until_the_middle,
    whole_of,
)
from tests.support.drive.reports import report_record
from tests.support.drive.runs import InBlocks
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.values import Packet
    from tests.support.drive.parts import Parts


def unknown(facts: ClusterFacts) -> list[tuple[float, float, str]]:
    return [(milliseconds(gap.first), milliseconds(gap.last), gap.cause) for gap in facts.leader_unknown]


def gaps(facts: ClusterFacts) -> list[tuple[float, float]]:
    return [(milliseconds(gap.first), milliseconds(gap.last)) for gap in facts.leaderless]


# Short scripts


def followers_answer() -> Script:
    """Servers 2 and 3 respond to leader 1 in term 2 from 1 to 5 seconds, but its own messages are not captured."""
    script = Script().request_vote(2, 3, 1, pre=1).vote(3, 2, 1, 0, pre=1)
    for second in range(1, 6):
        script.at(1000 * second).result(2, 1, 2, 1).result(3, 1, 2, 1)
    return script


def test_a_follower_that_misses_heartbeats_does_not_show_that_the_leader_was_elected_later() -> None:
    """Only two servers are visible. The pre-vote for term 3 shows that term 2 had begun long before."""
    script = Script().request_vote(2, 1, 3, pre=1).at(1500)
    for _ in range(5):
        beat(script, 1, 2, voters=(1, 2)).wait(500)
    facts = script.facts()
    assert gaps(facts) == []
    assert [cause for *_, cause in unknown(facts)] == ["one_place"]


def test_a_new_leader_may_pause_for_the_heartbeat_interval_of_its_cluster() -> None:
    """Heartbeats are 3 s apart. The capture ends 3.2 s after the new leader's first ones."""
    script = Script()
    for second in range(0, 30, 3):
        beat(script.at(1000 * second), 1, 2)
    facts = elect(script.at(70_000), 2, 3).at(73_200).result(3, 2, 3, 1).facts()
    assert [gap.ended_by for gap in facts.leaderless] == ["elected"]
    assert condition(facts, ()).reason.startswith("no heartbeat from the last leader (server 2) has been seen")


def test_responses_prove_a_leader_that_is_not_in_the_capture() -> None:
    script = elect(followers_answer().at(8000), 2, 3, voters=(2, 3))
    facts = script.at(9000).append(2, 3, 3, (1, 1)).facts()
    assert gaps(facts) == []
    assert unknown(facts) == [(0, 8002, "unseen_leader")]
    ((term, leader, first, last),) = facts.unseen_leaders
    assert (term, leader, milliseconds(first), milliseconds(last)) == (2, "10.0.0.1", 1000, 5001)
    assert [(leadership.term, leadership.leader) for leadership in facts.leaders] == [(3, 2)]


def test_period_between_two_captured_leaders_is_leaderless() -> None:
    """An uncaptured leader has no bearing on the period between two captured ones."""
    script = elect(Script(), 1, 2).kill(1)
    script = elect(script.at(3000), 2, 3, voters=(2, 3))
    for second in range(6, 9):
        script.at(1000 * second).result(2, 3, 5, 1)
    facts = script.facts()
    assert gaps(facts)[1] == (5, 3002)
    assert [cause for *_, cause in unknown(facts)] == ["unseen_leader"]
    assert facts.leaders[-1].ended_by == "new_leader"


def test_response_without_a_log_index_proves_no_leader() -> None:
    """A newer cowsql server answers an old leader with its own later term and index 0."""
    assert elect(Script(), 1, 2).at(3000).result(3, 1, 7, 0).facts().unseen_leaders == ()


def test_response_in_the_term_of_a_known_leader_proves_no_second_leader() -> None:
    assert elect(Script(), 1, 2).at(3000).result(3, 2, 2, 1).facts().unseen_leaders == ()


def test_messages_of_one_server_do_not_show_other_leaders() -> None:
    script = (
        Script().request_vote(2, 1, 2).request_vote(2, 3, 2).at(3000).append(2, 1, 4, (1, 1)).append(2, 3, 4, (1, 1))
    )
    assert (gaps(script.facts()), unknown(script.facts())) == ([], [(0, 3000, "one_sender")])


def test_late_capture_may_begin_between_two_heartbeats() -> None:
    script = Script(handshakes=False).result(2, 1, 2, 1).result(3, 2, 2, 0)
    facts = beat(script.at(400), 1, 2).facts()
    assert (gaps(facts)[:1], unknown(facts)) == ([], [(0, 400, "begun_midway")])


def at_the_leader() -> Script:
    """Server 1 leads three servers and is stopped. The capture, taken at its host, cannot show what follows."""
    return elect(Script(), 1, 2).kill(1)


def test_capture_at_an_isolated_server_cannot_rule_out_a_new_leader() -> None:
    script = at_the_leader().at(9000).request_vote(1, 2, 3, pre=1)
    facts = beat(script.at(9500), 1, 4).facts()
    assert unknown(facts)[0] == (5, 9500, "one_place")


def test_vote_request_to_the_capturing_server_shows_that_there_is_no_leader() -> None:
    script = at_the_leader().at(2000).request_vote(2, 1, 3).vote(1, 2, 3, 1).append(2, 1, 3, (1, 1))
    assert (gaps(script.facts())[1], unknown(script.facts())) == ((5, 2002), [])


def test_vote_request_repeated_after_three_to_six_seconds_shows_no_leader_in_between() -> None:
    """That is the range of dqlite's election timeout."""
    script = at_the_leader()
    for milliseconds_ in (4000, 8500, 13000, 17500):
        script.at(milliseconds_).request_vote(2, 1, 3, pre=1)
    facts = script.at(18000).append(2, 1, 3, (1, 1)).facts()
    assert (gaps(facts)[1:], unknown(facts)) == ([(5, 18000)], [])


@pytest.mark.parametrize(("asking", "known"), [((2,), False), ((2, 3), True)])
def test_two_of_four_peers_must_request_votes_to_rule_out_a_leader(asking: tuple[int, ...], known: bool) -> None:
    """A leader of five needs three votes. Without 1, which died, and 2, servers 3, 4 and 5 remain."""
    script = elect(Script(), 1, 2, voters=(1, 2, 3, 4, 5)).kill(1)
    for second in range(1, 5):
        for server in asking:
            script.at(1000 * second).request_vote(server, 1, 3, pre=1)
    facts = script.at(4500).append(2, 1, 3, (1, 1)).facts()
    assert (gaps(facts)[1:], unknown(facts)) == (([(11, 4500)], []) if known else ([], [(11, 4500, "one_place")]))


def test_capture_with_traffic_between_peers_would_show_a_new_leader() -> None:
    """Server 3 once requested 2's vote, so the capture covers the traffic between them."""
    script = Script().request_vote(3, 2, 1, pre=1).vote(2, 3, 1, 0, pre=1)
    script = elect(script.at(100), 1, 2).kill(1).at(9000).request_vote(1, 2, 3, pre=1)
    facts = beat(script.at(9500), 1, 4).facts()
    assert (gaps(facts)[1], unknown(facts)) == ((105, 9500), [])


def test_two_servers_cannot_have_a_hidden_leader() -> None:
    script = elect(Script(), 1, 2, voters=(1, 2)).kill(1).at(9000).request_vote(1, 2, 3, pre=1)
    facts = beat(script.at(9500), 1, 4, voters=(1, 2)).facts()
    assert unknown(facts) == []


def test_server_that_acknowledged_entries_before_it_campaigns_had_a_leader() -> None:
    facts = Script().result(2, 1, 2, 5).at(3000).request_vote(2, 1, 3, pre=1).request_vote(2, 3, 3, pre=1).facts()
    assert [election.cause for election in facts.elections] == ["unknown"]
    assert [election.cause for election in Script().request_vote(2, 1, 3, pre=1).facts().elections] == ["start"]


# Parts of real captures


def by_host(capture: Sequence[Packet]) -> Iterator[Sequence[Packet]]:
    """Return the packets from and to one host, as a capture on that host has them."""
    ends = {packet: (packet.data[26:30], packet.data[30:34]) for packet in capture if tcp_of(packet) is not None}
    for host in sorted({source for source, _ in ends.values()}):
        yield [packet for packet, both in ends.items() if host in both]


_MARGIN_NS = 500 * MILLISECOND
"""One capture point may see a leader this much earlier or later than another."""


def led_times(capture: Sequence[Packet], whole: ClusterFacts) -> list[int]:
    """Return when a full capture shows an active leader, excluding its leaderless periods."""
    leading = {"AppendEntries", "InstallSnapshot", "TimeoutNow"}
    received = [item for item in messages(InBlocks(capture)) if isinstance(item, Message) and item.name in leading]
    leaderless = [(gap.first.time_ns, gap.last.time_ns) for gap in whole.leaderless]
    times = [item.place.time_ns for item in received]
    return [time for time in times if not any(first < time < last for first, last in leaderless)]


def led_while_leaderless(capture: str, parts: Parts) -> list[int]:
    """Return when the full capture shows a leader, while one of its parts has a leaderless period."""
    led = led_times(packets_of(capture), whole_of(capture))
    gaps = [gap for cluster in chain(*parts_of(capture, parts)) for gap in cluster.leaderless]
    return [
        time for gap in gaps for time in led if gap.first.time_ns + _MARGIN_NS < time < gap.last.time_ns - _MARGIN_NS
    ]


@pytest.mark.parametrize("capture", CAPTURES)
@pytest.mark.parametrize("parts", [of_one_direction, by_host, from_the_middle_on, until_the_middle, thinned])
def test_partial_capture_is_never_leaderless_where_the_full_capture_has_a_leader(capture: str, parts: Parts) -> None:
    assert led_while_leaderless(capture, parts) == []


def test_heartbeats_behind_a_hole_in_the_capture_still_show_their_leader() -> None:
    """They are delivered only when the hole is given up, after later messages on other connections."""
    assert led_while_leaderless("s7-canon-0.18.1-pv.pcap", thinned) == []


@pytest.mark.parametrize("capture", CAPTURES)
def test_leaders_inferred_from_responses_match_the_full_capture(capture: str) -> None:
    whole = whole_of(capture)
    hosts = {address.rpartition(":")[0]: server.name for server in whole.servers for address in server.addresses}
    led = {(leadership.term, leadership.leader): leadership for leadership in whole.leaders}
    found = 0
    for cluster in chain(*parts_of(capture, of_one_direction)):
        for unseen in cluster.unseen_leaders:
            found += 1
            name = hosts[unseen.leader] if isinstance(unseen.leader, str) else unseen.leader
            tenure = led[unseen.term, name]
            assert tenure.first <= unseen.first
            assert unseen.last.time_ns - tenure.last.time_ns < 4 * SECOND  # late, where packets are held back
    assert found >= len(led)


# Output


def test_all_formats_report_an_unknown_leader() -> None:
    report = analyze(followers_answer().packets())
    cluster = report_record(report, Clock())["clusters"][0]
    assert cluster["leaders"] == cluster["leaderless"] == []
    (unseen,) = cluster["unseen_leaders"]
    assert (unseen["term"], unseen["leader"], unseen["from"]) == (2, "10.0.0.1", unseen["time"])
    (time,) = cluster["leader_unknown"]
    assert (time["cause"], time["seconds"]) == ("unseen_leader", 5.001)
    text = "\n".join(report_text(report, Clock(), Style()))
    assert "server 10.0.0.1, term 2: responses from" in text
    assert "for 5 s: followers respond to a leader that is not in the capture" in " ".join(text.split())
    tables = Tables(report.clusters[0], Context(Clock(), (), ServerNames()))
    page = " ".join(serialized(part) for section in tables.sections() for part in section.content)
    assert "Server 10.0.0.1 was leader in term 2, but its messages are not" in page
    assert "The leader is unknown from" in page
    for name, column, value in (("unseen_leaders", "leader", "10.0.0.1"), ("leader_unknown", "cause", "unseen_leader")):
        file = StringIO()
        write_table(report, Clock(), name, file)
        assert [row[column] for row in csv.DictReader(StringIO(file.getvalue()))] == [value]


@pytest.mark.parametrize("name", ["leader-killed", "leader-hung"])
def test_a_candidate_that_stops_requesting_votes_is_not_the_last_of_two_voters(name: str) -> None:
    """Captured with `host A`, so that only two members are visible. The members report a new leader."""
    (cluster,) = analyze(TEST_DATA / "reported" / f"{name}.one-peer.pcap.xz").all_clusters
    assert not cluster.leaderless
    assert len(cluster.still_missing) == 1


def test_a_follower_at_a_new_address_is_no_second_witness_of_a_missing_leader() -> None:
    """The snaplen cuts off the ids that tie its two addresses together. The other two servers keep their leader."""
    (cluster,) = analyze(TEST_DATA / "reported" / "follower-moved.snaplen-96.pcap.xz").all_clusters
    assert not cluster.leaderless
    assert [move.new_host for move in cluster.rebindings if move.new_host] == ["10.77.0.103"]


def test_a_server_that_has_stopped_redialling_is_not_counted_as_up() -> None:
    """At the killed leader, with a latency setting of 700 ms. Server 2 redials it three times, and is killed too."""
    (cluster,) = analyze(TEST_DATA / "reported" / "two-killed-slow-timers.pcap.xz").all_clusters
    assert health(cluster).members.unseen == ("fd77::2",)
