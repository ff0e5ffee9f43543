"""Every outage is reported, and stays reported after it has ended."""

import json

import pytest

from tests.support.build.absences import facts, missing, refused, without_server_2
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.build.transformations import by_time
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def written(path, script, *others, is_encrypted=False):
    packets = sealed(script.packets(), None, Sealing(TLS_1_3)) if is_encrypted else script.packets()
    path.write_bytes(pcap(*by_time([*packets, *sent_at(*others)])))
    return str(path)


def alarms(*arguments):
    findings = json.loads(run("report", "--json", *arguments).out)["findings"]
    return [(found["kind"], found["text"]) for found in findings if found["severity"] != "note"]


def refusals(first, last, *, by, to=1):
    return [attempt for peer in by for attempt in refused(*range(first, last, 500), by=peer, to=to)]


def member_list(path, voters, standbys=()):
    roles = dict.fromkeys(voters, 0) | dict.fromkeys(standbys, 1)
    path.write_text("".join(f"- Address: 10.0.0.{n}:9001\n  ID: {n}\n  Role: {role}\n" for n, role in roles.items()))
    return str(path)


def without_both_followers():
    """Server 2 is killed at 3 s, and server 3 at 5 s."""
    return without_server_2(beat(Script(), 0, 3000, 2, 3).at(3000).kill(2), 3000, 5000).at(5000).kill(3)


def test_a_quorum_that_is_lost_for_two_seconds_is_a_warning(tmp_path):
    script = beat(without_both_followers(), 7000, 11_000, 2, 3)
    file = written(tmp_path / "short.pcap", script, *refusals(3200, 7000, by=[2]), *refusals(5200, 7000, by=[3]))
    assert alarms(file) == [
        ("no_quorum", "No quorum for 2 s: servers 2 and 3 were down. The leader could not commit writes.")
    ]
    assert run("health", file).code == 0


def test_followers_that_restart_one_after_the_other_keep_the_quorum(tmp_path):
    script = beat(Script(), 0, 3000, 2, 3)
    for victim, other, first in ((2, 3, 3000), (3, 2, 7000)):
        script.at(first).kill(victim)
        for time in range(first, first + 2000, 100):
            script.at(time).append(1, other, 2, (1, 1)).result(other, 1, 2, 1)
        beat(script, first + 2000, first + 4000, 2, 3)
    attempts = [*refusals(3200, 5000, by=[2]), *refusals(7200, 9000, by=[3])]
    assert alarms(written(tmp_path / "rolling.pcap", script, *attempts)) == []


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_long_outage_is_still_reported_after_the_recovery(tmp_path, is_encrypted):
    """Server 1 steps down, and is elected again when its followers return."""
    script = without_both_followers()
    for time in range(23_000, 28_000, 100):
        for follower in (2, 3):
            script.at(time).append(1, follower, 3, (1, 1)).result(follower, 1, 3, 1)
    attempts = [*refusals(3200, 23_000, by=[2]), *refusals(5200, 23_000, by=[3])]
    file = written(tmp_path / "long.pcap", script, *attempts, is_encrypted=is_encrypted)
    kind, text = alarms(file)[0]
    assert kind == "no_leader"
    assert "18.1 s" in text
    assert "were down" in text


@pytest.mark.parametrize(("down", "state"), [((1, 2), "no_leader"), ((1, 4), "unknown")])
def test_refusals_by_most_listed_voters_mean_no_leader_without_any_raft_traffic(tmp_path, down, state):
    file = written(tmp_path / "late.pcap", Script(), *refusals(0, 5000, by=down, to=3))
    members = member_list(tmp_path / "cluster.yaml", voters=(1, 2, 3), standbys=(4, 5))
    assert json.loads(run("health", "--json", "--members", members, file).out)["state"] == state


@pytest.mark.parametrize(("pause", "kinds"), [(1000, []), (5000, ["leader_silent"]), (15_000, ["peers_down"])])
def test_a_follower_reports_a_pause_in_the_heartbeats(tmp_path, pause, kinds):
    script = Script()
    for time in (*range(0, 6000, 500), *range(5500 + pause, 28_000, 500)):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    members = member_list(tmp_path / "cluster.yaml", voters=(1, 2, 3))
    file = written(tmp_path / "pause.pcap", script, is_encrypted=True)
    assert [kind for kind, _ in alarms("--members", members, file)] == kinds


