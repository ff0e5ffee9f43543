"""Facts cached between polls must equal those that a first poll computes."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

import pytest

from raft_dissect.cluster import Analysis, Clusters, tail
from raft_dissect.dissection import Dissection
from raft_dissect.events.watch import TICK_NS
from tests.support.build.absences import opened, unacknowledged, without_server_2
from tests.support.build.heartbeats import beat
from tests.support.build.packets import MILLISECOND
from tests.support.build.scripts import Script, change
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time
from tests.support.build.transformations import numbered as in_order
from tests.support.effort import EVERY
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts

STEPS = 16
RECENT_NS = 2_000 * MILLISECOND
CAPTURES = [
    SITUATIONS / "crash-loop.pcap",
    SITUATIONS / "handover.pcap",
    SITUATIONS / "hung-leader.pcap",
    SITUATIONS / "one-of-three-alone.pcap",
    SITUATIONS / "unplugged-same-network.pcap",
]
SAMPLE = CAPTURES if EVERY else CAPTURES[:3]


def flapping(seed: int) -> Script:
    """Servers keep requesting votes. Some win, and some keep sending as leader after they were deposed."""
    random, script = Random(seed), Script()
    term, led, pace_ms = 1, [], random.choice([100, 100, 900])
    for _ in range(STEPS):
        term += random.randint(0, 1)
        one, other = random.sample([1, 2, 3], 2)
        script.wait(random.uniform(1, pace_ms)).request_vote(one, other, term)
        if random.random() < 0.8:
            script.wait(random.uniform(0, pace_ms)).vote(other, one, term, random.randint(0, 1))
        if random.random() < 0.3:
            led.append((one, other, term))
        if led:
            script.wait(random.uniform(0, pace_ms)).append(*random.choice(led[-3:]), (1, 1))
    return script


def poll(clusters: Clusters[Analysis], tick_ns: int) -> list[ClusterFacts]:
    """Return the facts at a tick, without the paths' segment counts, which a poll does not update."""
    found = [analysis.facts(tick_ns, counted=False, since_ns=tick_ns - RECENT_NS) for analysis in clusters.present()]
    return [
        facts._replace(paths=[path._replace(segments=0) for path in facts.paths])
        for facts in found
        if facts is not None
    ]


def assert_same_at_any_poll(source: object, polls: int) -> None:
    """Compare an analysis that is polled at every tick with others that are polled once, each at a different tick."""
    beats = sum(tick_ns is not None for _, tick_ns in Dissection(source).beats(TICK_NS))
    always = Clusters(Analysis)
    once = {beats * number // polls: Clusters(Analysis) for number in range(1, polls + 1)}
    number = 0
    for batch, tick_ns in Dissection(source).beats(TICK_NS):
        for clusters in (always, *once.values()):
            clusters.feed_batch(batch)
        if tick_ns is None:
            continue
        number += 1
        kept = poll(always, tick_ns)
        if number in once:
            assert kept == poll(once.pop(number), tick_ns)
    assert not once


@pytest.mark.parametrize("path", SAMPLE, ids=lambda path: path.name)
def test_repeated_polls_give_the_same_facts_as_a_first_poll(path) -> None:
    assert_same_at_any_poll(path, polls=4)


@pytest.mark.parametrize("seed", range(40 if EVERY else 8))
def test_cached_facts_stay_correct_while_leaders_keep_changing(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tail, "MIN_ITEMS", STEPS)  # otherwise a first poll lacks the older history
    assert_same_at_any_poll(flapping(seed).packets(), polls=12)


@pytest.mark.parametrize("seed", range(40 if EVERY else 4))
def test_cached_facts_stay_correct_when_configurations_are_decided_out_of_order(seed: int) -> None:
    random, script = Random(seed), Script()
    for _ in range(STEPS):
        entry = change(random.choice([2, 3]), {1: 1, 2: 1, 3: random.randrange(3)}, {3: random.choice(["a:1", "b:1"])})
        fields = {"term": 3, "prev_log_index": random.randint(1, 9), "leader_commit": random.randint(1, 7)}
        script.wait(300).send(1, 2, "AppendEntries", {**fields, "prev_log_term": 2}, entries=[entry])
    assert script.facts().address_changes
    assert_same_at_any_poll(script.packets(), polls=12)


def test_the_next_poll_includes_messages_of_a_deposed_leader() -> None:
    script = Script().request_vote(1, 2, 2).vote(2, 1, 2, 1).append(1, 2, 2, (1, 1))
    script.wait(200).request_vote(3, 2, 3).vote(2, 3, 3, 1).append(3, 2, 3, (1, 1))
    script.wait(200).append(1, 2, 2, (1, 1)).wait(200).append(3, 2, 3, (1, 1))
    assert_same_at_any_poll(script.packets(), polls=6)


def test_cached_facts_stay_correct_when_a_gone_server_returns_on_another_connection() -> None:
    """The retransmissions to it are abandoned, and it responds again on another connection."""
    script = beat(without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 8000), 8000, 13_000, 2, 3)
    packets = in_order(by_time([*script.packets(), *sent_at(*opened(500), *unacknowledged(1000))]))
    assert_same_at_any_poll(packets, polls=12)
