"""Follower lag over time stays exact in little memory, however many leaders there were."""

from __future__ import annotations

from random import Random

import pytest

from raft_dissect.cluster.replication.commits import LeaderLog, Voters
from raft_dissect.cluster.replication.decisions import Decisions
from raft_dissect.cluster.replication.extents import Extent
from raft_dissect.cluster.replication.lags import Lags, merged
from raft_dissect.cluster.servers.registry import Server

SECOND = 1_000_000_000


@pytest.mark.parametrize("seed", range(20))
def test_lag_of_a_late_leader_matches_that_of_short_intervals(seed: int) -> None:
    random = Random(seed)
    log = LeaderLog(Server("10.0.0.1"), Extent(), Voters(), Decisions())
    first_ns = random.randrange(SECOND)
    now_ns = begun_ns = first_ns + random.randrange(1000 * SECOND)
    fine, coarse = Lags(), Lags()
    coarse.begin(first_ns, begun_ns)
    for frame in range(300):
        now_ns += random.randrange(SECOND // 10)
        behind = random.randrange(5)
        for lags in (fine, coarse):
            lags.note(log, log.end - behind, now_ns, frame, 0)
    end_ns = now_ns + random.randrange(100 * SECOND)
    assert merged([coarse], first_ns, end_ns) == merged([fine], first_ns, end_ns)
