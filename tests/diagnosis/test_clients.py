"""What dqlite's clients experience, in `report`, `health`, `events` and the metrics."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from raft_dissect import api
from raft_dissect.wire.client_codec import Value, encode_request, encode_response
from tests.support.build.client_scripts import FOLLOWERS, LEADER, A, B, timed
from tests.support.build.clients import CLIENTS, DONE, LXD
from tests.support.build.packets import Connection
from tests.support.build.workloads import LOCKED, Client, failure, heartbeats, result
from tests.support.drive.command import run
from tests.support.drive.scrapes import of_file
from tests.support.paths import SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from raft_dissect.diagnosis import Finding
    from raft_dissect.results.condition import Condition
    from tests.support.build.workloads import Timed

END = 20_000
INSERT = "INSERT INTO t VALUES ('secret')"
SCAN = "DELETE FROM t WHERE v IN (SELECT v FROM t WHERE w = 'secret')"
FULL = failure(13, "database or disk is full")


def diagnosed(*parts: Client | list[Timed]) -> tuple[list[Finding], Condition]:
    """The root causes that are more than notes, and the cluster's health. No finding may show a value."""
    packets = timed(*(frame for part in parts for frame in (part.frames if isinstance(part, Client) else part)))
    report = api.analyze(packets)
    assert "secret" not in " ".join(finding.text + finding.advice for finding in report.findings)
    return [found for found in report.root_causes if found.severity != "note"], api.health(packets).clusters[0]


def kinds(findings: list[Finding]) -> list[str]:
    return [finding.kind for finding in findings]


def every_second(first: int, last: int = END) -> range:
    return range(first, last, 1000)


# Real clusters


@pytest.mark.parametrize(
    ("name", "kind", "words", "frames", "reason"),
    [
        (
            "write-lock-held.inside.pcapng",
            "locked_database",
            ("382 statements", "client 10.66.0.13:41606"),
            (),
            "locked",
        ),
        (
            "clients-on-dead-leader.wire.pcap",
            "stale_clients",
            ("10.66.0.11", "nothing is"),
            (140, 141),
            "close the connections",
        ),
        (
            "clients-on-dead-leader.inside.pcapng",
            "stale_clients",
            ("10.66.0.11", "nothing is"),
            (),
            "close the connections",
        ),
    ],
)
def test_a_lasting_fault_is_the_first_finding_in_every_command(
    name: str, kind: str, words: tuple[str, ...], frames: tuple[int, ...], reason: str
) -> None:
    path = CLIENTS / f"{name}.xz"
    first = api.analyze(path).findings[0]
    assert (first.kind, first.ended) == (kind, None)
    assert [word for word in words if word not in first.text] == []
    assert set(frames) <= {place.frame for place in first.evidence}
    done = run("health", "--json", str(path))
    health = json.loads(done.out)
    assert (done.code, health["state"], health["writes_succeed"]) == (10, "degraded", False)
    assert reason in run("health", str(path)).out
    events = [(event["event"], event.get("kind")) for event in run("events", "--json", str(path)).records]
    assert events.count(("finding_begun", kind)) == 1
    assert ("finding_ended", kind) not in events


@pytest.mark.parametrize(("name", "value"), [("write-lock-held", 0), ("control-healthy", 1)])
def test_the_metric_shows_whether_writes_succeed(name: str, value: int) -> None:
    values = of_file(str(CLIENTS / f"{name}.inside.pcapng.xz")).values
    assert [found for (metric, _), found in values.items() if metric.endswith("_cluster_writes_succeed")] == [value]


def test_the_statement_that_cost_the_leadership_is_the_root_cause() -> None:
    """Its request is frame 597, and tshark has the response 8.17 s later."""
    first = api.analyze(CLIENTS / "slow-statement.inside.pcapng.xz").findings[0]
    assert (first.kind, first.evidence[0].frame) == ("blocking_statement", 597)
    assert all(word in first.text for word in ("client 10.66.0.12:51940", "8.17 s", "DELETE FROM old"))
    assert {"no_leader", "silent_follower"} <= {effect.kind for effect in first.effects}
    assert first.ended is not None


