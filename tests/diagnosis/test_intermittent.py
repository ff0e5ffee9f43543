"""Trouble that comes and goes rules out `healthy`, even if the check ends in a quiet moment. Server 1 leads."""

import re
from itertools import product

import pytest

from raft_dissect import analyze
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.cluster.facts import LinkFault
from raft_dissect.commands.expectations import awaits_election, awaits_outage
from raft_dissect.diagnosis.blocked import blocked_links
from raft_dissect.results.condition import conditions
from raft_dissect.values import Place
from raft_dissect.values.host import Load, PeerHistory, SnapshotTimes
from tests.support.build.absences import refused, without_server_2
from tests.support.build.client_scripts import A, timed
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, THREE, host, inspected, write_inspected
from tests.support.build.packets import START, Address, Connection
from tests.support.build.scripts import PORT, Script, address
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.build.workloads import Client, heartbeats
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def _traffic(seconds, silent, followers):
    """Heartbeats every 500 ms. In the seconds of `silent`, only `followers` get them and respond."""
    script = Script()
    for time in range(0, seconds * 1000, 500):
        is_silent = time // 1000 in silent
        for follower in (2, 3) if followers or not is_silent else ():
            script.at(time).append(1, follower, 2, (1, 1))
            if follower in followers or not is_silent:
                script.result(follower, 1, 2, 1)
    return script


def _health(folder, starts, length, seconds, followers):
    silent = {start + second for start in starts for second in range(length)}
    return run("health", write_inspected(folder, host(1), _traffic(seconds, silent, followers).packets(), seconds))


@pytest.mark.parametrize(
    ("starts", "seconds", "code"),
    [((5, 25, 45), 70, 10), ((25, 45), 70, 0), ((5, 25, 45), 95, 0)],
    ids=["three times", "twice", "two more would have followed"],
)
def test_a_voter_that_keeps_hanging_degrades_the_cluster(tmp_path, starts, seconds, code):
    done = _health(tmp_path, starts, 7, seconds, followers=(3,))
    assert (done.code, "server node2 keeps going missing (3 times in 47" in done.out) == (code, code == 10)


@pytest.mark.parametrize(("starts", "code"), [((5, 25, 45), 12), ((25, 45), 0)], ids=["three times", "twice"])
def test_a_leader_that_keeps_pausing_is_in_doubt(tmp_path, starts, code):
    done = _health(tmp_path, starts, 2, 65, followers=())
    assert (done.code, "its heartbeats paused for up to 2.5 s" in done.out) == (code, code == 12)


def _late_responses():
    """Server 2 responds to its heartbeats only every 2 s, to four at a time, while its host keeps sending ACKs."""
    script = Script()
    for time in range(0, 20_001, 500):
        script.at(time).append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
        for _ in range(min(4, 1 + time) if time % 2000 == 0 else 0):
            script.result(2, 1, 2, 1)
    other = Connection(Address("10.0.0.1", 50_000), Address("10.0.0.2", 22))
    return numbered(by_time([*script.packets(), *sent_at(*((ms, other.ack(0)) for ms in range(0, 20_000, 500)))]))


@pytest.mark.parametrize(("waiting_percent", "code"), [(10, 10), (60, 12)])
@pytest.mark.parametrize(
    "packets", [_traffic(20, range(14, 20), (3,)).packets(), _late_responses()], ids=["silent", "stalling"]
)
def test_a_leader_that_is_short_of_cpu_time_blames_no_silent_follower(tmp_path, packets, waiting_percent, code):
    facts = host(1, process=RUNNING._replace(load=Load(waiting_percent=waiting_percent)))
    done = run("health", write_inspected(tmp_path, facts, packets, 20))
    assert (done.code, "check its CPU quota" in done.out) == (code, code == 12)


@pytest.mark.parametrize(("pause_ms", "code"), [(1300, 0), (1700, 12)])
def test_a_leader_that_has_paused_for_three_heartbeat_intervals_is_in_doubt(tmp_path, pause_ms, code):
    script = Script()
    for time in (*range(0, 15_001, 500), *range(15_000 + pause_ms, 20_000, 500)):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    done = run("health", write_inspected(tmp_path, host(1), script.packets(), 20))
    assert (done.code, "its heartbeats paused for up to 1.7 s" in done.out) == (code, code == 12)


