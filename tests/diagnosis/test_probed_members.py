"""What the outcomes of probes prove about the other members. Server 1 leads, where any does."""

import json
import re
from functools import partial

import pytest

from raft_dissect import api
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.commands.referral import with_probe_hint
from raft_dissect.observed.probes import CapturedProbes
from raft_dissect.results.condition import conditions
from raft_dissect.values import Endpoint, Member
from raft_dissect.values.host import Probe
from tests.support.build.absences import without_server_2
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, THREE, host, inspected, write_inspected
from tests.support.build.packets import START, Address, Connection
from tests.support.build.packets import capture as capture_of
from tests.support.build.scripts import Script, address
from tests.support.drive.command import run
from tests.support.drive.health import health, states
from tests.support.paths import TEST_DATA


@pytest.fixture
def capture(tmp_path):
    return partial(write_inspected, tmp_path)


@pytest.mark.parametrize("probes", [None, {}])
def test_a_follower_that_sees_no_fault_says_so_and_stays_unknown(capture, probes):
    done = run("health", capture(host(2, probes=probes), FOLLOWING))
    assert done.code == 12
    assert done.out.startswith("unknown: no fault found: server node2 follows the leader, server node1;")


@pytest.mark.parametrize(
    ("outcome", "state", "missing"),
    [
        ("refused", "unresponsive", 0),
        ("stalled", "hung", 1),
        ("timeout", "unreachable", 0),
        ("rejected", "unreachable", 0),
    ],
)
def test_a_follower_names_the_voter_that_fails_its_probe(capture, outcome, state, missing):
    record = health(capture(host(2, probes={3: outcome}), FOLLOWING))
    assert (record["state"], states(record)) == ("degraded", ["leader", "follower", state])
    assert len(record["missing"]) == missing
    assert record["next_step"].startswith("server 10.0.0.3 ")


def test_a_follower_warns_of_a_refusing_voter_without_claiming_a_fault_tolerance(capture):
    """The voter may have lost only its listener, and still follow the leader on the connections that it has."""
    record = health(capture(host(2, probes={3: "refused"}), FOLLOWING))
    assert record["may_fail"] is None
    assert record["next_step"].endswith("and stop no other voter meanwhile")


def test_only_the_leader_sees_that_a_refusing_voter_has_no_connection_left(capture):
    at_leader = capture(host(1, probes={3: "refused"}), FOLLOWING)
    assert states(health(at_leader)) == ["leader", "follower", "down"]


def test_a_port_in_use_outranks_missing_asynchronous_io(capture):
    facts = host(1, ("voter",), probes={1: "stalled"}, process=None, has_address=True, aio_fault="unsupported")
    assert "another program listens" in health(capture(facts))["next_step"]


def test_a_voter_that_the_leader_cannot_reach_is_missing(capture):
    record = health(capture(host(1, probes={3: "timeout"}), FOLLOWING))
    assert (record["may_fail"], states(record)) == (0, ["leader", "follower", "unreachable"])


def test_a_voter_that_refuses_probes_but_responds_to_its_leader_is_not_down(capture):
    record = health(capture(host(1, probes={3: "refused"}), LEADING))
    assert (record["state"], record["missing"]) == ("degraded", [])
    assert "is running, but refuses new connections" in record["next_step"]


def test_a_follower_does_not_count_a_spare_that_refuses_probes_as_responding(capture):
    line = run("health", capture(host(2, (*THREE, "spare"), {4: "refused"}), FOLLOWING)).out
    assert "server node4 refuses connections" in line
    assert "members respond" not in line
    assert "no fault" not in line


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        (host(4, (*THREE, "standby"), {1: "refused", 2: "refused"}), "no_leader"),
        (host(4, (*THREE, "standby"), {1: "refused", 2: "timeout"}), "unknown"),
        (host(3, probes={1: "timeout", 2: "timeout"}), "unknown"),
        (host(3, probes={1: "rejected", 2: "rejected"}), "unknown"),
        # The roles may have changed since it stopped.
        (host(1, (*THREE, "standby", "standby"), {1: "refused", 2: "refused"}, process=None), "unknown"),
        (host(1, ("standby",) * 3), "no_leader"),
    ],
)
def test_no_leader_needs_refusals_by_a_majority_or_a_configuration_without_voters(capture, facts, state):
    assert health(capture(facts))["state"] == state