def test_a_statement_that_is_still_running_is_named() -> None:
    """A recursive query keeps the former leader, fd77::3, busy beyond the end of the check."""
    findings = api.analyze(TEST_DATA / "services" / "long-statement.leader.pcapng.xz").findings
    (finding,) = (found for found in findings if found.kind == "blocking_statement")
    assert finding.ended is None
    assert "DELETE FROM lease WHERE renewed IN (WITH RECURSIVE" in finding.text


def test_an_only_member_in_a_long_statement_suspects_no_other_member_network_or_lost_quorum() -> None:
    found = run("health", str(TEST_DATA / "services" / "long-statement.sole-voter.pcapng.xz")).out
    assert "is the only voter, and its database thread accepts no connection" in found
    assert "check for expensive statements" in found
    assert [words for words in ("the others", "network", "quorum") if words in found] == []


def test_slow_statements_that_ended_during_a_check_stay_reported() -> None:
    """A query of two to four seconds ran every three seconds, until about 15 s before the end."""
    found = run("health", str(TEST_DATA / "services" / "slow-statements-over.pcapng.xz")).out
    assert found.startswith("healthy: ")
    assert "statements waited for up to 3." in found


def test_an_encrypted_stall_names_what_would_show_the_statement() -> None:
    first = api.analyze(CLIENTS / "slow-statement.wire.pcap.xz").findings[0]
    assert "hung" in first.text
    assert all(word in first.advice for word in ("long SQL statement", "--process", "--clients"))


@pytest.mark.parametrize("path", [str(CLIENTS / "control-healthy.inside.pcapng.xz"), LXD])
def test_a_healthy_cluster_has_no_warning(path: str) -> None:
    assert {finding.severity for finding in api.analyze(path).findings} <= {"note"}


# Whether writes succeed


@pytest.mark.parametrize(("entries", "succeed"), [((), None), ((1000,), None), ((END - 2000,), True)])
def test_only_a_recent_commit_shows_that_writes_succeed(entries: tuple[int, ...], succeed: bool | None) -> None:
    _, health = diagnosed(heartbeats(END, entries=entries))
    assert (health.state, health.writes_succeed) == ("healthy", succeed)


@pytest.mark.parametrize(
    ("statements", "changed", "succeed"),
    [
        ([INSERT], 1, True),
        ([f"-- note\n  {INSERT.lower()}"], 1, True),
        ([f"BEGIN; {INSERT}; COMMIT;"], 1, True),
        (["BEGIN", INSERT, "COMMIT"], 1, True),
        (["BEGIN", INSERT], 1, None),
        (["BEGIN", INSERT, "ROLLBACK"], 1, None),
        (["BEGIN", "COMMIT"], 1, None),
        (["PRAGMA foreign_keys=1"], 1, None),
        (["UPDATE t SET v = 1"], 0, None),
    ],
)
def test_only_a_committed_change_is_a_successful_write(
    statements: list[str], changed: int, succeed: bool | None
) -> None:
    client = Client(A)
    for number, sql in enumerate(statements):
        client.execute(END - 1000 + 10 * number, sql, result(changed))
    assert diagnosed(heartbeats(END), client)[1].writes_succeed is succeed


def test_writes_fail_without_a_quorum() -> None:
    health = json.loads(run("health", "--json", str(SITUATIONS / "quorum-lost-known-voters.pcap")).out)
    assert (health["state"], health["writes_succeed"]) == ("no_leader", False)


# Failing writes


@pytest.mark.parametrize(
    ("code", "message", "advice"),
    [
        (13, "database or disk is full", "df -h"),
        (8, "attempt to write a readonly database", "read-only"),
        (778, "disk I/O error", "dmesg"),
        (23, "no more rows available", "fs.aio-max-nr"),
        (18, "no more rows available", "dmesg"),
    ],
)
def test_writes_that_keep_failing_are_reported_with_their_error(code: int, message: str, advice: str) -> None:
    client = Client(A).repeat(every_second(10_000), INSERT, failure(code, message))
    (finding,), health = diagnosed(heartbeats(END), client)
    assert (finding.kind, finding.ended, health.state, health.writes_succeed) == (
        "writes_failing",
        None,
        "degraded",
        False,
    )
    assert f'"{message}": 10 failures' in finding.text
    assert advice in finding.advice