def test_a_paused_follower_does_not_blame_its_leader_for_the_heartbeats_that_it_did_not_read():
    """10.77.0.3 is stopped for 7 s at a time."""
    line = run("health", str(TEST_DATA / "services/paused-follower.repeatedly.pcapng.xz")).out
    assert line.startswith("unknown: server 10.77.0.3 is paused")
    assert "no heartbeats from leader" not in line


@pytest.mark.parametrize(
    ("start", "followers", "words"),
    [(15, (3,), "server node2 sent no response for 2.5 s"), (15, (4,), "several voters sent no"), (5, (3,), "healthy")],
    ids=["one voter", "both", "settled"],
)
def test_a_voter_that_has_just_paused_leaves_the_state_in_doubt(tmp_path, start, followers, words):
    """The leader keeps sending. Two seconds are too short for an absence, but a short check sees only one pause."""
    done = _health(tmp_path, (start,), 2, 20, followers)
    assert (done.code, words in done.out) == (0 if words == "healthy" else 12, True)


@pytest.mark.parametrize(("starts", "code"), [((5, 25, 45), 12), ((25, 45), 0)], ids=["three times", "twice"])
def test_a_voter_that_keeps_pausing_briefly_is_in_doubt_between_its_pauses(tmp_path, starts, code):
    done = _health(tmp_path, starts, 2, 62, followers=(3,))
    assert (done.code, "server node2 keeps pausing its responses, for up to 2.5 s" in done.out) == (code, code == 12)


def test_a_voter_that_falls_silent_at_the_end_has_not_been_unheard_throughout(tmp_path):
    """Its last response is 2.5 s old: too long ago to count as following, and too recent for a hang."""
    script = _traffic(20, (), (3,))
    for time in range(20_000, 22_500, 500):
        script.at(time).append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    done = run("health", write_inspected(tmp_path, host(1), script.packets(), 22))
    assert (done.code, "server node2 sent no response for 2.5 s" in done.out) == (12, True), done.out


def test_a_follower_names_the_leader_whose_heartbeats_have_just_stopped(tmp_path):
    script = Script()
    for time in range(0, 5500, 500):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    line = run("health", write_inspected(tmp_path, host(2), script.packets(), 7)).out
    assert line.startswith("unknown: no heartbeat from the last leader (server node1) has been seen for 2 s"), line


def test_a_carrier_that_returns_after_the_last_inspection_was_still_lost(tmp_path):
    """The traffic before and after the outage does not show that the inspection was wrong."""
    look = inspected(host(1, unrouted=(address(2), address(3)), lacks_carrier=True), 7)
    packets = _traffic(11, range(5, 8), ()).packets()
    at = next(index for index, packet in enumerate(packets) if packet.time_ns > START + 7 * SECOND)
    file = tmp_path / "at1.pcapng"
    file.write_bytes(b"".join(pcapng_file([inspected(host(1)), *packets[:at], look, *packets[at:]], 1)))
    assert "server node1 had no carrier" in run("health", str(file)).out


def test_a_follower_that_lost_its_carrier_does_not_suspect_the_leader(tmp_path):
    script = Script()
    for time in (*range(0, 5000, 500), 9000, *range(13_000, 16_000, 500)):
        if time != 9000:  # the follower's own packet shows that the capture kept running
            script.at(time).append(1, 2, 2, (1, 1))
        script.at(time + 1).result(2, 1, 2, 1)
    down = host(2, unrouted=(address(1), address(3)), lacks_carrier=True)
    looks = [inspected(host(2)), inspected(down, 7), inspected(host(2), 12.9)]
    file = tmp_path / "at2.pcapng"
    timeline = sorted([*script.packets(), *looks], key=lambda item: getattr(item, "place", item).time_ns)
    file.write_bytes(b"".join(pcapng_file(timeline, 1)))
    line = run("health", str(file)).out
    assert ("server node2 had no carrier" in line, "no heartbeats from leader" in line) == (True, False), line


def test_a_follower_does_not_take_its_own_outages_for_pauses_of_the_leader(tmp_path):
    script = Script()
    for second in (second for second in range(65) if second % 20 not in (5, 6)):
        script.at(1000 * second).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
        script.at(1000 * second + 500).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    assert "paused" not in run("health", write_inspected(tmp_path, host(2), script.packets(), 65)).out


