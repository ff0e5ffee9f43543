"""The kernel of the inspected host names the part that drops the members' segments. Server 1 leads."""

import pytest

from raft_dissect import analyze
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.values.host import PeerDrops
from tests.support.build.hosts import FOLLOWING, LEADING, host, inspected
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

DATA = PeerDrops(address(2), "firewall", is_inbound=True, is_at_own_port=True, is_handshake=False, segments=20)
SYNS = PeerDrops(address(3), "firewall", is_inbound=False, is_at_own_port=False, is_handshake=True, segments=4)


@pytest.fixture
def health(tmp_path):
    def check(facts, drops, packets, seconds=10, options=()):
        """Inspect every two seconds. The drops appear after so many seconds, and their count grows no further."""
        items = [inspected(facts._replace(drops=(drops,) * (at >= seconds)), at) for at in range(0, 11, 2)]
        items = sorted([*items, *packets], key=lambda item: getattr(item, "place", item).time_ns)
        path = tmp_path / "check.pcapng"
        path.write_bytes(b"".join(pcapng_file(items, 1)))
        return run("health", str(path), *options).out

    return check


def test_a_filter_that_no_firewall_rule_shows_is_named_once():
    """A tc filter drops all IPv4 packets that arrive at a follower, so its own connections fail too."""
    line = run("health", str(TEST_DATA / "services/tc-filter.pcapng.xz")).out
    peers = "servers 10.77.0.1 and 10.77.0.3"
    assert f"server 10.77.0.2 listens, but a tc filter on its host drops the packets from {peers}" in line
    assert (line.count("`tc filter`"), "firewall" in line) == (1, False)


@pytest.mark.parametrize("options", [(), ("--local",)])
def test_a_leader_whose_rules_drop_a_voters_segments_is_not_healthy(health, options):
    line = health(host(1), DATA, LEADING, options=options)
    assert line.startswith("unknown")
    assert line.count("the firewall on server node1 just dropped 20 packets from server node2") == 1


@pytest.mark.parametrize(
    ("drops", "seconds"),
    [(DATA._replace(segments=4), 10), (DATA._replace(cause="queue"), 10), (DATA, 0)],
    ids=["a few", "a full queue", "before the inspections"],
)
def test_other_drops_are_not_mentioned_while_the_cluster_works(health, drops, seconds):
    line = health(host(1), drops, LEADING, seconds)
    assert (line.partition(":")[0], "dropped" in line) == ("healthy", False)


@pytest.mark.parametrize(
    ("cause", "words"),
    [("firewall", "the firewall"), ("filter", "a tc filter"), ("queue", "the transmit queue")],
)
@pytest.mark.parametrize("is_inbound", [False, True], ids=["SYN", "SYN-ACK"])
def test_a_probe_that_the_own_host_drops_implicates_no_peer(health, cause, words, is_inbound):
    line = health(host(2, probes={3: "timeout"}), SYNS._replace(cause=cause, is_inbound=is_inbound), FOLLOWING)
    assert f"server node2 cannot connect to server node3, because {words} on its host drops the packets" in line
    assert "node3 cannot be reached" not in line


def test_drops_that_have_ended_do_not_excuse_a_peer(health):
    line = health(host(2, probes={3: "timeout"}), SYNS, FOLLOWING, seconds=2)
    assert ("cannot connect" in line, "node3 cannot be reached" in line) == (False, True)


@pytest.mark.parametrize(("cause", "is_blocked"), [("firewall", False), ("cgroup", True)])
def test_a_probe_that_succeeds_clears_the_firewall_but_not_the_servers_cgroup(health, cause, is_blocked):
    line = health(host(2, probes={}), SYNS._replace(cause=cause), FOLLOWING)
    assert ("server node2 cannot connect to server node3" in line) == is_blocked


def test_a_captured_response_is_no_working_connection_if_the_firewall_then_drops_it():
    """The firewall of LXD's node2 opens the cluster's port, but not those of its own connections."""
    line = run("health", str(TEST_DATA / "services/stateless-firewall.counted.pcapng.xz")).out
    assert "because the firewall on its host drops the packets" in line


def test_a_leader_whose_firewall_drops_loopback_traffic_is_named_although_its_peers_reach_it():
    """Its application cannot connect to it. The other members run their probes at the same time."""
    line = run("health", str(TEST_DATA / "services/loopback-filtered.pcapng.xz")).out
    assert line.startswith("degraded")
    assert "server 10.77.0.3 cannot be reached from its own host, because the firewall drops the packets" in line


def test_a_rule_that_also_drops_the_hosts_own_packets_is_mentioned_once(tmp_path):
    drops = DATA, DATA._replace(address=address(1))
    items = [inspected(host(1)), *LEADING, inspected(host(1, drops=drops), 10)]
    (tmp_path / "check.pcapng").write_bytes(b"".join(pcapng_file(items, 1)))
    assert run("health", str(tmp_path / "check.pcapng")).out.count("just dropped") == 1


def test_an_anonymized_capture_keeps_the_reason_but_not_the_peers_address(tmp_path):
    shared = tmp_path / "shared.pcapng"
    run("anonymize", str(TEST_DATA / "services/tc-filter.pcapng.xz"), str(shared))
    assert (b"10.77." in shared.read_bytes(), "a tc filter" in run("health", str(shared)).out) == (False, True)


@pytest.mark.parametrize("name", ["rate-limited", "rate-limited.probed"])
def test_a_rule_that_lets_some_packets_through_implicates_no_peer(name):
    """The firewall of 10.77.0.2 admits three segments per second, so that a few of its connections succeed."""
    path = str(TEST_DATA / f"services/{name}.pcapng.xz")
    assert "server 10.77.0.2 listens, but the firewall on its host drops the packets" in run("health", path).out
    assert not {finding.kind for finding in analyze(path).findings} & {"probe_failed", "peers_down"}


@pytest.mark.parametrize("name", ["outbound-data-dropped", "outbound-data-dropped.probed"])
def test_a_server_whose_firewall_lets_out_only_handshakes_and_acks_is_not_hung(name):
    """10.77.0.2 drops its outbound segments with the PSH flag. Both peers are healthy."""
    path = str(TEST_DATA / f"services/{name}.pcapng.xz")
    (finding,) = (found for found in analyze(path).root_causes if found.severity != "note")
    assert (finding.kind, "because the firewall on its host drops" in finding.summary) == ("outbound_rejected", True)
    assert "hung" not in run("report", path).out


@pytest.mark.parametrize(("name", "host"), [("leader", "10.77.0.2"), ("successor", "10.77.0.3")])
def test_a_follower_whose_new_connections_carry_no_data_is_not_hung_for_its_leader(name, host):
    """The follower drops its outbound packets of more than 80 bytes. The check ran at the leader."""
    out = run("health", str(TEST_DATA / f"services/outbound-data-dropped.{name}.pcapng.xz")).out
    assert f"server {host} is unresponsive: check its process and the network" in out
