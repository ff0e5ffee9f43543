"""A follower that responds and does not keep up does not count towards fault tolerance."""

import pytest

from raft_dissect import analyze, health
from raft_dissect.cluster.facts import Backlog
from raft_dissect.diagnosis.lagging import lagging_followers
from raft_dissect.observed.saturation import Saturation
from raft_dissect.values import Place
from tests.support.build import rewriting
from tests.support.build.capture_files import pcap, read
from tests.support.build.empty_facts import NOTHING
from tests.support.build.scripts import Script
from tests.support.build.tls_captures import sealed
from tests.support.drive.command import run
from tests.support.paths import PCAPS, TEST_DATA

REPORTED = TEST_DATA / "reported"
ENTRY, PAGE = (2, 1, bytes(8)), (2, 1, bytes(4096))


def written(path, packets):
    path.write_bytes(pcap(*packets))
    return path


def replicating(acknowledged):
    """For 20 s leader 1 appends ten entries a second. Server 2 has each at once, server 3 what the function says."""
    script = Script()
    for step in range(200):
        index = 500 + step
        script.at(100 * step).append(1, 2, 2, (2, index), ENTRY).result(2, 1, 2, index + 1)
        script.append(1, 3, 2, (2, acknowledged(step))).result(3, 1, 2, acknowledged(step))
    return script.packets()


def test_a_lag_that_grows_is_given_with_its_trend(tmp_path):
    file = written(tmp_path / "c.pcap", replicating(lambda _: 400))
    (backlog,) = analyze(file).clusters[0].backlogs
    assert (backlog.follower, backlog.entries, backlog.seconds_left) == (3, 300, None)
    assert backlog.entries_per_second == pytest.approx(10, rel=0.02)
    assert (health(file).state, health(file).clusters[0].members.may_fail) == ("degraded", 0)


def catching_up(seconds):
    """Server 3 rejects the requests of leader 1 for some seconds. Then the leader dies, and 2 campaigns for 10 s."""
    script = Script()
    for step in range(2 * seconds):
        script.at(500 * step).append(1, 2, 2, (2, 500)).result(2, 1, 2, 500)
        script.append(1, 3, 2, (2, 500 - step)).result(3, 1, 2, 499 - step, rejected=500 - step)
    script.kill(1)
    for step in range(1, 11):
        script.at(1000 * (seconds + step)).request_vote(2, 3, 3, (2, 500), pre=1).vote(3, 2, 2, 0, pre=1)
    return script.packets()


@pytest.mark.parametrize(
    ("seconds", "expected"), [(1, []), (8, ["server 3 had not caught up after 7.5 s, when it lost its leader"])]
)
def test_the_time_without_a_leader_does_not_count_as_a_slow_catch_up(tmp_path, seconds, expected):
    findings = analyze(written(tmp_path / "c.pcap", catching_up(seconds))).findings
    assert [found.summary for found in findings if found.kind == "slow_catch_up"] == expected


def rejecting(has, ends_with_rejection):
    """For 8 s server 3 rejects the entry after `has`. The long requests to it are unreadable, and so left out."""
    script = Script()
    for step in range(16):
        script.at(500 * step).append(1, 2, 2, (2, 500)).result(2, 1, 2, 500)
        script.result(3, 1, 2, has, rejected=has + 1)
    return (script if ends_with_rejection else script.result(3, 1, 2, has)).packets()


@pytest.mark.parametrize(("has", "ends_with_rejection"), [(400, False), (497, True)])
def test_a_follower_that_keeps_rejecting_unreadable_requests_is_behind(tmp_path, has, ends_with_rejection):
    found = health(written(tmp_path / "c.pcap", rejecting(has, ends_with_rejection)))
    assert (found.state, found.clusters[0].members.behind) == ("degraded", (3,))