def test_a_host_that_reaches_nobody_blames_no_peer(capture):
    report = json.loads(run("report", "--json", capture(host(3, probes={1: "timeout", 2: "unreachable"}))).out)
    assert [(finding["kind"], finding["servers"]) for finding in report["findings"]] == [("probe_failed", ["10.0.0.3"])]


def test_a_member_that_reaches_a_standby_is_not_the_only_one_cut_off(capture):
    facts = host(3, (*THREE, "standby"), probes={1: "unreachable", 2: "timeout"})
    assert "quorum is lost unless the network is partitioned" in run("health", capture(facts)).out


def test_a_server_that_ignores_its_own_probe_is_not_sent_to_the_firewalls(capture):
    facts = host(1, probes={1: "stalled"}, process=RUNNING._replace(is_contacted=False))
    assert health(capture(facts))["findings"] == ["probe_failed"]


def test_spares_that_have_left_share_one_clause(capture):
    facts = host(1, (*THREE, "spare", "spare", "spare"), probes=dict.fromkeys((4, 5, 6), "unreachable"))
    line = run("health", capture(facts, LEADING)).out
    assert "server node4 cannot be reached from server node1 (likewise servers node5 and node6)" in line
    assert line.count("remove this spare") == 1


def test_a_member_that_reaches_no_quorum_says_so_and_starts_with_the_missing_hosts(capture):
    line = run("health", capture(host(3, probes={1: "unreachable", 2: "refused"}))).out
    assert "cannot connect to servers node1 and node2, so quorum is lost unless the network is partitioned" in line
    assert "; check the hosts of servers node1 and node2, then" in line


@pytest.mark.parametrize(
    ("outcome", "has_address", "ending"),
    [
        ("refused", True, "so quorum is probably lost"),
        ("timeout", True, "its host reaches no other member: check its link and firewall, and then the others"),
        ("unreachable", False, "server node3 is not running: check its log, and start it"),
    ],
)
def test_a_stopped_member_doubts_the_quorum_only_if_its_own_network_works(capture, outcome, has_address, ending):
    facts = host(3, probes={1: outcome, 2: "timeout", 3: "refused"}, process=None, has_address=has_address)
    assert run("health", capture(facts)).out.endswith(f"{ending}\n")


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        (host(2, probes={2: "refused"}, process=None), "degraded"),
        (host(2, probes={}, process=RUNNING._replace(is_listening=False)), "degraded"),
        (host(2, process=None), "unknown"),  # the others may be down too
        (host(2, probes={1: "refused", 2: "refused"}, process=None), "unknown"),
        (host(1, probes={}, own=Member(address(4), "voter", 4)), "unknown"),  # the cluster has removed it
        (host(4, (*THREE, "spare"), {4: "refused"}, process=None), "unknown"),
    ],
)
def test_a_broken_voter_degrades_a_cluster_whose_other_voters_respond(capture, facts, state):
    record = health(capture(facts))
    assert record["state"] == state
    assert state != "unknown" or re.search("only a working voter sees|quorum is probably lost", record["next_step"])


def _probed(at, **fields):
    """Each field has one value for each member."""
    probes = (Probe(address(n + 1), "responded", **{k: each[n] for k, each in fields.items()}) for n in range(3))
    return host(at)._replace(probes=tuple(probes))


