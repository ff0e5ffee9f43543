"""Partitions in the network that leave several members on each side, as `health --write` recorded them.

In `split`, voter 10.77.0.3 and the stand-bys .4 and .5 are on a switch of their own. Voters .1 and .2 keep their
leader, and their writes succeed. In `split.former-leader`, LXD's node1 reaches only the stand-bys, and node2 leads.
"""

import pytest

from tests.support.build import rewriting
from tests.support.build.hosts import host, write_inspected
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

FIVE = (*("voter",) * 3, "standby", "standby")
MINORITY = ("split.voter", "split.standby", "split.probed", "split.former-leader")


def output(command, name):
    return " ".join(run(command, str(TEST_DATA / f"services/{name}.pcapng.xz")).out.split())


@pytest.mark.parametrize("name", MINORITY)
def test_the_smaller_side_does_not_claim_that_the_cluster_has_no_leader(name):
    assert output("health", name).startswith("unknown: ")
    assert "No leader for" not in output("report", name)


@pytest.mark.parametrize("name", MINORITY)
def test_the_smaller_side_is_warned_against_a_recovery(name):
    line = output("health", name)
    assert "force no recovery until you know that they are off" in line
    assert "says `no leader`" not in line  # its own stand-bys would have confirmed that


@pytest.mark.parametrize(
    ("first", "second", "state"),
    [
        ("refused", "refused", "no leader"),
        ("unreachable", "unreachable", "unknown"),
        ("timeout", "rejected", "unknown"),
    ],
)
def test_only_voters_that_are_seen_to_be_stopped_prove_that_quorum_is_lost(tmp_path, first, second, state):
    line = run("health", write_inspected(tmp_path, host(3, FIVE, probes={1: first, 2: second}))).out
    assert line.startswith(state)
    assert ("force no recovery" in line) == (state == "unknown")


@pytest.mark.parametrize("name", ["split.leader", "split.leader.probed"])
def test_the_leader_names_the_smaller_side_as_one_group(name):
    group = "servers 10.77.0.3, 10.77.0.4 and 10.77.0.5 are unreachable at the same time: check first what they share"
    assert group in output("health", name)


def test_a_failed_probe_of_a_leader_that_another_voter_follows_implicates_the_path():
    """The switch drops the packets between leader 10.77.0.1 and 10.77.0.3. Both reach 10.77.0.2."""
    line = output("health", "one-path-blocked.probed")
    assert "between server 10.77.0.3 and server 10.77.0.1, because server 10.77.0.2 can be reached" in line
    assert "run `health` on server 10.77.0.2 to confirm" in line
    assert "its host" not in line


@pytest.mark.parametrize("name", ["split-by-resets", "split-by-resets.probed"])
def test_resets_from_the_router_between_two_sites_prove_no_stop_and_no_lost_quorum(name):
    """The router resets all connections between 10.77.3.3 or 10.77.4.4 and the other three members."""
    line = output("health", name)
    assert line.startswith("unknown: ")
    assert "a router seems to send the resets" in line
    assert "force no recovery" in line
    assert "start" not in line


def test_a_leader_whose_heartbeats_arrive_is_not_suspected_when_new_connections_to_it_time_out():
    """The router drops the SYNs from this stand-by to the other site."""
    line = output("health", "site-drops-syns.probed")
    assert "server 10.77.1.1 cannot be reached from server 10.77.4.4: check the firewalls between them" in line
    assert "together" not in line


def test_a_voter_with_old_roles_does_not_take_one_refusal_and_one_timeout_for_a_lost_quorum():
    """Voters 10.77.0.3 and .2 were replaced by .4 and .5, and then cut off. The second one is stopped."""
    assert output("health", "split.old-roles").startswith("unknown: ")


def test_a_stopped_voter_on_the_smaller_side_does_not_call_quorum_probably_lost(tmp_path):
    facts = host(3, FIVE[:4], probes={1: "unreachable", 2: "timeout", 3: "refused"}, process=None)
    line = run("health", write_inspected(tmp_path, facts)).out
    assert "its host cannot reach servers node1 and node2" in line
    assert "force no recovery" in line
    assert "probably lost" not in line


def test_voters_whose_vote_requests_arrive_are_not_suspected_of_being_off():
    """The firewalls of 10.77.0.2 and .3 drop the packets for their ports, so that no voter gets a response."""
    line = output("health", "two-firewalls.probed")
    assert "although their vote requests arrive; check the firewalls on the hosts of servers 10.77.0.2 and" in line
    assert "behind a partition" not in line


def test_candidates_without_a_known_previous_leader_are_not_referred_to_its_log():
    line = output("health", "two-firewalls")
    assert line.startswith("no leader: ")
    assert "check that the voters can connect to each other" in line


def test_a_tcpdump_with_only_the_clients_of_the_smaller_side_names_the_addresses_that_do_not_reply():
    """Voter 10.77.0.4 and stand-by .3 were cut off from voters .1 and .2 before the capture."""
    line = run("health", str(TEST_DATA / "reported/split-without-raft.pcap.xz")).out
    assert "for 10.77.0.1 and 10.77.0.2 get no reply" in line


def test_a_link_without_loss_clears_the_interface_of_the_leader():
    """The router drops 20 % of the packets between leader 10.77.1.1 or 10.77.4.4 and the other three members."""
    line = output("health", "lossy-site")
    assert "but not server 10.77.4.4: check the path that the lossy links share" in line
    assert "interface" not in line


def test_loss_is_not_taken_for_a_slow_disk_before_its_rate_can_be_measured(tmp_path):
    """In the first 6.9 s, retransmissions delay four writes to 10.77.3.3. All disks are equally fast."""
    blocks = rewriting.read(TEST_DATA / "services/lossy-site.pcapng.xz")
    first = rewriting.prefix(blocks, rewriting.span(blocks)[0] + 6_900_000_000)
    path = str(rewriting.write(first, tmp_path / "first.pcapng"))
    assert "Packet loss between" in run("report", path).out
    assert "slow to persist" not in run("report", path).out
    assert "disk" not in run("health", path).out


def test_a_stand_by_is_not_faulty_while_the_leader_backs_off_after_a_partition():
    """Leader 10.77.0.5 was cut off for 21 s, until 5 s before the end. Stand-by 10.77.0.4 has no fault."""
    report = output("report", "standby-after-partition")
    assert "to server 10.77.0.5 got no response" in report
    assert "receives no Raft messages" not in report