def test_failures_of_statements_that_were_prepared_before_the_capture_count() -> None:
    client = Client(A, opened=False)
    for ms in every_second(1000):
        client.request(ms, encode_request("EXEC", {"database": 0, "statement": 3}), FULL)
    assert kinds(diagnosed(heartbeats(END), client)[0]) == ["writes_failing"]


def test_a_successful_write_ends_the_failures() -> None:
    client = Client(A).repeat(every_second(1000, 15_000), INSERT, FULL).execute(18_000, INSERT)
    (finding,), health = diagnosed(heartbeats(END), client)
    assert (finding.ended is not None, health.state, health.writes_succeed) == (True, "healthy", True)


@pytest.mark.parametrize(
    ("times", "error", "state"),
    [
        (every_second(1000), failure(2067, "UNIQUE constraint failed: t.v"), "healthy"),
        (every_second(1000), failure(23, "not authorized"), "healthy"),
        (every_second(1000), failure(1, "no such table: t"), "healthy"),
        (range(18_000, END, 100), FULL, "unknown"),
        (range(18_000, END, 100), LOCKED, "unknown"),
    ],
    ids=["constraint", "authorizer", "syntax", "brief-full", "brief-lock"],
)
def test_errors_of_the_application_and_brief_failures_are_no_fault(times: range, error: bytes, state: str) -> None:
    """Writes that have only just begun to fail leave the state in doubt."""
    findings, health = diagnosed(heartbeats(END), Client(A).repeat(times, INSERT, error))
    assert (findings, health.state) == ([], state)


def test_a_client_that_keeps_writing_to_a_follower_is_advised_to_use_the_leader() -> None:
    client = Client(A, FOLLOWERS[0]).repeat(every_second(1000), INSERT, failure(10250, "not leader"))
    (finding,), _ = diagnosed(heartbeats(END), client)
    assert (finding.kind, finding.servers) == ("writes_failing", (3,))
    assert "the leader (server 2)" in finding.advice


def test_clients_that_each_try_a_former_leader_once_are_not_misdirected() -> None:
    clients = [Client(A._replace(host=f"10.0.0.{100 + number}"), FOLLOWERS[0]) for number in range(3)]
    for number, client in enumerate(clients):
        client.execute(1000 + 7000 * number, INSERT, failure(10250, "not leader"))
    assert "writes_failing" not in kinds(diagnosed(heartbeats(END), *clients)[0])


def test_old_requests_that_a_former_leader_refuses_late_are_not_misdirected() -> None:
    clients = [Client(A._replace(port=port), FOLLOWERS[0]) for port in (40001, 40002, 40003)]
    for client in clients:
        client.execute(1000, INSERT, failure(10250, "not leader"), took_ms=15_000)
    assert "writes_failing" not in kinds(diagnosed(heartbeats(END), *clients)[0])


def test_a_refused_configuration_change_is_no_locked_database() -> None:
    client = Client(A).open(10, "db")
    for ms in every_second(1000):
        client.request(ms, encode_request(13, {"id": 4, "role": 0}), failure(5, "in progress"))
    assert diagnosed(heartbeats(END), client)[0] == []


# Locks


def holder() -> Client:
    return Client(A).open(10, "db").execute(100, "BEGIN").execute(200, "UPDATE t SET v = 'secret'")


def refused(until: int = END) -> Client:
    return Client(B).open(10, "db").repeat(every_second(1000, until), INSERT, LOCKED)


def test_a_held_lock_names_its_holder() -> None:
    (finding,), health = diagnosed(heartbeats(END), holder(), refused())
    assert (finding.kind, health.state, health.writes_succeed) == ("locked_database", "degraded", False)
    assert (
        "The holder is client 10.0.0.8:40000, whose transaction took the lock with `UPDATE t SET v = ?`" in finding.text
    )


@pytest.mark.parametrize("how", ["COMMIT", "ROLLBACK", "close"])
def test_a_lock_ends_with_its_transaction(how: str) -> None:
    ended = holder().close(15_000) if how == "close" else holder().execute(15_000, how)
    (finding,), health = diagnosed(heartbeats(END), ended, refused(15_000))
    assert (finding.severity, finding.ended is not None, health.state) == ("warning", True, "healthy")


