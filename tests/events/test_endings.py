"""On real clusters, no command drops a fault, or claims more about its end than the capture shows."""

from types import SimpleNamespace

import pytest

from raft_dissect.cluster.facts import Absence, Unreached
from raft_dissect.cluster.timing import timing
from raft_dissect.diagnosis.confirmation import return_ns
from raft_dissect.values import Place
from tests.drills.stored import Diagnosed
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def kinds(output, event):
    return [record.get("kind") for record in output.events if record["event"] == event]


def test_an_exit_whose_restart_would_not_show_is_not_resolved():
    printed = run("events", str(TEST_DATA / "reported" / "sole-member-exit.pcapng.xz")).out
    assert "last seen: Server 10.77.0.1 was down" in printed
    assert "resolved:" not in printed


def test_a_finding_that_only_loses_its_evidence_may_continue():
    """A server reaches the capturing follower for a moment, while another host claims its address."""
    events = Diagnosed(25024, "at1.wire.whole").events
    assert [event["may_continue"] for event in events if event["event"] == "finding_ended"] == [True]


def test_a_member_that_may_have_lost_its_address_keeps_reporting_the_lost_contact():
    output = Diagnosed(25010, "at4.process+wire.late")
    assert [finding["kind"] for finding in output.alarms if not finding["ended"]] == ["peers_down"]


@pytest.mark.parametrize(
    ("seed", "view"), [(26160, "at3.wire.arrival9"), (29150, "at3.wire.late")], ids=["address", "partition"]
)
def test_a_server_that_sends_but_cannot_be_reached_is_not_back(seed, view):
    output = Diagnosed(seed, view)
    assert kinds(output, "server_missing")
    assert kinds(output, "server_back") == []


def test_a_packet_from_behind_a_partition_does_not_resolve_the_lost_contact():
    events = Diagnosed(26050, "at1.wire.late").events
    assert {event["event"] for event in events} & {"finding_begun", "finding_ended"} == {"finding_begun"}


def test_a_lost_leader_is_not_resolved_while_none_is_visible():
    """The leader and the capturing voter get SIGSTOP, and stay stopped."""
    stem = TEST_DATA / "reported" / "two-hung-voters"
    events = run("events", "--members", f"{stem}.yaml", f"{stem}.pcap.xz").out
    assert "No leader" in events
    assert "resolved" not in events


def test_slow_timers_do_not_make_a_follower_healthy_that_acknowledges_nothing():
    assert Diagnosed(27155, "at2.wire.arrival9").health["state"] == "degraded"


def test_a_hung_leader_stays_hung_after_its_successor_has_resolved_the_outage():
    output = Diagnosed("0126", "at2.wire.whole")
    assert sorted(kinds(output, "finding_begun")) == ["no_leader", "silent_follower"]
    ended = [(event["kind"], event["may_continue"]) for event in output.events if event["event"] == "finding_ended"]
    assert ended == [("no_leader", False)]


def test_a_follower_does_not_recover_because_its_leader_reconnects():
    output = Diagnosed(27155, "at2.process.late")
    assert (kinds(output, "finding_begun"), kinds(output, "finding_ended")) == (["server_unresponsive"], [])


def test_two_unreachable_voters_are_an_outage_but_prove_no_lost_quorum():
    output = Diagnosed(27133, "at1.wire.late")
    assert kinds(output, "finding_begun")[0] == "peers_down"
    assert not [record for record in output.events if record["event"].startswith("quorum")]


@pytest.mark.parametrize(("seed", "view"), [(25010, "at4.process.whole"), (26131, "at2.process.late")])
def test_a_traced_member_that_lost_its_address_keeps_reporting_the_lost_contact(seed, view):
    assert [(found["kind"], found["ended"]) for found in Diagnosed(seed, view).alarms] == [("peers_down", None)]


@pytest.mark.parametrize(
    ("seed", "view"), [(26042, "at3.process+wire.late"), (27125, "at2.process.whole"), (29142, "at2.process+wire.late")]
)
def test_vote_requests_from_behind_a_firewall_are_no_recovery(seed, view):
    output = Diagnosed(seed, view)
    assert kinds(output, "finding_begun")
    assert kinds(output, "server_back") == []
    assert all(event.get("superseded_by") for event in output.events if event["event"] == "finding_ended")