def taken_over(path, *, interval, pause, until, attempts=(), is_encrypted=False):
    """Write a capture at server 2, whose leader is server 1 for 6 s, and server 3 after a pause."""
    script = Script()
    for time in range(0, 6001, interval):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    if attempts:
        script.at(6100).kill(1)
    for time in range(6000 + pause, until, interval):
        script.at(time).append(3, 2, 3, (1, 1)).result(2, 3, 3, 1)
    return written(path, script, *attempts, is_encrypted=is_encrypted)


@pytest.mark.parametrize(("until", "is_blamed"), [(36_000, False), (60_000, True)])
def test_after_a_silence_of_all_hosts_each_peer_gets_time_to_reconnect(tmp_path, until, is_blamed):
    """Server 2 has no route for 20 s. TCP's backoff can delay a peer for as long again."""
    file = taken_over(tmp_path / "unrouted.pcap", interval=500, pause=20_000, until=until, is_encrypted=True)
    kinds = {kind for kind, _ in alarms(file)}
    assert kinds == {"server_unresponsive" if is_blamed else "peers_down"}


def test_a_leader_whose_route_has_returned_does_not_blame_its_last_follower(tmp_path):
    script = beat(beat(Script(), 0, 6000, 2, 3), 24_000, 33_000, 3)
    assert {kind for kind, _ in alarms(written(tmp_path / "leader.pcap", script, is_encrypted=True))} == {"peers_down"}


@pytest.mark.parametrize(("pause", "kinds"), [(200, []), (2000, ["leader_silent"])])
def test_with_fast_timers_a_short_stall_that_costs_the_leadership_is_reported(tmp_path, pause, kinds):
    file = taken_over(tmp_path / "fast.pcap", interval=75, pause=pause, until=12_000)
    assert [kind for kind, _ in alarms(file)] == kinds


@pytest.mark.parametrize(("tried_until", "is_down"), [(9000, False), (40_000, True)])
def test_a_server_counts_as_down_only_while_it_is_still_tried(tmp_path, tried_until, is_down):
    attempts = refusals(6200, tried_until, by=[1], to=2)
    file = taken_over(tmp_path / "follower.pcap", interval=500, pause=3000, until=40_000, attempts=attempts)
    (text,) = [text for kind, text in alarms(file) if kind == "server_down"]
    assert ("has been down" in text, "cannot show whether it is back" in text) == (is_down, not is_down)


def test_a_stand_by_reports_its_hung_leader_although_it_starts_no_election():
    """`--process` at the second member of LXD. The first one gets SIGSTOP for 23 s."""
    ((kind, text),) = alarms(str(TEST_DATA / "reported" / "standby-of-hung-leader.pcapng.xz"))
    assert kind == "leader_silent"
    assert "for 23 s" in text


def test_a_clock_that_jumps_forward_at_a_follower_is_no_pause_of_its_leader(tmp_path):
    script = Script().request_vote(3, 2, 2, pre=1).vote(2, 3, 2, 0, pre=1)  # this shows the capture point
    for time in (*range(500, 9000, 500), *range(3_609_000, 3_615_000, 500)):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    assert alarms(written(tmp_path / "jump.pcap", script)) == []


def test_a_leader_that_kept_sending_entries_is_not_called_silent():
    """go-dqlite with a latency setting of 700 ms: tshark shows no pause of more than 1.9 s from the leader."""
    events = run("events", "--json", str(TEST_DATA / "reported" / "slow-timers-under-load.wire.pcap.xz")).records
    assert {event["event"] for event in events} == {"leader_estimated"}


def test_an_outage_lasts_until_the_returned_voters_have_elected_a_leader():
    """The leader lost both followers for 50 s, and the capture ends 3 s after one of them is plugged in again."""
    (file,) = (TEST_DATA / "drills").glob("0101-*/at1.wire.pcap.gz")
    assert alarms(str(file))[0][0] == "no_leader"
    assert "wait for the next election" in run("health", str(file)).out


