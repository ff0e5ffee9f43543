"""What `health` and `report` conclude from the inspections in a capture. Server 1 leads, where any does."""

from functools import partial

import pytest

from raft_dissect import api
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.commands.referral import inspected_seconds, with_wait_hint
from raft_dissect.results.condition import conditions
from raft_dissect.values import Member
from raft_dissect.values.host import HostFacts, PeerHistory, Probe, ServerProcess
from tests.support.build.absences import refused
from tests.support.build.heartbeats import beat, heartbeats
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, THREE, host, inspected, write_inspected
from tests.support.build.packets import START, Address, Connection
from tests.support.build.packets import capture as capture_of
from tests.support.build.scripts import Script, address
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import numbered
from tests.support.drive.command import run
from tests.support.drive.health import health, states

_ELSEWHERE = RUNNING._replace(other_listeners=("127.0.0.1:9001",))
_CONNECTED = RUNNING._replace(peers=(address(1),))


@pytest.fixture
def capture(tmp_path):
    return partial(write_inspected, tmp_path)


@pytest.mark.parametrize(
    ("facts", "packets", "code"),
    [
        pytest.param(host(1), LEADING, 0, id="leader"),
        pytest.param(host(2), FOLLOWING, 0, id="follower"),
        pytest.param(host(2, probes={3: "refused"}), FOLLOWING, 0, id="follower while another voter is down"),
        pytest.param(host(2, ("voter", "standby")), FOLLOWING, 0, id="stand-by"),
        pytest.param(host(4, (*THREE, "spare")), (), 0, id="spare"),
        pytest.param(host(1, ("voter",)), (), 0, id="single member"),
        pytest.param(host(2, free_bytes=0), FOLLOWING, 10, id="follower with a full disk"),
        pytest.param(host(2), (), 11, id="voter without heartbeats"),
        pytest.param(host(2, process=None), (), 11, id="stopped"),
        pytest.param(host(4, (*THREE, "spare"), process=None), (), 11, id="stopped spare"),
        pytest.param(host(1, ("voter",), process=RUNNING._replace(is_paused=True)), (), 11, id="paused single member"),
        pytest.param(host(1, own=Member(address(4), "spare", 4)), (), 11, id="removed"),
    ],
)
def test_local_judges_only_the_inspected_member(capture, facts, packets, code):
    assert run("health", "--local", capture(facts, packets)).code == code


def test_local_is_unknown_after_a_short_look_or_without_an_inspection(capture):
    assert run("health", "--local", capture(host(2), seconds=1)).code == 12
    assert run("health", "--local", capture(HostFacts(), LEADING)).code == 12


def test_the_only_voter_is_not_simply_started_again(capture):
    record = health(capture(host(1, ("voter",), process=None)))
    assert record["state"] == "no_leader"
    assert record["next_step"].endswith("is not running: check its log, and start it")


@pytest.mark.parametrize(("fault", "setting"), [("exhausted", "fs.aio-max-nr"), ("unsupported", "CONFIG_AIO")])
def test_missing_asynchronous_io_matters_only_to_a_server_that_does_not_run(capture, fault, setting):
    assert setting in health(capture(host(1, ("voter",), process=None, aio_fault=fault)))["next_step"]
    assert health(capture(host(1, aio_fault=fault), LEADING))["state"] == "healthy"


def test_a_stopped_spare_is_named_but_leaves_the_cluster_healthy(capture):
    done = run("health", capture(host(1, (*THREE, "spare"), {4: "refused"}), LEADING))
    assert (done.code, "; server node4 refuses connections: run" in done.out) == (0, True)


