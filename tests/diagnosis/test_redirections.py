"""NAT rules on the inspected host that keep connections from a member."""

import json

import pytest

from raft_dissect.values.host import Redirection
from tests.support.build.hosts import LEADING, host, write_inspected
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

ELSEWHERE = "172.17.0.2:8443"


def recorded(name):
    return str(TEST_DATA / f"services/{name}.pcapng.xz")


def at_leader(tmp_path, redirection, **fields):
    return run("health", write_inspected(tmp_path, host(1, redirections=(redirection,), **fields), LEADING)).out


def test_a_peer_whose_connections_the_leader_sends_elsewhere_is_not_blamed():
    """A DNAT rule on 10.77.0.3 leads its connections for 10.77.0.2 to a host that drops them. All members run."""
    line = run("health", recorded("redirects-peer")).out
    assert line.startswith("degraded")
    assert "host of server 10.77.0.3 redirects the connections for server 10.77.0.2 to 10.77.0.254:9000" in line
    assert "; server 10.77.0.2" not in line


def test_a_probe_that_a_nat_rule_leads_astray_says_nothing_about_the_peer(tmp_path):
    line = at_leader(tmp_path, Redirection(address(3), address(2), False, True, 0), probes={3: "timeout"})
    assert "redirects the connections for server node3 to server node2:" in line
    assert "; server node3" not in line


def test_a_stale_port_mapping_is_the_only_cause_at_the_member_that_it_cuts_off(tmp_path):
    """A DNAT rule on 10.77.0.2 leads the cluster's port to a container that is gone."""
    capture, shared = recorded("stale-port-mapping"), tmp_path / "shared.pcapng"
    line = run("health", capture).out
    assert f"host of server 10.77.0.2 redirects its peers' connections to {ELSEWHERE}, where nothing responds" in line
    assert "firewall" not in line
    run("anonymize", capture, str(shared))
    assert "redirects its peers' connections" in run("health", str(shared)).out
    assert b"172.17." not in shared.read_bytes()


def test_an_unanswered_redirection_leaves_open_that_the_rule_is_intended(tmp_path):
    line = at_leader(tmp_path, Redirection(address(3), ELSEWHERE, False, False, 5))
    assert line.startswith("degraded")
    assert "if the rule is intended, check server node3" in line


def test_a_source_address_that_the_host_lacks_explains_why_nothing_responds(tmp_path):
    line = at_leader(tmp_path, Redirection(address(3), address(3), False, False, 5, "192.0.2.98"))
    assert "gives the connections for server node3 the source address 192.0.2.98, which that host does not" in line
    shared = tmp_path / "shared.pcapng"
    run("anonymize", str(tmp_path / "0.pcapng"), str(shared))
    assert b"192.0.2.98" not in shared.read_bytes()


def test_a_wrong_source_address_is_named_once_and_blames_no_peer():
    """An SNAT rule on 10.77.0.3, the former leader, sets the unused address 10.77.0.98."""
    line = run("health", recorded("stale-source-nat")).out
    assert line.count("10.77.0.98") == 1
    assert "unreachable" not in line


def test_peers_with_the_same_target_share_one_finding(tmp_path):
    looped = tuple(Redirection(address(peer), address(1), True, True, 0) for peer in (2, 3))
    line = run("health", write_inspected(tmp_path, host(1, redirections=looped), LEADING)).out
    assert "redirects the connections for servers node2 and node3 to server node1:" in line


def test_a_rule_that_diverts_only_some_connections_is_named_although_a_probe_succeeds(tmp_path):
    assert "NAT rule" in at_leader(tmp_path, Redirection(address(3), ELSEWHERE, False, False, 5), probes={})


def test_a_redirection_of_a_spare_does_not_degrade_the_cluster(tmp_path):
    roles = "voter", "voter", "voter", "spare"
    line = at_leader(tmp_path, Redirection(address(4), ELSEWHERE, False, False, 5), roles=roles)
    assert line.startswith("healthy")
    assert "redirects the connections for server node4" in line


def test_another_host_that_answers_for_the_local_server_is_a_fault(tmp_path):
    facts = host(1, redirections=(Redirection(address(1), ELSEWHERE, False, True, 0),))
    report = json.loads(run("report", "--json", write_inspected(tmp_path, facts, LEADING)).out)
    assert "redirected" in {finding["kind"] for finding in report["findings"]}


@pytest.mark.parametrize(
    ("redirection", "probes"),
    [
        pytest.param(Redirection(address(3), ELSEWHERE, False, True, 0), None, id="the peer is reached that way"),
        pytest.param(Redirection(address(1), "127.0.0.1:15006", True, True, 0), None, id="a local proxy answers"),
        pytest.param(Redirection(address(3), ELSEWHERE, False, False, 12), {}, id="a probe has succeeded since"),
        pytest.param(Redirection(address(3), ELSEWHERE, False, False, 12), None, id="the server has connected since"),
    ],
)
def test_a_redirection_that_works_is_not_mentioned(tmp_path, redirection, probes):
    line = at_leader(tmp_path, redirection, probes=probes)
    assert line.startswith("healthy")
    assert "NAT" not in line
