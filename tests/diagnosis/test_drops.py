"""What the kernel of the inspected host has counted during a check. Server 1 leads."""

import pytest

from raft_dissect.api import analyze
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.commands.expectations import may_recur
from raft_dissect.results.condition import conditions
from raft_dissect.values.host import KernelCounters
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, host, inspected, write_inspected
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

BEFORE = KernelCounters(2, 1, 100, 100, 100, 100, 100)


@pytest.fixture
def health(tmp_path):
    def check(*inspections, packets=LEADING, options=()):
        """The inspections are pairs of seconds and facts."""
        items = [*(inspected(facts, seconds) for seconds, facts in inspections), *packets]
        items.sort(key=lambda item: getattr(item, "place", item).time_ns)
        path = tmp_path / "check.pcapng"
        path.write_bytes(b"".join(pcapng_file(items, 1)))
        return run("health", str(path), *options).out

    return check


def counting(at=1, probes=None, **totals):
    """Two inspections, between which some counters have grown to these totals."""
    return (0, host(at, probes=probes, counters=BEFORE)), (
        10,
        host(at, probes=probes, counters=BEFORE._replace(**totals)),
    )


@pytest.mark.parametrize("options", [(), ("--local",)])
@pytest.mark.parametrize(
    ("total", "state", "words"),
    [(1, "healthy", ""), (2, "unknown", "failed moments ago"), (3, "degraded", "server node1 has a flapping link")],
)
def test_a_link_that_goes_down_once_is_a_doubt_and_twice_a_fault(health, options, total, state, words):
    line = health(*counting(carrier_losses=total), options=options)
    assert (line.partition(":")[0], words in line) == (state, True)


@pytest.mark.parametrize(("total", "is_named"), [(1, True), (2, False)])
def test_a_probe_during_which_the_own_link_went_down_says_nothing_about_the_peer(health, total, is_named):
    line = health(*counting(2, {1: "responded", 3: "timeout"}, carrier_losses=total), packets=FOLLOWING)
    assert ("server node3 cannot be reached" in line) == is_named, line


def test_the_totals_of_another_interface_are_no_increase(health):
    assert health(*counting(ifindex=3, carrier_losses=4)).startswith("healthy")


