"""`live --metrics` beside a real cluster: the metrics match the servers' own state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.drive.live_metrics import PORT, Samples, scraped, value
from tests.support.drive.live_process import Live
from tests.support.effort import thorough
from tests.support.rig import Cluster
from tests.support.rig.live_truth import of
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from tests.support.rig import Network

pytestmark = [needs_clusters(), thorough]


def test_each_servers_state_matches_its_own_and_a_dead_one_is_unknown() -> None:
    with Cluster(pre_vote=True) as cluster:
        network = cluster.network
        with Live(network, "-i", "br0", "--metrics", f":{PORT}", "--user", "root") as live:
            leader = cluster.start(3)
            parted, other = (id_ for id_ in cluster.servers if id_ != leader)
            cluster.partition([parted])
            wait_for("a pre-vote", lambda: cluster.state(parted)["state"] == "candidate")
            cluster.heal()
            live.wait_for("the pre-vote", lambda lines: of(lines, "election_ended"))
            again = {leader: "leader", parted: "follower", other: "follower"}

            def is_reported() -> bool:
                """It may request pre-votes once more before its leader reaches it."""
                return {id_: cluster.state(id_)["state"] for id_ in cluster.servers} == _states(network) == again

            wait_for("a follower again", is_reported)
            cluster.kill(leader)
            second = cluster.wait_for_leader()
            last = cluster.apply(50)
            cluster.wait_until_applied()
            samples = wait_for("all entries", lambda: _with(scraped(network), second, last))
            assert value(samples, "raft_dissect_server_lag_entries", server=leader) >= 50
            wait_for("silence", lambda: _states(network)[leader] == "unknown")
            assert sorted(_states(network).values()) == ["follower", "leader", "unknown"]
            # The last one can send nothing any more, but tries to connect to the others.
            cluster.kill(second)
            (last_one,) = cluster.running()
            wait_for("a long silence", lambda: _age(network, second) > 5)
            assert _age(network, last_one) < 3
            assert _states(network)[last_one] == "candidate"


def _age(network: Network, server: int) -> float:
    """Seconds since a server was seen."""
    return value(scraped(network), "raft_dissect_server_seen_age_seconds", server=server)


def _states(network: Network) -> dict[int, str]:
    """The state of each server according to the metrics."""
    found = {}
    for (name, labels), value_ in scraped(network).items():
        if name == "raft_dissect_server_state" and value_:
            has = dict(labels)
            found[int(has["server"])] = has["state"]
    return found


def _with(samples: Samples, leader: int, last: int) -> Samples | None:
    return samples if value(samples, "raft_dissect_server_last_index", server=leader) == last else None