@pytest.mark.parametrize("is_queued", [False, True], ids=["refused", "queued"])
def test_a_lock_ends_with_the_leadership_of_its_server(is_queued: bool) -> None:
    """Server 2 hands over after 12 s, which rolls back its transactions. The holder's connection stays open."""
    after = heartbeats(END, since_ms=12_200, term=2, leader=FOLLOWERS[0], followers=(LEADER, FOLLOWERS[1]))
    writer = Client(B).execute(1000, INSERT, None) if is_queued else refused(12_000)
    findings, _ = diagnosed(heartbeats(12_000), after, holder(), writer)
    assert [bool(found.ended) for found in findings if found.kind == "locked_database"] == [True] * (not is_queued)


def test_a_request_on_a_connection_that_was_replaced_is_no_longer_waiting() -> None:
    """The capture lacks the response and the close, and the client reuses its port."""
    again = Connection(A, LEADER, client_isn=7_000_000, server_isn=9_000_000).opening()
    waiting = holder().execute(300, INSERT, None)
    assert diagnosed(heartbeats(END), waiting)[1].state != "healthy"
    assert diagnosed(heartbeats(END), waiting, [(400, frame) for frame in again])[1].state == "healthy"


def test_a_statement_that_does_nothing_does_not_show_that_the_lock_is_free() -> None:
    other = Client(A).repeat(every_second(1500), "CREATE TABLE IF NOT EXISTS t (v)")
    findings, health = diagnosed(heartbeats(END), other, refused())
    assert (kinds(findings), health.writes_succeed) == (["locked_database"], False)


def test_writes_to_another_database_do_not_hide_a_held_lock() -> None:
    other = Client(A._replace(port=40001)).open(10, "other").repeat(every_second(1500), INSERT)
    findings, health = diagnosed(heartbeats(END), holder(), refused(), other)
    assert (kinds(findings), health.writes_succeed) == (["locked_database"], None)


def test_writers_that_queue_behind_an_idle_transaction_are_reported() -> None:
    (finding,), _ = diagnosed(heartbeats(END), holder(), Client(B).execute(1000, INSERT, None))
    assert "1 statement waiting" in finding.text
    assert "client 10.0.0.8:40000" in finding.text


@pytest.mark.parametrize("is_visible", [True, False])
def test_contention_while_other_writes_succeed_is_no_warning(is_visible: bool) -> None:
    """Half of the attempts fail, which does rule out `healthy`."""
    writer = Client(A).repeat(every_second(1500) if is_visible else (), INSERT)
    findings, health = diagnosed(heartbeats(END, entries=every_second(1500)), writer, refused())
    assert (findings, health.state, health.writes_succeed) == ([], "unknown", True)


@pytest.mark.parametrize(
    ("failures", "state"),
    [(range(1010, END, 300), "unknown"), (range(1010, END, 800), "healthy"), (range(1010, 15_000, 50), "healthy")],
    ids=["two in five", "one in five", "over"],
)
def test_a_cluster_is_not_healthy_while_a_third_of_the_writes_fail_on_the_lock(failures: range, state: str) -> None:
    writer = Client(A).repeat(range(1000, END + 200, 200), INSERT)
    findings, health = diagnosed(heartbeats(END), writer, Client(B).repeat(failures, INSERT, LOCKED))
    assert (findings, health.state) == ([], state)
    assert ("database is locked" in (health.reason or "")) == (state == "unknown")


def test_events_report_a_lock_that_begins_in_a_steady_cluster() -> None:
    late = Client(B).repeat(every_second(80_000, 100_000), INSERT, LOCKED).execute(100_000, INSERT)
    events = api.events(timed(*heartbeats(110_000), *late.frames))
    assert [event.kind for event in events if "finding" in event.kind] == ["finding_begun", "finding_ended"]


# A leader that stalls after its heartbeat at 5 s


def stall(until: int = END, layout: str = "w-0.22.1") -> list[Timed]:
    after = heartbeats(until, since_ms=10_000, term=2, leader=FOLLOWERS[0], followers=FOLLOWERS[1:], layout=layout)
    return heartbeats(5000, layout=layout) + after