@pytest.mark.parametrize(
    ("stops", "code", "words"),
    [((1, 66, 131), 10, "node2 keeps going missing (3 times in 2 min 11 s)"), ((66,), 0, "node2 restarted")],
    ids=["three times", "once"],
)
def test_restarts_are_named_even_if_they_are_too_rare_for_a_restart_loop(tmp_path, stops, code, words):
    script, refusals, since = Script(), [], 0
    for stop in (1000 * second for second in stops):
        without_server_2(beat(script, since, stop, 2, 3).at(stop).kill(2), stop, since := stop + 1000)
        refusals += sent_at(*refused(stop + 500))
    packets = numbered(by_time([*beat(script, since, 150_000, 2, 3).packets(), *refusals]))
    done = run("health", write_inspected(tmp_path, host(1), packets, 150))
    assert (done.code, words in done.out) == (code, True)


def test_packets_that_a_switch_floods_while_a_host_is_unplugged_prove_no_firewall():
    """At an LXD follower. The other follower is unplugged for 6 s every 35 s, and only then are its packets flooded."""
    findings = analyze(TEST_DATA / "reported/flapping-link-overheard.pcap.xz").findings
    assert "firewall" not in [finding.kind for finding in findings]


def test_a_follower_does_not_call_servers_unreachable_long_after_the_last_overheard_attempt():
    """The leader reaches the stand-bys again after 10 s. The switch then stops flooding their packets."""
    report = analyze(TEST_DATA / "reported/overheard-until-back.pcap.xz")
    assert [(found.kind, found.may_continue) for found in report.findings if found.ended] == [("server_gone", True)] * 2
    assert conditions(report)[0].state == "unknown"


def test_the_time_between_two_outages_of_a_link_is_not_counted_as_blocked():
    def blocked(first, last):
        begun, ended = (Place(START + second * SECOND, second) for second in (first, last))
        return LinkFault(1, 2, "blocked", begun, ended, ended, 5)

    facts = _traffic(60, (), ()).facts()._replace(link_faults=(blocked(5, 12), blocked(40, 46)))
    (finding,) = blocked_links(facts)
    assert "not acknowledged for 6 s (the latest of 2 outages)" in finding.text


def _writes(seconds, slow):
    """A client writes every 4 s. The writes that begin at the seconds in `slow` take 2 s."""
    leader, *followers = (Address(f"10.0.0.{number}", PORT) for number in (1, 2, 3))
    client = Client(A, leader)
    for second in range(1, seconds, 4):
        client.execute(1000 * second, "INSERT INTO t VALUES (1)", took_ms=2000 if second in slow else 1)
    return timed(*heartbeats(1000 * seconds, leader=leader, followers=followers), *client.frames)


@pytest.mark.parametrize(("slow", "code"), [((5, 25, 45), 12), ((25, 45), 0)], ids=["three times", "twice"])
def test_writes_that_keep_stalling_are_in_doubt(tmp_path, slow, code):
    done = run("health", write_inspected(tmp_path, host(1), _writes(65, slow), 65))
    assert (done.code, "several recent writes stalled for up to 2 s" in done.out) == (code, code == 12)


@pytest.mark.parametrize(
    ("write", "interval", "age", "slow", "code"),
    [
        pytest.param(8, 60, 40, (), 12, id="between two snapshots"),
        pytest.param(8, 60, 28, (5,), 12, id="watched, and a write stalled"),
        pytest.param(8, 60, 28, (), 0, id="watched, and no write stalled"),
        pytest.param(1, 10, 9, (5,), 0, id="fast"),
        pytest.param(8, 600, 40, (), 0, id="rare"),
        pytest.param(8, 60, 130, (), 0, id="overdue"),
    ],
)
def test_slow_and_frequent_snapshots_are_in_doubt_until_one_was_harmless(tmp_path, write, interval, age, slow, code):
    """The times are in seconds, and the check lasts 30."""
    process = RUNNING._replace(snapshots=SnapshotTimes(1000 * write, 1000 * interval, 1000 * age))
    done = run("health", write_inspected(tmp_path, host(1, process=process), _writes(30, slow), 30))
    assert (done.code, "server node1 frequently takes 8 s to write a snapshot" in done.out) == (code, code == 12)


_YOUNG = "the Raft connections with server node2 are only 40 s old"
_LOSSY = "server node1 has retransmitted 5 % of the segments on its connections with server node2"