@pytest.mark.parametrize(("issuer", "is_foreign"), [((1, 1, 1), False), ((2, 1, 1), True)])
def test_a_listener_with_the_certificate_of_the_cluster_is_the_server_starting(capture, issuer, is_foreign):
    facts = _probed(1, issuer=issuer)._replace(process=None, has_address=True, is_port_taken=True)
    assert ("another program listens" in run("health", capture(facts)).out) == is_foreign


@pytest.mark.parametrize(
    ("facts", "packets", "text"),
    [
        (_probed(2, issuer=(1, 1, 2)), FOLLOWING, "server node3 presents a certificate that is foreign"),
        (_probed(3, issuer=(2, 2, 1)), (), "server node3 presents a certificate that is foreign"),
        (_probed(2, issuer=(1, 1, 0)), FOLLOWING, "another program responds at the address of server node3"),
        (_probed(2, issuer=(1, 2, 3)), FOLLOWING, "no fault found"),  # each member trusts all three
        (_probed(1, issuer=(1, 1, 2)), LEADING, "healthy"),
        (_probed(2, issuer=(0, 0, 0)), FOLLOWING, "no fault found"),
        (_probed(1, api_status=(0, 503, 200)), LEADING, "the API of servers node1 and node2 is unavailable"),
        (_probed(1, api_status=(503, 503, 503)), (), "no leader is visible"),
        (_probed(1, not_after=(1,) * 3), (), "unknown: the certificate"),  # the others may have old connections
        (_probed(1, api_status=(503,) * 3, not_after=(1,) * 3), (), "no leader: "),
        (_probed(1, clock_offset=(0, 60, 61)), LEADING, "the clock of server node1 is 60 s behind that of"),
        (_probed(1, clock_offset=(0, 3, -3)), LEADING, "healthy"),
    ],
)
def test_what_the_responses_to_probes_show(capture, facts, packets, text):
    assert text in run("health", capture(facts, packets)).out