def test_an_outage_does_not_begin_with_a_connection_that_the_peers_exit_closed():
    """Leader 1 stops at 3 s, and server 2 closes its own connection to it. Server 2 stops only at 11 s."""
    script = beat(Script(), 0, 3000, 2, 3).at(3000).kill(1)
    found = facts(script, *refusals(3200, 6000, by=[1], to=3), *refusals(11_000, 15_000, by=[2]))
    assert (2, "down", 11_000, None) in missing(found)


def restarted(path, *kills, until):
    """Server 2 is down for two seconds after each kill."""
    script, since, attempts = Script(), 0, []
    for kill in kills:
        back = min(kill + 2000, until)
        without_server_2(beat(script, since, kill, 2, 3).at(kill).kill(2), kill, back)
        since, attempts = back, [*attempts, *range(kill + 200, back, 500)]
    return written(path, beat(script, since, until, 2, 3), *refused(*attempts))


@pytest.mark.parametrize(
    ("kills", "until", "state"),
    [
        ([3000], 8000, "healthy"),
        ([3000], 3600, "unknown"),
        ([3000, 8000], 13_000, "unknown"),
        ([3000, 8000], 21_000, "healthy"),
    ],
)
def test_a_voter_that_has_just_stopped_or_restarted_twice_is_not_healthy(tmp_path, kills, until, state):
    file = restarted(tmp_path / "restarts.pcap", *kills, until=until)
    assert json.loads(run("health", "--json", file).out)["state"] == state


def test_a_leader_with_slow_timers_does_not_go_silent_whenever_a_follower_exits():
    """One server leads throughout, with a heartbeat every 3 s. The first heartbeats only measure that interval."""
    events = run("events", "--json", str(next(TEST_DATA.glob("drills/15209-*/at1.wire.late.pcap.xz")))).records
    measured_ns = events[0]["time_ns"] + 10_000_000_000
    assert not [event for event in events if event["event"] == "leader_ended" and event["time_ns"] > measured_ns]


def test_a_follower_that_serves_a_client_but_never_responds_to_its_leader_is_still_missing():
    """The path to member 4 loses large packets throughout. Its election timeout is 30 s."""
    line = run("health", str(TEST_DATA / "reported" / "mtu-under-slow-timers.pcapng.xz")).out
    assert "server 10.77.0.4 is unresponsive" in line


def test_the_vote_requests_of_a_listed_spare_are_no_outage():
    """At a follower. Member 7 is healthy, but was demoted before the capture."""
    assert not alarms(str(TEST_DATA / "reported" / "spare-requests-votes.pcap.xz"))


def test_a_survivor_names_its_peers_although_a_vanished_one_slows_its_attempts():
    """10.77.0.2 is unplugged, and 10.77.0.3 killed. Each round waits 3 s for ARP, which leaves seven refusals."""
    line = run("health", str(TEST_DATA / "reported" / "one-gone-one-down.pcap.xz")).out
    assert "server 10.77.0.3 is down, and 10.77.0.2, which may be a member, is unreachable" in line


def test_the_history_that_a_new_standby_receives_does_not_read_as_a_loss_of_voters():
    lines = run("events", str(next(TEST_DATA.glob("drills/43139-*/*.xz")))).out
    assert "  earlier configuration at index 1 (bootstrap)" in lines
    assert "  configuration at index 88 (a server was promoted)" in lines


def test_a_leader_that_answers_a_demoted_member_has_not_stalled():
    """In TLS at fd77::2, which was a spare for 4.5 s. The leader answered each of its vote requests at once."""
    assert alarms(str(TEST_DATA / "reported" / "briefly-a-spare.pcap.xz")) == []


def test_an_outage_stays_reported_if_the_demotion_comes_before_a_slow_election_timeout():
    """The leader loses its route to 10.77.0.1, and demotes it after 8 s. The election timeout is 10.5 s."""
    ((kind, text),) = alarms(str(TEST_DATA / "reported" / "demoted-with-slow-timers.pcap.xz"))
    assert kind == "server_unresponsive"
    assert "was unresponsive for at least 8 s" in text


def test_health_mentions_a_demoted_member_that_was_not_seen_to_return():
    """Its replacement has restored the fault tolerance, and the leader no longer sends to it."""
    line = run("health", str(TEST_DATA / "reported" / "demoted-with-slow-timers.pcap.xz")).out
    assert line.startswith("healthy")
    assert "server 10.77.0.1 was unresponsive for at least 8 s" in line