@pytest.mark.parametrize(
    ("facts", "state", "may_fail"),
    [
        (host(1, ("voter",)), "healthy", 0),
        (host(1, ("voter", "spare")), "healthy", 0),
        (host(2, ("voter", "spare"), {}, process=_CONNECTED), "healthy", 0),
        (host(2, ("voter", "spare"), {}), "unknown", None),  # a removed voter responds to probes too
        (host(1, ("voter",), is_read_only=True), "degraded", 0),
        (host(2, ("voter", "spare")), "unknown", None),
        (host(2, ("voter", "standby"), {}), "unknown", None),  # it would get heartbeats
        (host(2, ("voter", "spare"), {1: "refused"}), "no_leader", 0),
        (host(1, ("voter",), process=None), "no_leader", 0),
        (host(1, ("voter", "spare"), {2: "timeout"}), "healthy", 0),
        (host(1, ("voter",), blocking_file="snapshot-1-1024-7"), "no_leader", 0),
        (host(1, ("voter",), {1: "stalled"}), "unknown", 0),
    ],
)
def test_a_cluster_with_one_voter_is_healthy_while_that_voter_serves(capture, facts, state, may_fail):
    record = health(capture(facts))
    assert record["state"] == state
    assert state == "unknown" or record["may_fail"] == may_fail


@pytest.mark.parametrize("seconds", [3.7, 10])
def test_the_only_voter_still_leads_after_its_stand_by_has_stopped(capture, seconds):
    """The stand-by stops at 3 s, and refuses a connection every second. Both leaderships are the same."""
    refusals = sent_at(*refused(*range(3500, int(seconds * 1000), 1000)))
    packets = numbered([*heartbeats(3).at(3000).kill(2).packets(), *refusals])
    file = capture(host(1, ("voter", "standby")), packets, seconds)
    assert "server node1 is leader (term 2)" in run("health", file).out
    assert "Split brain" not in run("report", file).out


def test_a_spare_states_no_term_for_the_only_voter(capture):
    facts = host(2, ("voter", "spare"), {}, process=_CONNECTED)
    assert run("report", capture(facts)).out.startswith("Leader: server node1. 1/1 voters")


@pytest.mark.parametrize(
    ("at", "probes", "state"), [(1, {3: "timeout"}, "degraded"), (3, {}, "unknown"), (1, None, "unknown")]
)
def test_three_members_with_one_voter_are_not_healthy(capture, at, probes, state):
    """The products promote two members once there are three. A firewall on the third prevents that."""
    assert health(capture(host(at, ("voter", "spare", "spare"), probes)))["state"] == state


@pytest.mark.parametrize("probes", [None, {1: "unreachable"}])
def test_a_sole_voter_without_its_address_is_not_healthy(capture, probes):
    record = health(capture(host(1, ("voter",), probes, has_address=False)))
    assert (record["state"], record["findings"]) == ("degraded", ["address_missing"])


@pytest.mark.parametrize(("probes", "peers"), [({}, ()), (None, (address(1),))])
def test_a_sole_voter_that_reaches_its_translated_address_is_healthy(capture, probes, peers):
    facts = host(1, ("voter",), probes, has_address=False, process=RUNNING._replace(peers=peers))
    assert health(capture(facts))["state"] == "healthy"


def test_a_connection_to_a_spare_does_not_show_that_the_sole_voter_has_its_address(capture):
    process = RUNNING._replace(peers=(address(2),), is_contacted=False)
    record = health(capture(host(1, ("voter", "spare"), has_address=False, process=process)))
    assert (record["state"], record["findings"]) == ("degraded", ["address_missing"])


def test_a_sole_voter_that_a_spare_reaches_behind_nat_is_healthy(capture):
    process = RUNNING._replace(peers=(address(2),), callers=("10.0.0.2:40000",))
    assert health(capture(host(1, ("voter", "spare"), has_address=False, process=process)))["state"] == "healthy"


def test_a_sole_voter_that_its_own_firewall_blocks_is_not_healthy(capture):
    record = health(capture(host(1, ("voter",), {1: "timeout"})))
    assert record["state"] == "degraded"
    assert "cannot be reached from its own host" in record["next_step"]


def test_a_follower_gives_the_action_for_a_stand_by_that_it_cannot_reach(capture):
    line = run("health", capture(host(2, (*THREE, "standby"), {4: "timeout"}), FOLLOWING)).out
    assert line.startswith("unknown: server node4 cannot be reached from server node2: check its host")