@pytest.mark.parametrize(
    ("age", "retransmissions", "term_seconds", "hints"),
    [
        pytest.param(40, 0, 900, [_YOUNG], id="the peer has reconnected"),
        pytest.param(40, 0, 41, [], id="the election opened the connections"),
        pytest.param(800, 50, 900, [_LOSSY], id="5 % loss"),
        pytest.param(800, 10, 900, [], id="1 % loss"),
    ],
)
def test_the_connections_show_trouble_from_before_the_check(tmp_path, age, retransmissions, term_seconds, hints):
    process = RUNNING._replace(histories=(PeerHistory(address(2), 1000 * age, 1000, retransmissions),))
    file = write_inspected(tmp_path, host(1, process=process, term_seconds=term_seconds), LEADING)
    done, (record,) = run("health", file), run("health", "--json", file).records
    assert (done.code, re.findall(r"; ([^;:]*connections[^;:]*):", done.out)) == (0, hints)
    assert sum("connections" in remark for remark in record["remarks"]) == len(hints)


def test_retransmissions_on_a_slow_path_are_not_reported_as_loss(tmp_path):
    process = RUNNING._replace(histories=(PeerHistory(address(2), 800_000, 1000, 50, round_trip_ms=1000),))
    line = run("health", write_inspected(tmp_path, host(1, process=process), LEADING)).out
    assert "round-trip time from server node1 to server node2 is 1 s" in line
    assert "retransmitted" not in line


@pytest.mark.parametrize(
    ("age", "retransmissions", "seconds", "doubt"),
    [(8, 0, 5, "were opened moments ago"), (600, 60, 5, "may recur"), (600, 60, 15, ""), (600, 0, 5, "")],
    ids=["reconnected", "lossy", "lossy, but watched", "steady"],
)
def test_a_voter_with_trouble_before_the_check_must_work_for_a_while(tmp_path, age, retransmissions, seconds, doubt):
    process = RUNNING._replace(histories=(PeerHistory(address(2), 1000 * age, 1000, retransmissions),))
    done = run(
        "health", write_inspected(tmp_path, host(1, process=process), _traffic(seconds, (), ()).packets(), seconds)
    )
    assert (done.code, doubt in done.out) == (12 if doubt else 0, True)


@pytest.mark.parametrize(
    ("age", "stalled_ms", "seconds", "code", "is_mentioned"),
    [
        pytest.param(600, 6000, 5, 12, True, id="short check"),
        pytest.param(600, 6000, 15, 0, True, id="watched"),
        pytest.param(600, 400, 5, 0, False, id="single losses"),
        pytest.param(86_400, 6000, 5, 0, False, id="in a whole day"),
    ],
)
def test_outages_that_a_busy_connection_survived_are_mentioned(tmp_path, age, stalled_ms, seconds, code, is_mentioned):
    """Its ten retransmissions are far too few to count as packet loss."""
    history = PeerHistory(address(2), 1000 * age, 100_000, 10, stalls=2, stalled_ms=stalled_ms)
    inspection = host(1, process=RUNNING._replace(histories=(history,)))
    done = run("health", write_inspected(tmp_path, inspection, _traffic(seconds, (), ()).packets(), seconds))
    hint = "TCP from server node1 to server node2 has stalled for 6 s since it connected (2 episodes)"
    assert (done.code, hint in done.out, "stalled" in done.out) == (code, is_mentioned, is_mentioned)


def _stalling(folder, at, roles, totals, seconds, age=60):
    """Server 1 and server 2, connected for `age` seconds. `totals` has the stalls at each inspection."""
    history = PeerHistory(address(3 - at), 1000 * age, 1000, 10)
    processes = {
        second: RUNNING._replace(histories=(history._replace(stalls=count, stalled_ms=4000 * count),))
        for second, count in totals.items()
    }
    inspections = [inspected(host(at, roles, process=process), second) for second, process in processes.items()]
    script = Script()
    for time, follower in product(range(0, 1000 * seconds, 500), range(2, len(roles) + 1)):
        script.at(time).append(1, follower, 2, (1, 1)).result(follower, 1, 2, 1)
    items = sorted([*inspections, *script.packets()], key=lambda item: getattr(item, "place", item).time_ns)
    (folder / "stalls.pcapng").write_bytes(b"".join(pcapng_file(items, 1)))
    return str(folder / "stalls.pcapng")


_TWO = "voter", "standby"


