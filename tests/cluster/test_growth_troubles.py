"""Recurring faults: the hundredth occurrence takes no more work than the thirtieth."""

from __future__ import annotations

import pytest

from raft_dissect import Dissection, analyze
from raft_dissect.api import audit
from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.events import Watch
from raft_dissect.events.watch import TICK_NS
from tests.support.build.capture_files import pcap
from tests.support.build.elections import beat, elect
from tests.support.build.growth import steps
from tests.support.build.packets import MILLISECOND, START, Address, Connection, capture
from tests.support.build.scripts import SPARE, VOTER, Script, change

PERIOD_MS = 5000


def other_roles(script, number):
    fields = {"term": 2, "prev_log_term": 2, "prev_log_index": number + 1, "leader_commit": number + 1}
    roles = {1: VOTER, 2: VOTER, 3: VOTER if number % 2 else SPARE}
    script.send(1, 2, "AppendEntries", fields, entries=[change(2, roles)]).result(2, 1, 2, number + 2)


def leader_missed(script, _):
    beat(script.request_vote(2, 3, 3, pre=1).vote(3, 2, 3, 0, pre=1), 1, 2)


def leader_not_captured(script, number):
    script.result(2, 3, number + 3, 5)


def follower_hangs(script, _):
    for _ in range(8):
        script.wait(550).append(1, 3, 2, (1, 1))
    for _ in range(8):
        script.result(3, 1, 2, 1)


def repeated(trouble, times):
    script = elect(Script(), 1, 2)
    for number in range(times):
        trouble(script.at(PERIOD_MS * (number + 1)), number)
    return script


def steps_of_polls(trouble, *times):
    """Count the steps of the polls during the given occurrences of a fault."""
    clusters, found = Clusters(Analysis), dict.fromkeys(times, 0)
    watch = Watch(clusters)
    for batch, tick_ns in Dissection(repeated(trouble, max(times) + 1).packets()).beats(10 * TICK_NS):
        clusters.feed_batch(batch)
        watch.note(batch)
        if tick_ns is None:
            continue
        number = (tick_ns - START) // (PERIOD_MS * MILLISECOND)
        if number in found:
            found[number] += steps(lambda now_ns=tick_ns: watch.poll(now_ns))
        else:
            watch.poll(tick_ns)
    return found.values()


@pytest.mark.parametrize("trouble", [other_roles, leader_missed, leader_not_captured])
def test_polling_a_recurring_fault_takes_constant_work(trouble):
    early, late = steps_of_polls(trouble, 30, 100)
    assert late < 1.2 * early


def test_remembered_hangs_do_not_make_a_poll_quadratic():
    assert len(repeated(follower_hangs, 3).facts().silences) == 3
    early, late = steps_of_polls(follower_hangs, 30, 100)
    assert late < 100 / 30 * early


def test_half_open_connections_to_a_healthy_server_add_no_work_to_a_poll():
    def work(clients):
        flood = (Connection(Address(f"10.1.0.{host}", 40000), Address("10.0.0.1", 9001)) for host in range(clients))
        frames = (frame for connection in flood for frame in (connection.syn(), connection.syn_ack()))
        analysis, now_ns = Analysis(), START + 1000 * MILLISECOND
        for event in Dissection([*capture(frames), *beat(elect(Script().at(600), 1, 2), 1, 2).packets()]):
            analysis.feed(event)
        analysis.facts(now_ns, counted=False, since_ns=START)
        return steps(lambda: analysis.facts(now_ns, counted=False, since_ns=now_ns))

    assert work(250) < 1.2 * work(0)


def test_twice_as_many_configurations_take_twice_the_work():
    few, twice = (repeated(other_roles, times).packets() for times in (100, 200))
    assert len(analyze(few).clusters[0].configurations) == 100
    assert steps(lambda: analyze(twice)) < 2.05 * steps(lambda: analyze(few))


def test_twice_as_many_votes_of_unidentified_servers_take_the_audit_twice_the_work(tmp_path):
    def work(votes):
        script, path = Script(handshakes=False), tmp_path / f"{votes}.pcap"
        script.append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
        for term in range(3, votes + 3):
            script.wait(1000).vote(2, 1, term, 0)
        path.write_bytes(pcap(*script.packets()))
        assert audit(path).messages == votes + 2
        return steps(lambda: audit(path))

    assert work(400) < 2.1 * work(200)


def test_unseen_leaders_are_dropped_from_the_history_like_others():
    analysis = Analysis()
    for event in Dissection(repeated(leader_not_captured, 5).packets()):
        analysis.feed(event)
    analysis.forget(START + 4 * PERIOD_MS * MILLISECOND)
    assert [leadership.term for leadership in analysis.facts(START + 6 * PERIOD_MS * MILLISECOND).unseen_leaders] == [
        6,
        7,
    ]