def test_a_statement_that_blocks_the_leader_is_named() -> None:
    queued = Client(B).execute(5600, "DELETE FROM queued", took_ms=7500)
    findings, _ = diagnosed(stall(), Client(A).execute(5200, SCAN, took_ms=7800), queued)
    assert findings[0].kind == "blocking_statement"
    assert findings[0].text.startswith("A statement from client 10.0.0.8:40000 probably blocked")


@pytest.mark.parametrize(
    "clients",
    [
        [Client(A).execute(5200, INSERT, took_ms=7800)],
        [Client(A).repeat(every_second(200, 5000), SCAN).execute(5200, SCAN, took_ms=7800)],
        [Client(A).execute(7000, SCAN, took_ms=6000)],
        [Client(A).execute(5600, SCAN, took_ms=7500), Client(B).execute(5100, "BEGIN", took_ms=7900)],
    ],
    ids=["reads-no-rows", "usually-quick", "after-the-stall-began", "behind-another"],
)
def test_a_statement_that_met_a_paused_leader_is_not_blamed(clients: list[Client]) -> None:
    findings, _ = diagnosed(stall(), *clients)
    assert "no_leader" in kinds(findings)
    assert "blocking_statement" not in kinds(findings)


@pytest.mark.parametrize(("layout", "is_blamed"), [("c-0.11.3", True), ("c-0.18.0", False), ("c-main", False)])
def test_a_slow_statement_alone_is_blamed_only_in_releases_without_worker_threads(layout: str, is_blamed: bool) -> None:
    """c-0.18.0 includes dqlite v1.18.3. If its process is paused, a statement takes as long as the pause."""
    findings, _ = diagnosed(stall(layout=layout), Client(A).execute(5200, SCAN, took_ms=7800))
    assert ("blocking_statement" in kinds(findings)) == is_blamed


def test_if_the_process_kept_running_the_advice_depends_on_the_release() -> None:
    answered = Client(B).execute(8000, "BEGIN")
    findings, _ = diagnosed(stall(layout="c-0.18.0"), Client(A).execute(5200, SCAN, took_ms=7800), answered)
    assert "probably blocked" in findings[0].text
    assert findings[0].advice.startswith("Check the leader's dqlite version")


def dead_leader(until: int = 30_000) -> list[Timed]:
    """The new leader's connection attempts get no response."""
    attempt = Connection(FOLLOWERS[0]._replace(port=45000), LEADER).syn()
    return stall(until) + [(10_000 + ms, attempt) for ms in (0, 1000, 3000, 7000, 15_000)]


@pytest.mark.parametrize("reconnects", [False, True])
def test_a_client_waits_for_a_dead_leader_unless_it_has_reconnected(reconnects: bool) -> None:
    waiting = Client(A).execute(6000, INSERT, None)
    again = Client(A._replace(port=40001), FOLLOWERS[0]).repeat([12_000] * reconnects, INSERT)
    findings, _ = diagnosed(dead_leader(), waiting, again)
    assert ("stale_clients" in kinds(findings)) != reconnects


@pytest.mark.parametrize(("resumed_ms", "is_stale"), [(51_000, True), (12_000, False)])
def test_a_long_wait_for_a_dead_leader_stays_reported_after_its_end(resumed_ms: int, is_stale: bool) -> None:
    waiting = Client(A).execute(6000, INSERT, None).close(50_000)
    again = Client(A._replace(port=40001), FOLLOWERS[0]).execute(resumed_ms, INSERT)
    report = api.analyze(timed(*dead_leader(55_000), *waiting.frames, *again.frames))
    stale = [finding for finding in report.findings if finding.kind == "stale_clients"]
    assert [("waited up to 44 s" in finding.text, bool(finding.ended)) for finding in stale] == [
        (True, True)
    ] * is_stale


def test_an_encrypted_wait_for_a_former_leader_stays_reported_after_its_return() -> None:
    """The requests are sent at 1.2 s, and the unplugged leader sends again at 21.2 s."""
    outage, stale = api.analyze(TEST_DATA / "reported" / "unplugged-leader-returns.pcap.xz").root_causes[:2]
    assert (outage.kind, stale.kind, stale.severity) == ("server_gone", "stale_clients", "note")
    assert "seemed to wait up to 20 s for the former leader (server 10.77.0.1)" in stale.text


