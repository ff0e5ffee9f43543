"""`live --process` on a cluster like those of MicroK8s and Juju agrees with the nodes' logs and with the packets."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from tests.support.drive.command import run
from tests.support.drive.live_process import Live
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.live_hosts import host_of, leaders, members, missed, restarted
from tests.support.rig.live_truth import SECOND, violations
from tests.support.rig.live_watching import shared_folder
from tests.support.rig.needs import missing_for_go
from tests.support.skips import skip_module

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.drive.live_process import Line

skip_module(missing_for_go())
pytestmark = pytest.mark.xdist_group("go-dqlite")  # whose cluster is started once

LARGE = 1_000_000
WHERE_IT_WAS_SEEN = ("frame", "time", "time_ns", "stream")
HEALTHY = {"server", "term_change", "connection_opened", "configuration", "configuration_committed", "summary"}
OF_THE_KILL = {
    *("connection_closed", "connection_reset", "leader_ended", "server_missing", "server_back", "restart"),
    *("election_begun", "election_ended", "leader", "rejection", "catch_up_begun", "catch_up_ended"),
    *("finding_begun", "finding_ended"),
}
Traffic = dict[tuple[str, str], list[tuple[int, dict[str, Any]]]]
"""The messages of each connection, by its endpoints, each with its time in nanoseconds since the epoch."""


class Seen(NamedTuple):
    lines: list[Line]
    """The output of a `live` that started while the cluster was running."""
    killed: int
    elected: list[int]
    terms: list[int]
    members: set[int]
    kills_ns: list[int]
    """When each process was killed: the first leader, and finally all of them."""
    clear: Traffic
    """The output of a `live` that started before the cluster."""
    decrypted: Traffic
    clear_sql: list[dict[str, Any]]
    decrypted_sql: list[dict[str, Any]]


@pytest.fixture(scope="module")
def seen() -> Iterator[Seen]:
    with shared_folder() as folder, GoCluster() as cluster:
        network, clear, packets, keys = cluster.network, folder / "clear.pcapng", folder / "tls.pcap", folder / "keys"
        with (
            network.capture(packets),
            Live(network, "--process", cluster.program, "--clients", "--write", str(clear)) as whole,
        ):
            cluster.start()
            with Live(network, "--process", cluster.program) as live:
                live.wait_for("the leader", leaders)
                first = cluster.wait_for_leader()
                terms = [cluster.term(first)]
                kills_ns = [time.time_ns()]
                cluster.kill(first)
                second = cluster.wait_for_leader()
                terms.append(cluster.term(second))
                live.wait_for("that the killed node is missed", missed)
                cluster.servers[first].start()
                live.wait_for("the return of the killed node", restarted)
                cluster.servers[first].do(f"write {LARGE}")
                nodes = set(cluster.members())
                live.end()
            kills_ns.append(time.time_ns())
            for node in cluster.servers.values():
                node.kill()
            whole.end()
        keys.write_text("".join((node.folder / "keys").read_text() for node in cluster.servers.values()))
        decrypted = traffic(str(packets), "--tls-keys", str(keys))
        asked = [run("sql", "--json", *a).records for a in ([str(clear)], [str(packets), "--tls-keys", str(keys)])]
        yield Seen(live.lines, first, cluster.elected(), terms, nodes, kills_ns, traffic(str(clear)), decrypted, *asked)


def traffic(*arguments: str) -> Traffic:
    found: Traffic = defaultdict(list)
    for message in run("messages", "--json", *arguments).records:
        sent = {key: value for key, value in message.items() if key not in WHERE_IT_WAS_SEEN}
        found[message["src"], message["dst"]].append((message["time_ns"], sent))
    return found


def test_a_running_cluster_is_read_through_the_loss_of_its_leader(seen: Seen) -> None:
    assert leaders(seen.lines) == list(zip(seen.elected, seen.terms, strict=True))
    assert members(seen.lines) == seen.members == {1, 2, 3}
    assert restarted(seen.lines) == missed(seen.lines) == [seen.killed]
    assert {line["event"] for line in seen.lines} - {"finding", "late", "on_time"} <= HEALTHY | OF_THE_KILL
    found = [line for line in seen.lines if line["event"] == "finding_begun"]
    assert {line["kind"] for line in found} <= {"no_leader", "server_down"}
    assert all(host_of(seen.lines, line["servers"][0]) == seen.killed for line in found)
    assert not violations(seen.lines)
    assert (seen.lines[-1]["gaps"], seen.lines[-1]["sources"][0]["dropped"]) == (0, 0)


def test_the_messages_match_the_decrypted_packets(seen: Seen) -> None:
    for ends in seen.clear.keys() | seen.decrypted.keys():
        if not seen.clear[ends] and len(seen.decrypted[ends]) == 1:
            continue  # on a busy host, one message may not suffice to pair a connection's sockets (docs/tls.md)
        both = [[sent for _, sent in traffic[ends]] for traffic in (seen.clear, seen.decrypted)]
        common = min(map(len, both))
        assert both[0][:common] == both[1][:common]
        for at_ns, sent in seen.clear[ends][common:] + seen.decrypted[ends][common:]:
            assert min(abs(at_ns - kill_ns) for kill_ns in seen.kills_ns) < SECOND, f"not cut off by a kill: {sent}"
    large = [sent for messages in seen.clear.values() for _, sent in messages if sent["payload_length"] > LARGE]
    assert len(large) == 2, "one for each follower"


def test_client_statements_match_the_decrypted_packets(seen: Seen) -> None:
    """The clients run inside the nodes, and query the leader. Packets to a node's own address cross no network."""
    clear, decrypted = (
        Counter((request["client"], request["server"], request["statement"], request["outcome"]) for request in asked)
        for asked in (seen.clear_sql, seen.decrypted_sql)
    )
    assert "INSERT INTO test VALUES (randomblob(?))" in [statement for _, _, statement, _ in clear]
    # On a busy host, one statement may not suffice to pair a connection's sockets (docs/tls.md).
    statements = Counter(client for client, *_ in decrypted.elements())
    assert [request for request in decrypted - clear if statements[request[0]] > 1 or "CREATE" not in request[2]] == []
    assert all(client.partition(":")[0] == server.partition(":")[0] for client, server, _, _ in clear - decrypted)