def test_a_short_check_is_not_healthy_while_a_voter_lacks_a_few_entries_throughout(tmp_path):
    """For 4 s server 3 works off 16 entries, one per second."""
    script = Script()
    for step in range(9):
        script.at(500 * step).append(1, 2, 2, (2, 60)).result(2, 1, 2, 60)
        script.append(1, 3, 2, (2, 60)).result(3, 1, 2, 44 + step // 2)
    found = health(written(tmp_path / "c.pcap", script.packets()))
    assert found.state == "unknown"
    assert "server 3 has been lagging" in found.clusters[0].reason


def test_a_catch_up_that_makes_progress_has_an_estimate_and_blames_no_disk(tmp_path):
    """It gains ten entries a second, and is 201 behind at the end."""
    report = analyze(written(tmp_path / "c.pcap", replicating(lambda step: 101 + 2 * step)))
    assert report.clusters[0].backlogs[0].seconds_left == pytest.approx(20, rel=0.05)
    (finding,) = report.findings
    assert "is catching up" in finding.text
    assert "disk" not in finding.text + finding.advice


def test_a_catch_up_without_rejections_stays_reported_after_it_has_finished(tmp_path):
    """Server 3 starts 120 entries behind and gains ten a second."""
    file = written(tmp_path / "c.pcap", replicating(lambda step: min(380 + 2 * step, 500 + step)))
    (finding,) = analyze(file).findings
    assert (finding.kind, finding.servers[0]) == ("slow_catch_up", 3)
    assert finding.ended
    assert health(file).state == "healthy"


def test_acknowledgements_that_arrive_at_once_after_a_stall_are_no_catch_up(tmp_path):
    file = written(tmp_path / "c.pcap", replicating(lambda step: 520 if 30 <= step < 100 else 490 + step))
    assert "slow_catch_up" not in [finding.kind for finding in analyze(file).findings]


def pipelined(responses):
    """For 30 s leader 1 sends both followers ten entries a second. Server 3 responds only at the given steps."""
    script = Script()
    for step in range(300):
        index = 500 + step
        script.at(100 * step).append(1, 2, 2, (2, index), ENTRY).result(2, 1, 2, index + 1)
        script.append(1, 3, 2, (2, index), ENTRY)
        if step in responses:
            script.result(3, 1, 2, responses[step])
    return script.packets()


def test_a_follower_that_answers_only_requests_from_before_the_capture_is_behind(tmp_path):
    file = written(tmp_path / "c.pcap", pipelined({step: 400 + step // 10 for step in range(0, 300, 10)}))
    assert [finding.kind for finding in analyze(file).findings] == ["lagging_follower"]
    assert (health(file).state, health(file).clusters[0].members.may_fail) == ("degraded", 0)


def test_a_follower_that_receives_one_large_request_after_another_is_behind(tmp_path):
    """Server 3 gets 40 entries in one request every 15 s, and last responded 10 s before the end."""
    script = Script()
    for step in range(400):
        script.at(100 * step).append(1, 2, 2, (2, 500 + step), PAGE).result(2, 1, 2, 501 + step)
        if step % 150 == 0:
            stored = 100 + 40 * (step // 150)
            script.result(3, 1, 2, stored).append(1, 3, 2, (2, stored), *[PAGE] * 40)
    (backlog,) = analyze(written(tmp_path / "c.pcap", script.packets())).clusters[0].backlogs
    assert (backlog.follower, backlog.entries) == (3, 900 - 180)


def test_a_follower_that_is_one_entry_behind_is_up_to_date(tmp_path):
    assert health(written(tmp_path / "c.pcap", replicating(lambda step: 500 + step))).state == "healthy"


def resending(sent_to_3, steps=30, silent_2=()):
    """Leader 1 appends a page every half second, and sends server 3 as many entries as the function says."""
    script = Script()
    for step in range(steps):
        script.at(500 * step).append(1, 2, 2, (2, step + 1), PAGE)
        if step not in silent_2:
            script.result(2, 1, 2, step + 2)
        script.append(1, 3, 2, (2, 1), *[PAGE] * sent_to_3(step)).result(3, 1, 2, 1)
    return sealed(script.packets(), None)


@pytest.mark.parametrize(
    ("sent_to_3", "evidence"),
    [
        (lambda step: 3 + step // 2, ["resent"]),
        (lambda _: 5, ["surplus"]),
        (lambda _: 1, []),
        (lambda step: 9 if step < 26 else 1, []),
    ],
)
def test_inside_tls_the_sizes_show_a_follower_that_stores_nothing(tmp_path, sent_to_3, evidence):
    file = written(tmp_path / "c.pcap", resending(sent_to_3))
    backlogs = analyze(file).estimated[0].backlogs
    assert [(backlog.follower, backlog.evidence) for backlog in backlogs] == [("10.0.0.3", kind) for kind in evidence]
    assert health(file).state == ("degraded" if evidence else "healthy")


@pytest.mark.parametrize(("entries", "state"), [(5, "unknown"), (1, "healthy")])
def test_inside_tls_a_capture_that_is_too_short_to_prove_a_lag_is_not_healthy(tmp_path, entries, state):
    assert health(written(tmp_path / "c.pcap", resending(lambda _: entries, steps=10))).state == state


@pytest.mark.parametrize(
    "sent_to_3",
    [
        pytest.param(lambda step: 3 + step // 2 if step < 30 else 1, id="resent"),
        pytest.param(lambda step: 5 if step < 30 else 1, id="surplus"),
        pytest.param(lambda step: 50 if step in (2, 14, 26) else 1, id="snapshots"),
    ],
)
def test_inside_tls_a_lag_stays_reported_after_it_has_ended(tmp_path, sent_to_3):
    during = analyze(written(tmp_path / "a.pcap", resending(sent_to_3)))
    assert [(found.kind, found.servers[0]) for found in during.findings] == [("lagging_follower", "10.0.0.3")]
    file = written(tmp_path / "b.pcap", resending(sent_to_3, steps=80))
    (finding,) = analyze(file).findings
    assert (finding.kind, finding.servers[0]) == ("slow_catch_up", "10.0.0.3")
    assert 12 <= (finding.ended.time_ns - finding.evidence[0].time_ns) / 1e9 <= 17
    assert health(file).state == "healthy"


def test_inside_tls_steady_writes_are_no_snapshots_although_another_follower_gets_them_in_lumps(tmp_path):
    script, index = Script(), 1
    for step in (*range(160), *range(168, 328)):
        script.at(50 * step).append(1, 2, 2, (2, index), PAGE).result(2, 1, 2, index + 1)
        if index % 8 == 0:
            script.append(1, 3, 2, (2, index - 7), *[PAGE] * 8).result(3, 1, 2, index + 1)
        index += 1
    script.at(50 * 334).append(1, 2, 2, (2, index)).result(2, 1, 2, index)
    assert not analyze(written(tmp_path / "c.pcap", sealed(script.packets(), None))).estimated[0].backlogs


def test_inside_tls_a_catch_up_outlasts_its_connection():
    findings = analyze(TEST_DATA / "latency" / "catch-up-then-restart.pcap.xz").findings
    assert {("slow_catch_up", "10.77.0.2"), ("server_restarted", "10.77.0.2")} <= {
        (finding.kind, finding.servers[0]) for finding in findings
    }


def test_inside_tls_vote_requests_during_finished_snapshots_show_no_blocked_link():
    findings = analyze(TEST_DATA / "latency" / "snapshots-end.pcap.xz").findings
    assert [(finding.kind, finding.servers[0]) for finding in findings] == [("slow_catch_up", "10.77.0.1")]


def test_inside_tls_a_follower_that_was_away_is_no_measure_for_another(tmp_path):
    """Server 3 gets five pages at a time for 15 s. Server 2 gets fewer, but responds to none of them."""
    packets = resending(lambda step: 5 if 10 <= step < 40 else 1, steps=80, silent_2=range(10, 40))
    assert [found.servers[0] for found in analyze(written(tmp_path / "c.pcap", packets)).findings] == ["10.0.0.2"]


@pytest.mark.parametrize(("ends_message", "seconds"), [(False, 9.9), (True, 0)])
def test_only_pauses_inside_messages_are_saturation(ends_message, seconds):
    run = Saturation(Place(0, 0))
    for step in range(100):
        run.segment(1448, Place(step * 100_000_000, step), ends_message)
    assert (run.last_ns - run.first.time_ns) / 1e9 == seconds


@pytest.mark.parametrize(
    "name",
    ["disk-full-follower.wire.pcap.xz", "disk-full-follower.inside.pcapng.xz", "join-never-promoted.wire.pcap.xz"],
)
def test_the_lagging_member_of_a_real_cluster_is_the_only_finding(name):
    (finding,) = [found for found in analyze(REPORTED / name).root_causes if found.severity != "note"]
    assert finding.servers[0] == "10.66.0.13"
    assert "lagging_follower" in {part.kind for part in (finding, *finding.effects)}
    assert health(REPORTED / name).state == "degraded"
    assert not health(REPORTED / name).clusters[0].members.may_fail


@pytest.mark.parametrize(
    ("path", "cause"),
    [
        (REPORTED / "disk-full-follower.inside.pcapng.xz", "server 10.66.0.13 failed to persist"),
        (TEST_DATA / "situations/snapshot-loop.pcap", "to install a snapshot"),
    ],
    ids=["full disk", "snapshot loop"],
)
def test_health_says_why_a_member_lags_if_the_report_does(path, cause):
    assert cause in health(path).clusters[0].next_step


def test_inside_tls_a_short_snaplen_does_not_hide_a_lagging_member():
    """The link to 10.77.0.2 is throttled. The snaplen cuts off most record headers, but the packets' lengths remain."""
    (cluster,) = health(TEST_DATA / "services/slow-link.snaplen96.pcap.xz").clusters
    assert (cluster.state, cluster.members.behind) == ("degraded", ("10.77.0.2",))


def test_a_follower_that_gets_more_than_a_throttled_one_is_not_behind():
    packets = read(TEST_DATA / "services/slow-link.snaplen96.pcap.xz")[:2300]
    assert "10.77.0.3" not in [backlog.follower for backlog in analyze(packets).estimated[0].backlogs]


def test_inside_tls_a_snaplen_of_one_frame_does_not_hide_a_lagging_member():
    """Segmentation offload shows the capture longer packets than the wire has."""
    packets = [
        packet._replace(data=packet.data[:1514]) for packet in read(REPORTED / "join-never-promoted.wire.pcap.xz")
    ]
    assert [backlog.follower for backlog in analyze(packets).estimated[0].backlogs] == ["10.66.0.13"]


@pytest.mark.parametrize(("writes", "is_certain"), [(None, False), (100, False), (200, True)])
def test_more_pages_written_than_sent_prove_that_a_follower_falls_behind(writes, is_certain):
    backlog = Backlog(3, 1, "saturated", Place(0, 1), bytes=100 * 4096, writes=writes)
    (finding,) = lagging_followers(NOTHING._replace(backlogs=(backlog,), end=Place(10**10, 0)))
    assert ("it is falling further behind" in finding.text) == is_certain


def test_a_follower_behind_a_lossy_path_is_not_said_to_need_only_time():
    """10.77.0.2 drops 40 % of its inbound packets, and the leader's kernel has retransmitted 394 of 1,132 segments."""
    line = run("health", str(TEST_DATA / "services/lossy-transfer.pcapng.xz")).out
    assert "check the path to it for packet loss" in line
    assert "wait until" not in line


def test_a_follower_that_is_silent_while_snapshots_arrive_does_not_keep_stalling():
    """Each snapshot takes about 5 s over its throttled link. The capture ends just after the last of them."""
    kinds = [finding.kind for finding in analyze(REPORTED / "between-snapshots.pcap.xz").findings]
    assert "server_stalls" not in kinds
    assert {"lagging_follower", "slow_catch_up"} & {*kinds}


def test_the_rejections_of_a_deposed_leaders_last_requests_are_no_catch_up_once_it_leads_again(tmp_path):
    """Server 4 led term 3, whose queued requests are rejected in term 10, and leads term 22 to the end."""
    late = rewriting.suffix(rewriting.read(PCAPS / "s7-cowsql-0.22.1-nopv.pcap"), 5)
    findings = analyze(rewriting.write(late, tmp_path / "late.pcapng")).findings
    assert "slow_catch_up" not in [finding.kind for finding in findings]


def test_the_flooded_heartbeats_of_another_follower_are_no_snapshot():
    """The cluster is healthy, and its switch learns no MAC address. Only the traffic of 10.77.0.1 is readable."""
    out = run("health", str(TEST_DATA / "services/flooding-switch.follower.pcapng.xz")).out
    assert out.startswith("unknown: no fault found: server 10.77.0.1 follows the leader")