@pytest.mark.parametrize(
    ("at", "roles", "totals", "doubt"),
    [
        pytest.param(1, _TWO, {0: 0, 12: 1, 20: 1}, "with server node2 stalled moments ago", id="only voter"),
        pytest.param(2, _TWO, {0: 0, 12: 1, 20: 1}, "with server node1 stalled moments ago", id="its stand-by"),
        pytest.param(1, THREE, {0: 0, 12: 1, 20: 1}, "with server node2 stalled moments ago", id="three voters"),
        pytest.param(1, _TWO, {0: 0, 4: 1, 20: 1}, "", id="one outage, 16 s ago"),
        pytest.param(1, _TWO, {0: 3, 4: 4, 20: 4}, "with server node2 keep stalling", id="one every 15 s"),
        pytest.param(1, _TWO, {0: 3, 4: 4, 40: 4}, "", id="two more would have followed"),
        pytest.param(1, _TWO, {0: 4, 20: 4}, "", id="all before the check"),
        pytest.param(1, (*_TWO, "voter", "voter"), {0: 0, 12: 1, 20: 1}, "", id="stand-by of three voters"),
    ],
)
def test_a_stall_that_the_kernel_counts_during_a_check_is_a_doubt(tmp_path, at, roles, totals, doubt):
    done = run("health", _stalling(tmp_path, at, roles, totals, max(totals)))
    assert (done.code, doubt in done.out) == (12 if doubt else 0, True)


@pytest.mark.parametrize(("stalls", "seconds", "continues"), [(4, 25, True), (4, 35, False), (2, 25, False)])
def test_a_check_outlasts_two_intervals_of_a_series_of_earlier_outages(tmp_path, stalls, seconds, continues):
    report = analyze(_stalling(tmp_path, 1, _TWO, {0: stalls, seconds: stalls}, seconds))
    (found,) = conditions(report)
    assert (found.state, awaits_outage(report, (found,))) == ("healthy", continues)


@pytest.mark.parametrize("at", ["voter", "stand-by"])
def test_two_members_are_not_healthy_during_one_of_a_series_of_outages(at):
    """LXD. A firewall at the only voter keeps dropping packets for seconds, and the check ends while it does."""
    done = run("health", str(TEST_DATA / f"services/pair-keeps-stalling.{at}.pcapng.xz"))
    assert (done.code, "keep stalling" in done.out) == (12, True)


def test_a_stall_during_the_check_is_described_even_on_an_old_connection(tmp_path):
    done = run("health", _stalling(tmp_path, 1, THREE, {0: 0, 12: 1, 20: 1}, 20, age=86_400))
    assert "TCP from server node1 to server node2 has stalled for 4 s" in done.out


def test_the_totals_of_a_connection_that_has_replaced_a_stalled_one_are_not_mentioned(tmp_path):
    done = run("health", _stalling(tmp_path, 1, THREE, {0: 0, 12: 1, 20: 0}, 20))
    assert ("stalled moments ago" in done.out, "has stalled for" in done.out) == (True, False)


def test_a_short_check_of_the_only_voter_is_in_doubt_after_an_outage_of_its_stand_by(tmp_path):
    done = run("health", _stalling(tmp_path, 1, _TWO, {0: 1, 5: 1}, 5))
    assert (done.code, "the packet loss to server node2 may recur" in done.out) == (12, True)


@pytest.mark.parametrize(("seconds", "continues"), [(10, False), (14, True), (20, False)])
def test_a_check_does_not_end_within_two_election_timeouts_of_the_last_heartbeat(tmp_path, seconds, continues):
    report = analyze(write_inspected(tmp_path, host(2), FOLLOWING, seconds))
    assert awaits_election(report, conditions(report)) == continues


def test_connections_keep_ageing_after_the_only_inspection(tmp_path):
    """`live --write` inspects the host only at its start."""
    facts = host(1, process=RUNNING._replace(histories=(PeerHistory(address(2), 2000, 1000, 0),)))
    path = tmp_path / "live.pcapng"
    path.write_bytes(b"".join(pcapng_file([inspected(facts), *LEADING], 1)))
    assert run("health", str(path)).code == 0


@pytest.mark.parametrize(("at", "blame"), [("leader", "hung"), ("follower", "unreachable")])
def test_a_switch_that_blocks_all_ports_for_two_seconds_gets_no_member_blamed(at, blame):
    """Three LXD members. The first packets after the outage show neither a delivered request nor a working link."""
    assert blame not in run("health", str(TEST_DATA / f"services/blocking-switch.{at}.pcapng.xz")).out