@pytest.mark.parametrize(("losses", "seconds", "continues"), [(30, 5, True), (30, 10, False), (1, 5, False)])
def test_old_carrier_losses_prolong_a_check_but_leave_it_healthy(tmp_path, losses, seconds, continues):
    """A monitoring plugin with a short timeout would otherwise report UNKNOWN until the next reboot."""
    facts = host(1, counters=KernelCounters(carrier_losses=losses))
    report = analyze(write_inspected(tmp_path, facts, LEADING[: len(LEADING) * seconds // 10], seconds))
    (found,) = conditions(report)
    assert (found.state, may_recur(report, (found,))) == ("healthy", continues)


@pytest.mark.parametrize(("term", "age", "continues"), [(2, 50, True), (2, 500, False), (1, 50, False)])
def test_a_recent_election_prolongs_a_check(tmp_path, term, age, continues):
    """The former leader may pause every few seconds, and a check of five can fall between two pauses."""
    report = analyze(write_inspected(tmp_path, host(1, term=term, term_seconds=age), LEADING[: len(LEADING) // 2], 5))
    (found,) = conditions(report)
    assert (found.state, may_recur(report, (found,))) == ("healthy", continues)


def test_a_followers_first_slow_write_prolongs_a_check():
    """Each write to the log of LXD's node2 takes 1.5 s. The leader commits with the other follower."""
    report = analyze(TEST_DATA / "services/slow-follower.first-writes.pcapng.xz")
    assert may_recur(report, conditions(report))


def test_the_first_retransmissions_prolong_a_check():
    """The leader of an idle go-dqlite cluster drops 15 % of its inbound segments."""
    report = analyze(TEST_DATA / "services/first-retransmissions.pcapng.xz")
    assert may_recur(report, conditions(report))


def test_retransmissions_in_three_seconds_rule_out_healthy_although_no_connection_lost_two_segments():
    """The same fault, in another check."""
    done = run("health", str(TEST_DATA / "services/lost-acks.pcapng.xz"))
    assert (done.code, "repeatedly retransmitted segments" in done.out) == (12, True)


@pytest.mark.parametrize(("name", "follower"), [("leader", "node2"), ("sparse", "node1")], ids=["20 %", "15 %"])
def test_the_leader_names_the_only_follower_whose_acks_are_lost(name, follower):
    """LXD is idle, and a follower drops some of its outbound segments. Its kernel resends the data at once."""
    done = run("health", str(TEST_DATA / f"services/outbound-loss.{name}.pcapng.xz"))
    assert (done.code, f"its link with server {follower} had repeated retransmissions" in done.out) == (12, True)


def test_retransmissions_without_a_pause_are_not_one_burst():
    """A switch drops the leader's inbound ACKs, unless they report a duplicate. Every heartbeat is sent twice."""
    done = run("health", str(TEST_DATA / "services/all-acks-lost.leader.pcapng.xz"))
    assert (done.code, "repeatedly retransmitted segments" in done.out) == (12, True)


def test_a_lossy_link_is_not_healthy_while_the_kernel_keeps_counting_retransmissions():
    """A switch drops ECN-capable packets, which only the connections that 10.77.0.2 opens have."""
    done = run("health", str(TEST_DATA / "services/ecn-dropped.leader.pcapng.xz"))
    assert (done.code, "the packet loss to server 10.77.0.2 continues" in done.out) == (12, True)


def test_the_retransmissions_to_a_standby_leave_the_cluster_healthy():
    """Of two stand-bys, one is cut off from the leader, and the other drops a quarter of its inbound segments."""
    assert run("health", str(TEST_DATA / "services/lossy-standby.pcapng.xz")).out.startswith("healthy")


def test_a_host_is_not_said_to_share_the_wrong_record_of_another_host(health):
    def resolving(at, *numbers):
        pairs = zip(host(at).members, numbers, strict=True)
        members = tuple(m._replace(address=f"node{m.id}.test:9001", resolved=(f"10.0.0.{n}",)) for m, n in pairs)
        return host(at, members=members, own=members[at - 1])

    line = health((9, resolving(1, 1, 2, 3)), (10, resolving(2, 3, 2, 3)))
    assert ("server node2 resolves" in line, "server node1 resolves" in line) == (True, False)


@pytest.mark.parametrize(
    ("field", "words"),
    [
        ("bad_checksums", "just received 20 TCP segments with a bad checksum"),
        ("interface_errors", "just counted 20 errors on its interface"),
        ("neighbour_overflows", "just found its neighbour table full 20 times"),
    ],
)
@pytest.mark.parametrize("probes", [None, {1: "timeout"}], ids=["working", "in trouble"])
def test_faults_of_the_host_are_mentioned_once(health, field, words, probes):
    line = health(*counting(2, probes, **{field: 120}), packets=() if probes else FOLLOWING)
    assert line.count(f"the host of server node2 {words}") == 1
    assert "no fault found" not in line


def test_old_totals_and_a_stray_packet_are_not_mentioned(health):
    assert "the host of" not in health(*counting(bad_checksums=101))


@pytest.mark.parametrize(("field", "words"), [("ipsec_drops", "IPsec"), ("reverse_path_drops", "reverse path")])
def test_filtered_packets_are_mentioned_only_if_a_peer_cannot_be_reached(health, field, words):
    assert words in health(*counting(2, {1: "timeout"}, **{field: 120}), packets=())
    assert words not in health(*counting(2, {}, **{field: 120}), packets=())


@pytest.mark.parametrize(("percent", "is_named"), [(99, True), (50, False)])
def test_a_nearly_full_connection_tracking_table_is_mentioned(health, percent, is_named):
    facts = host(1, conntrack_percent=percent)
    assert ("nf_conntrack_max" in health((0, facts), (10, facts))) == is_named


def test_a_peer_whose_address_this_host_has_is_not_blamed_for_the_refusal(health):
    facts = host(2, probes={1: "refused"}, shadowed=(address(1),))
    line = health((0, facts), (10, facts), packets=())
    assert line.startswith("unknown: the host of server node2 also has the address of server node1")
    assert "refuses" not in line


@pytest.mark.parametrize("options", [(), ("--local",)])
def test_one_good_sample_does_not_clear_a_server_that_cannot_connect_to_itself(health, options):
    """Its client gives up after a few seconds, so the stuck socket comes and goes."""
    stuck = host(1, process=RUNNING._replace(unacknowledging=("10.0.0.1",)))
    line = health((0, host(1)), (8, stuck), (10, host(1)), options=options)
    assert line.startswith("unknown")
    assert "to its own address keeps retransmitting" in line


@pytest.mark.parametrize("fault", [{"has_address": False}, {"unrouted": (address(2), address(3))}])
def test_an_address_or_a_route_that_has_just_come_back_is_a_doubt(health, fault):
    line = health((0, host(1)), (6, host(1, **fault)), (10, host(1)))
    assert (line.partition(":")[0], "failed moments ago" in line) == ("unknown", True)


def test_a_silent_gateway_is_named_only_if_a_peer_cannot_be_reached(health):
    def line(probes):
        facts = host(2, probes=probes, silent_gateway="10.0.0.200")
        return health((0, facts), (10, facts), packets=())

    assert line({1: "unreachable"}).startswith("unknown: the gateway of server node2, 10.0.0.200, answers no")
    assert "gateway" not in line({})