def test_vote_requests_after_a_silence_show_that_a_demoted_server_is_back():
    output = Diagnosed(29012, "at3.process.late")
    assert kinds(output, "server_back") == ["unresponsive"]
    assert all(found["ended"] for found in output.alarms)


def test_a_server_whose_silence_lost_its_evidence_is_back_once_it_follows_the_leader():
    assert kinds(Diagnosed(41705, "at1.process.late"), "server_back") == ["unresponsive"]


def test_restarts_one_after_another_lose_no_quorum_because_a_follower_sees_a_return_late():
    output = Diagnosed(31133, "at6.wire.whole")
    assert kinds(output, "server_back").count("down") == 3
    assert "no_quorum" not in kinds(output, "finding_begun")


def test_a_spare_that_refused_a_traced_leader_once_may_be_back():
    printed = run("events", str(TEST_DATA / "reported" / "spare-refused-once.pcapng.xz")).out
    assert "last seen: Server fd77::4 was down" in printed


def test_a_packet_from_a_host_that_still_acknowledges_nothing_resolves_nothing():
    events = Diagnosed(31032, "at1.wire.late").events
    assert [event["superseded_by"] for event in events if event["event"] == "finding_ended"] == ["partition"]


def test_a_server_that_connects_from_another_address_is_not_back_while_its_own_refuses():
    capture = str(TEST_DATA / "reported" / "connects-from-elsewhere.pcapng.xz")
    assert "is back" not in run("events", capture).out
    assert run("health", capture).out.startswith("degraded")


def test_a_restart_loop_lasts_while_the_servers_sessions_keep_ending():
    output = Diagnosed(27051, "at2.wire.whole")
    assert (kinds(output, "finding_begun"), kinds(output, "finding_ended")) == (["restart_loop"], [])


def test_a_restart_loop_that_a_follower_no_longer_sees_may_continue():
    (finding,) = Diagnosed(29002, "at4.wire.late").alarms
    assert (finding["kind"], finding["may_continue"]) == ("restart_loop", True)


@pytest.mark.parametrize(("seed", "view"), [(36234, "at5.process.whole"), (36518, "at1.process.whole")])
def test_a_follower_that_only_requests_votes_has_not_returned(seed, view):
    """An MTU mismatch blocks the leader's connection until the end of the trace."""
    output = Diagnosed(seed, view)
    assert kinds(output, "follower_returned") == kinds(output, "finding_ended") == []
    assert ["asks for votes" in finding["text"] for finding in output.alarms] == [True]


def test_the_first_heartbeats_of_a_leader_with_slow_timers_are_no_silence():
    assert kinds(Diagnosed(36518, "at1.process.whole"), "leader_ended") == []


def test_a_keep_alive_that_follows_a_retransmission_does_not_end_a_partition():
    """The capturing host drops all packets from 10.77.0.3 until the end, and so does that host in return."""
    printed = run("events", str(TEST_DATA / "services" / "keep-alive-in-partition.pcapng.xz")).out
    assert "warning: Network partition" in printed
    assert "resolved: Network partition" not in printed


def test_one_packet_does_not_bring_back_a_server_to_which_connections_keep_timing_out():
    """Server 3 is partitioned from this stand-by throughout. One of its segments arrives after 11 s."""
    assert "server_back" not in [record["event"] for record in Diagnosed(37238, "at2.wire.late").events]


@pytest.mark.parametrize(("election_timeout_seconds", "wait_seconds"), [(3, 17), (30, 61)])
def test_a_return_after_timeouts_awaits_both_tcp_and_two_election_timeouts(election_timeout_seconds, wait_seconds):
    """TCP retries within 14 s, and has failed 3 s later. A candidate requests votes within two timeouts and 1 s."""
    begun, ended = Place(0, 1), Place(10**10, 2)
    lost = Unreached("a", "b", "unanswered", "b:9000", 3, begun, begun, None, False, None, None, None, None)
    facts = SimpleNamespace(unreached=[lost], timing=timing(election_timeout_seconds))
    absence = Absence("b", "unresponsive", begun, begun, ended, None, "silence", None, ())
    assert return_ns(absence, facts) == wait_seconds * 10**9


def test_a_quorum_is_not_restored_when_a_missing_voter_gets_another_explanation():
    records = run("events", "--json", str(TEST_DATA / "services/candidate-out-of-files.pcapng.xz")).records
    assert [record["event"] for record in records if record["event"].startswith("quorum")] == ["quorum_lost"]