def test_the_successor_of_a_failed_member_is_not_suspected_for_its_new_connections(tmp_path):
    process = RUNNING._replace(histories=(PeerHistory(address(2), 40_000, 1000, 0),))
    facts = host(1, (*THREE, "spare"), probes={4: "refused"}, process=process, term_seconds=900)
    said = run("health", write_inspected(tmp_path, facts, LEADING)).out
    assert ("node4 refuses connections" in said, "node2" in said) == (True, False)


def test_a_stuck_connection_is_not_also_reported_as_intermittent_loss(tmp_path):
    history = PeerHistory(address(2), 800_000, 1000, 50)
    process = RUNNING._replace(histories=(history,), unacknowledging=("10.0.0.2",))
    found = run("health", write_inspected(tmp_path, host(1, process=process), LEADING)).out
    assert "keeps retransmitting" in found
    assert _LOSSY not in found


def test_a_follower_that_keeps_losing_its_connections_is_named_and_not_said_to_have_stopped():
    """At the leader. Every 3 s, `ss --kill` resets the connections of node1, which keeps running."""
    capture = str(TEST_DATA / "services/connections-killed.pcapng.xz")
    assert "server node1.lab.test lost all its connections 14 times" in run("health", capture).out
    assert "process not running" not in run("report", capture).out


def _with_pauses(folder, paused_at, seconds=range(0, 10, 2), packets=LEADING):
    """The host is inspected at each of the `seconds`. By default, the traffic lasts until second 10."""
    paused = host(1, process=RUNNING._replace(is_paused=True))
    inspections = [inspected(paused if second in paused_at else host(1), second) for second in seconds]
    items = sorted([*inspections, *packets], key=lambda item: getattr(item, "place", item).time_ns)
    path = folder / "paused.pcapng"
    path.write_bytes(b"".join(pcapng_file(items, 1)))
    return str(path)


@pytest.mark.parametrize("paused_at", [(0,), (2, 4), (8,)])
def test_a_pause_stays_reported_after_the_process_runs_again(tmp_path, paused_at):
    path = _with_pauses(tmp_path, paused_at)
    (finding,) = [finding for finding in analyze(path).findings if finding.severity != "note"]
    assert (finding.kind, finding.servers) == ("process_stalled", (1,))
    assert START + paused_at[0] * SECOND == finding.evidence[0].time_ns < finding.ended.time_ns
    assert run("health", path).out.count("paused") == 1


def test_two_pauses_within_seconds_degrade_the_cluster(tmp_path):
    done = run("health", _with_pauses(tmp_path, (2, 6)))
    assert (done.code, "keeps being paused" in done.out, done.out.count("paused")) == (10, True, 1)


def test_a_leader_that_has_just_resumed_does_not_blame_its_followers_for_their_silence(tmp_path):
    """It is paused from 5.0 to 7.3 s, and the capture ends before the responses to its first heartbeats."""
    packets = beat(beat(Script(), 0, 5000, 2, 3), 7400, 7500).packets()
    line = run("health", _with_pauses(tmp_path, (5.1,), (0, 5.1, 7.3), packets)).out
    assert ("was paused" in line, "no Raft response" in line) == (True, False)


def test_a_member_that_has_only_just_been_paused_is_not_said_to_have_exited(tmp_path):
    paused = host(1, process=RUNNING._replace(is_paused=True))
    path = tmp_path / "paused.pcapng"
    path.write_bytes(b"".join(pcapng_file([inspected(host(1)), *LEADING, inspected(paused, 9)], 1)))
    line = run("health", "--local", str(path)).out
    assert ("is paused" in line, "is not running" in line) == (True, False)


def test_a_follower_whose_host_ignores_keep_alives_is_not_called_hung():
    """The firewall of 10.77.0.3 blocks its own connections for 5 s, while it still acknowledges the heartbeats."""
    line = run("health", str(TEST_DATA / "services/dropped-responses.pcapng.xz")).out
    assert line.startswith("unknown: server 10.77.0.3 was unresponsive for 4.5 s")


def test_stalls_with_lost_keep_alives_are_blamed_on_the_network():
    """The firewall of fd77::1 blocks its own connections for 1.5 s at a time."""
    line = run("health", str(TEST_DATA / "services/dropped-responses.recurring.pcapng.xz")).out
    assert "keeps stalling: check the firewalls and the network from server fd77::1 to server fd77::2" in line