# Upgrades


def members(client: Client, ms: int, *versions: tuple[int, int, int]) -> Client:
    """LXD's list of members, each with its schema, API extensions and state."""
    columns = ("id", "name", "address", "description", "schema", "api_extensions", "heartbeat", "arch", "state")
    rows = [
        [n, "secret", f"10.0.0.{n}:9001", "secret", schema, extensions, "", 2, state]
        for n, (schema, extensions, state) in enumerate(versions, start=2)
    ]
    typed = [[Value(1 if isinstance(cell, int) else 3, cell) for cell in row] for row in rows]
    query = encode_request("QUERY_SQL", {"database": 0, "sql": f"SELECT {', '.join(columns)} FROM nodes"})
    return client.request(ms, query, encode_response("ROWS", {"columns": columns, "rows": typed, "end": DONE}))


@pytest.mark.parametrize(("old", "expected"), [((60, 318, 0), "an older database schema"), ((61, 317, 0), "fewer API")])
def test_members_that_are_not_upgraded_are_named(old: tuple[int, int, int], expected: str) -> None:
    client = members(members(Client(A), 15_000, (61, 318, 0), old, old), 16_000, old)
    (finding,), health = diagnosed(heartbeats(END), client)
    assert (finding.kind, health.state) == ("upgrade_pending", "degraded")
    assert finding.text.startswith(f"Servers 3 and 4 have {expected}")
    assert "61" not in finding.text


@pytest.mark.parametrize("third", [(61, 318, 0), (60, 300, 1)], ids=["upgraded", "joining"])
def test_no_upgrade_is_pending_once_all_members_have_the_same_version(third: tuple[int, int, int]) -> None:
    client = members(Client(A), 5000, (61, 318, 0), (60, 318, 0), (60, 318, 0))
    assert diagnosed(heartbeats(END), members(client, 15_000, (61, 318, 0), (61, 318, 0), third))[0] == []


def test_a_response_that_the_capture_lacks_is_no_long_wait() -> None:
    client = Client(A).execute(1000, "BEGIN", None).execute(END - 1000, INSERT)
    findings, health = diagnosed(heartbeats(END), client)
    assert (findings, health.writes_succeed) == ([], True)


def test_a_failure_with_an_earlier_timestamp_does_not_lengthen_a_brief_lock() -> None:
    """`--process` can record the first exchange of a connection seconds before its place in the capture."""
    writer = Client(A).repeat(every_second(1000, 15_000), INSERT)
    retrying = Client(B).repeat((15_100, 15_200, 15_300), INSERT, LOCKED).execute(15_400, INSERT)
    packets = timed(*heartbeats(END), *writer.frames, *retrying.frames)
    start_ns = packets[0].time_ns
    packets = [
        packet._replace(time_ns=packet.time_ns - 6 * 10**9)
        if (packet.time_ns - start_ns) // 10**6 in (15_100, 15_101)
        else packet
        for packet in packets
    ]
    assert {finding.severity for finding in api.analyze(packets).findings} <= {"note"}


def test_a_spare_suggests_no_lost_quorum_while_the_only_voter_executes_a_statement() -> None:
    found = run("health", str(TEST_DATA / "services" / "long-statement.spare.pcapng.xz")).out
    assert "server fd77::2 is the only known voter, so writes probably wait for it" in found
    assert "quorum" not in found


def test_a_degraded_cluster_without_writes_says_which_server_its_clients_may_wait_for() -> None:
    """The former leader was unplugged 20 s ago. The others have elected a leader, but all their writes fail."""
    found = run("health", str(TEST_DATA / "services" / "clients-await-former-leader.pcapng.xz")).out
    assert found.startswith("degraded: ")
    assert "clients that seek the leader may be waiting for server fd77::1" in found


@pytest.mark.parametrize("name", ["named-member-unplugged", "holder-switched-off.probe"], ids=["idle LXD", "failures"])
def test_waiting_clients_are_not_suggested_if_silence_is_normal_or_their_writes_are_seen_to_fail(name) -> None:
    found = run("health", str(TEST_DATA / "services" / f"{name}.pcapng.xz")).out
    assert found.startswith("degraded: ")
    assert "may be waiting" not in found