@pytest.mark.parametrize(
    ("connections", "end", "is_removed"),
    [(8, Connection.fin, True), (2, Connection.fin, False), (8, Connection.rst, False)],
)
def test_an_lxd_voter_whose_connections_are_all_closed_was_probably_removed(capture, connections, end, is_removed):
    """A host that resets its own connections explains why none lasts."""
    frames = []
    for port in range(40000, 40000 + connections):
        link = Connection(Address("10.0.0.3", port), Address("10.0.0.1", 9001))
        frames += [*link.opening(), link.data(0, b"request"), link.reply(0, b"denied", received=7), end(link, 7)]
    file = capture(_probed(3, api_status=(200, 200, 0)), capture_of(frames, step_ns=SECOND // 6))
    assert ("was probably removed" in run("health", file).out) == is_removed


def test_a_voter_that_exited_just_before_its_probe_is_not_called_running(capture):
    script = without_server_2(beat(Script(), 0, 4000, 2, 3).at(4000).kill(2), 4000, 4800)
    done = run("report", capture(host(1, probes={2: "refused"}), script.packets(), seconds=4.8))
    assert "node2 refuses connections" in done.out
    assert "is running" not in done.out


def test_remarks_in_json_name_servers_in_plain_text(capture):
    record = health(capture(host(1, process=RUNNING._replace(started_ns=START - 50 * SECOND)), LEADING))
    assert "the process of server 1 started only 60 s ago" in record["remarks"]


def test_a_healthy_line_names_the_spare_that_only_a_probe_would_check(capture):
    report = api.analyze(capture(host(1, (*THREE, "spare")), LEADING))
    (found,) = with_probe_hint(report, conditions(report))
    assert (found.state, found.next_step) == ("healthy", None)
    assert found.remarks[-1] == "add --probe to check server 10.0.0.4"


@pytest.mark.parametrize(("name", "is_suggested"), [("small-mtu-lagging", True), ("second-interface", False)])
def test_probes_are_suggested_for_a_voter_whose_fault_may_be_the_network(name, is_suggested):
    report = api.analyze(TEST_DATA / f"services/{name}.pcapng.xz")
    (found,) = with_probe_hint(report, conditions(report))
    assert (found.state, "add --probe" in found.next_step) == ("degraded", is_suggested)


def test_a_member_without_a_quorum_refers_to_the_hosts_of_the_missing_voters(capture):
    line = run("health", capture(host(1, probes={2: "refused", 3: "refused"}))).out
    assert line.startswith("no leader")
    assert "; run `sudo raft-dissect health` on servers node2 and node3 to see why" in line


@pytest.mark.parametrize(("peer", "has_doubts"), [(3, True), (4, False)], ids=["voter", "stand-by"])
def test_a_follower_remembers_that_a_peer_refused_an_earlier_probe(tmp_path, peer, has_doubts):
    roles, path = (*THREE, "standby"), tmp_path / "health.pcapng"
    first, last = host(2, roles, probes={peer: "refused"}), host(2, roles, probes={})
    path.write_bytes(b"".join(pcapng_file([inspected(first), *FOLLOWING, inspected(last, 10)], 1)))
    line = run("health", str(path)).out
    assert f"node{peer} {'restarted or disconnected' if has_doubts else 'refused connections'}" in line
    assert "no fault found" not in line
    assert conditions(api.analyze(path))[0].has_doubts == has_doubts


@pytest.mark.parametrize("outcomes", [("responded", None), ("timeout", "responded")], ids=["no result", "timeout"])
def test_a_refusal_is_remembered_across_a_probe_without_a_response(tmp_path, outcomes):
    """A server in a restart loop can exit in the middle of a probe."""
    looks = [host(2, probes={3: outcome or "responded"}) for outcome in ("refused", *outcomes)]
    if outcomes[-1] is None:
        looks[-1] = looks[-1]._replace(probes=looks[-1].probes[:2])
    path = tmp_path / "health.pcapng"
    path.write_bytes(b"".join(pcapng_file([*map(inspected, looks[:2]), *FOLLOWING, inspected(looks[2], 10)], 1)))
    assert "node3 refused connections during the check" in run("health", str(path)).out


@pytest.mark.parametrize(
    ("denied_at", "step"),
    [
        pytest.param(-0.5, "server 10.0.0.3 refuses", id="before the capture"),
        pytest.param(5, "server 2 cannot connect", id="during the capture"),
        pytest.param(9.7, "capture on the leader", id="while its packets may be buffered"),
    ],
)
def test_a_probe_without_packets_implicates_its_own_host_only_if_the_capture_would_show_them(capture, denied_at, step):
    facts = host(2, probes={})
    refused = Probe(address(3), "refused", denied_ns=START + int(denied_at * SECOND))
    record = health(capture(facts._replace(probes=(*facts.probes[:2], refused)), FOLLOWING))
    assert record["next_step"].startswith(step)


def test_a_follower_mentions_a_probe_that_failed_a_moment_ago(tmp_path):
    items = [inspected(host(2, probes={3: "timeout"})), *FOLLOWING, inspected(host(2, probes={}), 10)]
    (path := tmp_path / "check.pcapng").write_bytes(b"".join(pcapng_file(items, 1)))
    line = run("health", str(path)).out
    assert line.startswith("unknown: an earlier probe from server node2 to server node3 got no response: check")


def test_the_syn_of_a_refused_probe_outlasts_many_successful_ones():
    """Otherwise a peer's restart early in a long check would later count against the local firewall."""
    probes, target = CapturedProbes(), Endpoint("10.0.0.3", 9001)
    for second in range(200):
        source = Endpoint("10.0.0.2", 40000 + second)
        probes.note_opened(source, target, second * SECOND)
        if second != 5:
            probes.note_sent(target, source, second * SECOND + 1, is_data=True)
    assert probes.has_unanswered({target.host}, target.port, 5 * SECOND, 7 * SECOND)
    assert not probes.has_unanswered({target.host}, target.port, 6 * SECOND, 200 * SECOND)