def _attempts(source, target, seconds=(2, 3, 5, 9)):
    """The SYNs of a connection attempt that gets no response."""
    syn = Connection(Address(source, 40000), Address(target, 9001)).syn()
    return [capture_of([syn])[0]._replace(time_ns=START + second * SECOND) for second in seconds]


def test_a_member_whose_firewall_drops_its_peers_names_the_firewall(capture):
    facts = host(3, ("voter", "spare", "spare"), {}, process=_CONNECTED._replace(is_contacted=False))
    line = run("health", capture(facts, _attempts("10.0.0.1", "10.0.0.3"))).out
    assert "server node3 listens, but does not answer the packets from server node1: check the firewall" in line
    assert "firewall" not in run("health", capture(facts, _attempts("10.0.0.77", "10.0.0.3"))).out


def _transfer(source, seconds):
    """TLS records of 16 KiB that fill a slow link to server 4, which sends nothing."""
    link = Connection(Address(source, 40000), Address("10.0.0.4", 9001))
    records = (b"\x17\x03\x03\x40\x00" + bytes(1 << 14)) * seconds
    return capture_of(link.segments(records), step_ns=SECOND * 1448 // (1 << 14))


def test_a_member_that_receives_its_log_names_the_sender(capture):
    file = capture(host(4, (*THREE, "standby"), {}), _transfer("10.0.0.1", 10))
    for options, code in (((), 12), (("--local",), 10)):
        done = run("health", *options, file)
        assert done.code == code
        assert "server node4 is still receiving a large transfer from server node1, probably the leader" in done.out


@pytest.mark.parametrize(
    ("role", "source", "seconds"), [("standby", "10.0.0.77", 10), ("standby", "10.0.0.1", 5), ("spare", "10.0.0.1", 10)]
)
def test_a_transfer_from_a_stranger_in_the_past_or_to_a_spare_shows_no_leader(capture, role, source, seconds):
    assert "transfer" not in run("health", capture(host(4, (*THREE, role), {}), _transfer(source, seconds))).out


def test_a_new_member_receives_its_log_before_it_learns_of_its_promotion(capture):
    facts = host(4, (*THREE, "spare"), recent_starts=1)
    assert "still receiving" in health(capture(facts, _transfer("10.0.0.1", 10)))["reason"]


def test_a_member_whose_name_has_a_new_address_names_the_old_one(capture):
    facts = _named(host(3, probes={}, process=RUNNING._replace(is_contacted=False)), ("10.0.0.33",))
    file = capture(facts._replace(own=facts.members[2]), _attempts("10.0.0.1", "10.0.0.3"))
    assert "has the address 10.0.0.33, but its peers try 10.0.0.3" in run("health", file).out


def _named(facts, resolved):
    third = facts.members[2]._replace(address="db3.invalid:9001", resolved=resolved)
    return facts._replace(members=(*facts.members[:2], third))


def _certified(**validity):
    return host(2, probes=None)._replace(probes=(Probe(address(1), "responded", **validity),))


@pytest.mark.parametrize(
    ("facts", "packets", "kinds"),
    [
        (host(2, process=None), (), ["not_running"]),
        (host(2, process=RUNNING._replace(is_listening=False)), FOLLOWING, ["no_listener"]),
        (host(2, process=RUNNING._replace(stalled_on=("I/O",))), FOLLOWING, ["process_stalled"]),
        (host(2, process=RUNNING._replace(open_files=1024, max_open_files=1024)), FOLLOWING, ["out_of_files"]),
        (host(2, process=RUNNING._replace(open_files=900, max_open_files=1024)), FOLLOWING, []),
        (host(2, has_address=False, is_bound_to_address=True), (), ["address_missing"]),
        (host(2, probes={2: "refused"}, process=_ELSEWHERE), (), ["no_listener"]),
        (host(2, probes={}, process=_ELSEWHERE), FOLLOWING, []),  # behind a proxy
        (host(2, unusable_file="cluster.yaml"), FOLLOWING, ["misconfigured"]),
        (host(2, lacks_info=True), FOLLOWING, ["misconfigured"]),
        (host(2, configured_address="10.9.9.9:9001", has_address=False), (), ["misconfigured"]),
        (host(2, members=(*host(2).members[:2], Member("127.0.0.1:9001", "spare", 3))), FOLLOWING, ["misconfigured"]),
        (host(2, write_ms=900), FOLLOWING, ["process_stalled"]),
        (host(2, is_immutable=True), FOLLOWING, ["storage_unwritable"]),
        (host(2, write_ms=30), FOLLOWING, []),
        (host(2, recent_starts=2), (), ["keeps_restarting"]),
        (host(2, recent_starts=1), FOLLOWING, []),
        (host(2, members=(Member(address(1), None),), configuration_index=None, is_joining=True), (), ["not_a_member"]),
        (host(2, has_address=False), FOLLOWING, []),  # behind NAT
        (_named(host(2), ()), FOLLOWING, ["name_unresolved"]),
        (_named(host(2), None), FOLLOWING, []),
        (host(2, probes={}, process=RUNNING._replace(is_contacted=False)), (), ["not_contacted"]),
        (host(2, probes={}, process=ServerProcess(START + 9 * SECOND, is_contacted=False)), (), []),  # just started
        (host(1, own=Member(address(4), "voter", 4)), (), ["not_a_member"]),
        (_certified(not_before=0, not_after=START // SECOND - 1), FOLLOWING, ["certificate_invalid"]),
        (_certified(not_before=0, not_after=START // SECOND + 99), FOLLOWING, []),
    ],
)
def test_each_fault_of_a_host_is_one_finding(capture, facts, packets, kinds):
    assert health(capture(facts, packets))["findings"] == kinds


@pytest.mark.parametrize(("starts", "verdict"), [(2, "may be in a restart loop"), (3, "is in a restart loop")])
def test_one_restart_soon_after_a_start_proves_no_loop(capture, starts, verdict):
    assert verdict in run("health", capture(host(2, recent_starts=starts))).out


def test_a_working_voter_is_not_stopped_without_a_precondition(capture):
    path = capture(host(2, unusable_file="cluster.yaml"), FOLLOWING)
    assert "stop" not in run("health", path).out
    assert "only while the cluster can tolerate its failure" in " ".join(run("report", path).out.split())


@pytest.mark.parametrize("process", [None, RUNNING._replace(is_listening=False)], ids=["exited", "busy loop"])
def test_a_damaged_file_comes_before_the_advice_to_start(capture, process):
    done = run("health", capture(host(2, process=process, is_damaged=True, blocking_file="snapshot-1-1024-7")))
    assert "server node2 cannot start because of the file snapshot-1-1024-7; run `sudo raft-dissect disk`" in done.out


def test_an_old_inspection_supplies_only_the_members(tmp_path):
    path = tmp_path / "long.pcapng"
    packets = beat(Script(), 40_000, 45_000, 2, 3).packets()
    path.write_bytes(b"".join(pcapng_file([inspected(host(1, free_bytes=0)), *packets], 1)))
    done = run("health", str(path))
    assert done.out.startswith("healthy: server node1 is leader (term 2); 3/3 voters up")


def test_the_files_of_several_members_merge(capture):
    stopped = capture(host(3, process=None, is_damaged=True))
    (record,) = run("health", "--json", capture(host(2, probes={3: "refused"}), FOLLOWING), stopped).records
    assert (record["findings"], states(record)) == (["not_running"], ["leader", "follower", "down"])


def test_anonymize_keeps_the_verdict_and_drops_names_and_addresses(capture, tmp_path):
    process = RUNNING._replace(histories=(PeerHistory("db3.invalid:9001", 1, 1, 0),))
    facts = _named(host(2, process=process), ("10.0.0.3",))._replace(probes=(Probe("db3.invalid:9001", "refused"),))
    file, out = capture(facts, FOLLOWING), tmp_path / "anonymous.pcapng"
    assert run("anonymize", file, str(out)).code == 0
    assert states(health(str(out))) == states(health(file)) == ["leader", "follower", "unresponsive"]
    assert not [secret for secret in (b"node", b"db3", b"invalid", b"10.0.0.") if secret in out.read_bytes()]


def test_a_watch_that_the_time_limit_cuts_short_keeps_faults_but_is_never_healthy(capture):
    def cut_short(facts):
        return with_wait_hint(conditions(api.analyze(capture(facts, LEADING))), is_cut_short=True)[0]

    unfinished = cut_short(host(1))
    assert (unfinished.state, "--wait" in unfinished.next_step) == ("unknown", True)
    assert cut_short(host(1, free_bytes=0)).state == "degraded"


@pytest.mark.parametrize("attempts", [(), range(1000, 9000, 1000)], ids=["alone", "a host tries to join"])
def test_an_only_member_on_loopback_is_pointed_out_once_another_host_is_refused(capture, attempts):
    own = Member("node1.test:9001", "voter", 1, resolved=("127.0.1.1",))
    facts = host(1, ("voter",), members=(own,), own=own, is_bound_to_address=True)
    done = run("health", capture(facts, numbered(sent_at(*refused(*attempts, by=1, to=2)))))
    assert done.code == 0
    assert ("listens only on 127.0.1.1, and connections from 10.0.0.2 are refused" in done.out) == bool(attempts)


def test_the_leader_names_the_voter_without_raft_traffic(capture):
    done = run("health", capture(host(1), FOLLOWING))
    assert (done.code, "no Raft response from server node3" in done.out) == (12, True)


def test_a_host_without_a_carrier_blames_no_peer(capture):
    facts = host(2, probes={1: "unreachable", 3: "unreachable"}, unrouted=(address(1), address(3)), lacks_carrier=True)
    done = run("health", capture(facts))
    assert done.out.startswith("unknown: server node2 has no carrier on its link to servers node1 and node3; check")
    assert "quorum" not in done.out


@pytest.mark.parametrize(
    ("field", "words"),
    [("diverted", "overlapping subnet"), ("static_neighbours", "`ip neigh`"), ("sharing_mac", "same MAC address")],
)
def test_an_unusual_path_is_mentioned_only_if_its_peer_cannot_be_reached(capture, field, words):
    def line(peer):
        return run("health", capture(host(1, probes={3: "timeout"}, **{field: (address(peer),)}), FOLLOWING)).out

    assert words in line(3)
    assert words not in line(2)


def test_a_healthy_leader_names_its_unusual_path_to_a_spare_that_it_cannot_reach(capture):
    process = RUNNING._replace(unacknowledging=("10.0.0.4",))
    facts = host(1, (*THREE, "spare"), process=process, static_neighbours=(address(4),))
    found = run("health", capture(facts, LEADING)).out
    assert found.startswith("healthy: ")
    assert "server node1 has a static neighbour entry for server node4" in found


def test_a_member_without_a_leader_names_its_own_unusual_path_first(capture):
    facts = host(2, probes={1: "timeout"}, static_neighbours=(address(1),))
    assert run("health", capture(facts)).out.startswith("unknown: server node2 has a static neighbour entry for")


_BLOCKED = RUNNING._replace(unaccepted=3, is_loop_blocked=True)


@pytest.mark.parametrize(
    ("facts", "packets", "is_hung"),
    [
        pytest.param(host(2, process=_BLOCKED), (), True, id="silent voter"),
        pytest.param(host(2, process=_BLOCKED), FOLLOWING, False, id="it has sent messages"),
        pytest.param(host(2, process=_BLOCKED._replace(is_loop_blocked=False)), (), False, id="only API clients wait"),
        pytest.param(host(2, process=_BLOCKED._replace(started_ns=START + 5 * SECOND)), (), False, id="starting"),
        pytest.param(host(1, ("voter",), process=_BLOCKED), (), False, id="sole voter in a long statement"),
    ],
)
def test_a_blocked_event_loop_is_a_hang_if_raft_is_silent_too(capture, facts, packets, is_hung):
    assert ("is hung" in run("health", capture(facts, packets)).out) == is_hung


@pytest.mark.parametrize(
    ("name", "index", "caller", "is_named"),
    [
        pytest.param(None, 1, "10.0.0.2:40000", True, id="remote client"),
        pytest.param(None, 1, "10.0.0.1:40000", False, id="own application"),
        pytest.param(None, 9, "10.0.0.2:40000", False, id="the others were removed"),
        pytest.param("node1", 1, "10.0.0.2:40000", False, id="client of LXD's API"),
    ],
)
def test_a_new_cluster_of_one_with_remote_clients_may_have_lost_its_log(capture, name, index, caller, is_named):
    own = Member(address(1), "voter", 1, name)
    facts = host(1, members=(own,), own=own, configuration_index=index, process=RUNNING._replace(callers=(caller,)))
    assert ("it has lost its log" in run("health", capture(facts)).out) == is_named


def test_a_route_that_works_for_another_peer_is_not_mentioned(capture):
    facts = host(1, probes={3: "timeout"}, diverted=(address(2), address(3)))
    assert "overlapping" not in run("health", capture(facts, FOLLOWING)).out


def test_a_leader_whose_application_cannot_connect_to_it_is_not_healthy(capture):
    done = run("health", capture(host(1, process=RUNNING._replace(unacknowledging=("10.0.0.1",))), LEADING))
    assert (done.code, "firewall rules for its loopback interface" in done.out) == (12, True)


@pytest.mark.parametrize(("is_contacted", "is_named"), [(False, True), (True, False)])
def test_a_member_without_a_leader_says_that_it_has_no_connection(capture, is_contacted, is_named):
    line = run("health", capture(host(1, process=RUNNING._replace(is_contacted=is_contacted)))).out
    assert ("server node1 has no established connection with any other member" in line) == is_named


@pytest.mark.parametrize(("stuck", "is_own"), [(("10.0.0.2", "10.0.0.3"), True), (("10.0.0.2",), False)])
def test_a_member_that_retransmits_to_all_its_peers_suspects_itself(capture, stuck, is_own):
    line = run("health", capture(host(1, process=RUNNING._replace(unacknowledging=stuck)))).out
    assert ("check this host's link, address and firewall first" in line) == is_own


def test_a_leader_refers_to_the_voter_that_it_does_not_hear(capture):
    assert "; run `sudo raft-dissect health` on server node3; " in run("health", capture(host(1), FOLLOWING)).out


def test_a_missing_route_is_ignored_while_that_member_keeps_responding(capture):
    assert health(capture(host(1, unrouted=(address(2),)), LEADING))["state"] == "healthy"


def test_a_route_has_not_returned_merely_because_the_only_inspection_precedes_the_first_response(tmp_path):
    path, facts = tmp_path / "live.pcapng", host(1, unrouted=(address(2),))
    path.write_bytes(b"".join(pcapng_file([inspected(facts), *LEADING], 1)))
    assert "no route" not in run("report", str(path)).out


def test_a_missing_route_to_a_spare_does_not_degrade_the_cluster(capture):
    done = run("health", capture(host(1, (*THREE, "spare"), unrouted=(address(4),)), LEADING))
    assert (done.code, "server node1 has no route to server node4" in done.out) == (0, True)


@pytest.mark.parametrize(("seconds", "is_firewall"), [(1, False), (6, True)])
def test_refusals_show_a_firewall_only_if_a_later_inspection_finds_the_listener(tmp_path, seconds, is_firewall):
    packets, look = sent_at(*refused(2000, 3000, 4000, 5000)), inspected(host(2), seconds)
    file = tmp_path / "at2.pcapng"
    file.write_bytes(b"".join(pcapng_file([*packets, look] if seconds > 5 else [look, *packets], 1)))
    assert ("inbound_failed" in health(str(file))["findings"]) == is_firewall


def test_the_length_of_a_check_counts_from_the_first_inspection(capture):
    assert inspected_seconds(api.analyze(capture(host(1), LEADING, seconds=12))) == 12