def test_a_follower_that_sends_statements_on_a_second_connection_is_unresponsive_rather_than_lagging():
    """A router drops only the connection with the Raft responses of 10.77.1.1."""
    line = run("health", str(TEST_DATA / "services/dropped-responses.busy.pcapng.xz")).out
    assert "2/3 voters up; one more failure loses quorum; server 10.77.1.1 is unresponsive" in line


def test_a_follower_that_misses_heartbeats_does_not_conclude_that_the_leader_hung():
    """A router drops only the connection with the heartbeats for 4 s. The leader keeps its quorum."""
    line = run("health", str(TEST_DATA / "services/dropped-heartbeats.pcapng.xz")).out
    assert line.startswith("unknown: earlier, no heartbeats from leader 10.77.1.1 for 7.1 s: check the network")


def test_one_pause_of_the_leader_in_a_short_check_is_not_taken_for_slow_timers():
    """LXD's only voter is stopped for 4 s."""
    done = run("health", str(TEST_DATA / "services/paused-sole-voter.stand-by.pcapng.xz"))
    assert (done.code, "its heartbeats paused for up to 4.5 s" in done.out) == (12, True)


def test_a_leader_whose_link_flaps_has_no_firewall_and_its_other_follower_is_not_blamed():
    """At the follower 10.77.0.1. The link of 10.77.0.3 is down for 4 s of every 6 s, and both followers campaign."""
    found = run("health", str(TEST_DATA / "services/leader-link-flaps.follower.pcapng.xz")).out
    assert "to server 10.77.0.3 has failed intermittently" in found
    assert [words for words in ("firewall", "10.77.0.2") if words in found] == []


def test_a_late_response_is_no_request_that_a_former_leader_has_ignored():
    """The leader 10.77.0.2 learns of a newer term. The disk of 10.77.0.1 delays its last response by 1.8 s."""
    assert "hung" not in run("report", str(TEST_DATA / "services/late-response-to-former-leader.pcapng.xz")).out


def test_a_slow_disk_stays_reported_while_no_leader_sends_entries():
    """Each write of 10.77.0.1 is delayed by 0.9 s. It has written nothing in the last 15 s."""
    findings = analyze(TEST_DATA / "services/leader-link-flaps.follower.pcapng.xz").findings
    assert any(found.summary.endswith("had a slow disk") and found.ended for found in findings)


def test_a_follower_whose_packets_for_a_flapping_leader_are_flooded_is_not_cut_off():
    """At the stand-by 10.77.0.4. The switch floods what 10.77.0.3 sends while the leader's link is down."""
    found = run("events", str(TEST_DATA / "services/leader-link-flaps.overheard.pcapng.xz")).out
    assert "server 10.77.0.5 is leader" in found
    assert "10.77.0.3 is cut off" not in found


def test_the_warning_against_a_recovery_stays_while_the_observer_is_a_suspect():
    """Two of the three voters do not acknowledge the stand-by's packets."""
    findings = analyze(TEST_DATA / "services/leader-link-flaps.overheard.pcapng.xz").findings
    assert ["force no recovery" in found.advice for found in findings if found.kind == "peers_down"] == [True]


def test_a_follower_that_never_responded_stays_reported_after_its_leader_has_exited():
    """At the leader, which is killed after 17 s. Each write of 10.77.0.4 has failed with EIO since before that."""
    findings = analyze(TEST_DATA / "services/mute-follower.leader-killed.pcapng.xz").findings
    assert [found.servers[0] for found in findings if found.kind == "server_unresponsive"] == ["10.77.0.4"]


def test_clients_that_waited_for_a_former_leader_stay_reported_once_there_is_no_leader():
    """10.77.0.3 is cut off. Its successor leads for 26 s, and then loses its only follower."""
    findings = analyze(TEST_DATA / "services/peer-out-of-files.deposed.pcapng.xz").findings
    assert [found.ended is not None for found in findings if found.kind == "stale_clients"] == [True]


def test_a_cluster_whose_writes_succeed_is_not_without_a_leader():
    """Both voters restart in turn. 10.77.0.1 then commits alone, and rejects the vote requests of 10.77.0.2."""
    assert run("health", str(TEST_DATA / "reported/unseen-demotion.pcapng.xz")).out.startswith("unknown: ")
