"""TLS without secrets: estimates from record sizes and times, compared with the servers' logs."""

from __future__ import annotations

import gc
import random
from functools import lru_cache
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.dissection import Dissection
from raft_dissect.results.builder import ReportBuilder
from raft_dissect.tls.estimates.roles import Candidate
from raft_dissect.values import Packet
from tests.support import captures
from tests.support.build.packets import FIN, PSH, SECOND, START, Address, Connection
from tests.support.build.scripts import Script, command
from tests.support.build.tls_captures import TLS_1_2, TLS_1_3, Exchange, Sealing, sealed
from tests.support.captures import truth
from tests.support.drive.command import run
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterable
    from ssl import TLSVersion

    from raft_dissect.tls.estimates import SealedFacts

RUN = "tls13-cowsql-0.22.1"
HEARTBEAT = {
    f"{RUN}.pcap": 0.1,
    "s1-canon-0.18.1.pcap": 0.1,
    "s2-cowsql-0.22.1.pcap": 0.05,
    "s3-cowsql-0.22.1.pcap": 0.04,
    "s5-canon-0.18.1.pcap": 0.05,
}
"""The configured heartbeat interval of a run, in seconds."""


def estimates(packets: Iterable[Packet]) -> tuple[SealedFacts, ...]:
    return analyze(packets).sealed


@lru_cache
def of_run(file: str, version: TLSVersion = TLS_1_3) -> SealedFacts:
    packets = captures.packets(file)
    (facts,) = estimates(packets if file.startswith(RUN) else sealed(packets, None, Sealing(version)))
    return facts


FILES = list(HEARTBEAT) if EVERY else [f"{RUN}.pcap", "s3-cowsql-0.22.1.pcap", "s5-canon-0.18.1.pcap"]


@pytest.mark.parametrize("file", FILES)
def test_the_heartbeat_estimate_is_within_ten_percent(file: str) -> None:
    for version in (TLS_1_2, TLS_1_3):
        assert of_run(file, version).heartbeat_seconds == pytest.approx(HEARTBEAT[file], rel=0.1)


def test_the_downtime_in_a_restart_loop_is_no_heartbeat_interval() -> None:
    """Entries every 200 ms leave no heartbeat to measure, and the follower is down for 3 s in every 6."""
    script = Script()
    for start in range(0, 24_000, 6000):
        for time in range(start, start + 3000, 200):
            script.at(time).append(1, 2, 2, (time, 2), command(2, 2000)).result(2, 1, 2, time + 1)
        script.kill(2)
    (facts,) = estimates(sealed(script.packets(), None, Sealing(TLS_1_3)))
    assert facts.heartbeat_seconds == pytest.approx(0.2, rel=0.1)


@pytest.mark.parametrize("file", FILES)
def test_every_estimated_leader_was_the_leader(file: str) -> None:
    run_ = truth(file.removesuffix(".pcap"))
    facts = of_run(file)
    elected = sorted((each["t"], each["node"]) for leaders in run_["leaders_by_term"].values() for each in leaders)
    hosts = run_.get("ips") or {node: address.partition(":")[0] for node, address in run_["nodes"].items()}
    assert {leader.leader.host for leader in facts.leaders} == {hosts[str(node)] for _, node in elected}
    for leader in facts.leaders:
        middle = (leader.first.time_ns + leader.last.time_ns) / 2 / SECOND
        assert leader.leader.host == hosts[str([node for time, node in elected if time <= middle][-1])]


def test_a_snapshot_is_detected_and_goes_to_the_server_that_logged_it() -> None:
    facts = of_run(f"{RUN}.pcap")
    (snapshot,) = [burst for burst in facts.bursts if burst.looks_like == "snapshot"]
    hosts = truth(RUN)["ips"]
    (sent,) = {(each["node"], each["peer"]) for each in truth(RUN)["install_snapshot_received"]}
    assert snapshot.receiver.host == hosts[str(sent[0])]
    assert snapshot.sender.host == hosts[str(sent[1])]
    assert snapshot.bytes >= 64 * 1024


def test_a_killed_server_is_silent_until_it_restarts() -> None:
    """Server 1 was killed 3.0 s after the start of the run, and restarted 2 s later."""
    events = truth(RUN)["orchestrator_events"]
    killed, started = (next(e["t"] for e in events if e["what"] == what and e["node"] == 1 and e["t"] > after)
                       for what, after in (("kill", 0), ("start", events[3]["t"])))  # fmt: skip
    silence = max(
        (each for each in of_run(f"{RUN}.pcap").silences if each.server and each.server.host == truth(RUN)["ips"]["1"]),
        key=lambda each: each.last.time_ns - each.first.time_ns,
    )
    assert silence.first.time_ns / SECOND <= killed < started <= silence.last.time_ns / SECOND


def test_all_servers_are_silent_between_the_death_of_the_leader_and_the_election() -> None:
    """With C-Raft's default election timeout, that takes 1 to 2 s."""
    killed = max(event["t"] for event in truth(RUN)["orchestrator_events"] if event["what"] == "kill")
    (silence,) = (each for each in of_run(f"{RUN}.pcap").silences if each.server is None)
    assert silence.first.time_ns / SECOND == pytest.approx(killed, abs=0.2)
    assert SECOND <= silence.last.time_ns - silence.first.time_ns <= 2 * SECOND


def browsing(seconds: int, keep_alive: bool) -> list[Packet]:
    """Three hosts whose browsers repeatedly query each other's web servers, with small requests and large responses."""
    choice = random.Random(7)
    hosts = [f"10.1.0.{number}" for number in (1, 2, 3)]
    timed: list[tuple[int, bytes]] = []
    port = 40_000
    for client in hosts:
        for server in hosts:
            if client == server:
                continue
            for begin in range(0, seconds, seconds if keep_alive else 1):
                port += 1
                timed += _visit(
                    Address(client, port), Address(server, 443), begin, seconds if keep_alive else 1, choice
                )
    timed.sort()
    return [Packet(data, START + time, 1, len(data), frame) for frame, (time, data) in enumerate(timed, 1)]


def _visit(
    client: Address, server: Address, begin: int, seconds: int, choice: random.Random
) -> list[tuple[int, bytes]]:
    connection, exchange = Connection(client, server), Exchange(TLS_1_3, None)
    now = begin * SECOND + choice.randrange(SECOND // 10)
    timed = [(now + step, data) for step, data in enumerate(connection.opening())]
    sent = [0, 0]

    def send(side: int, data: bytes, flags: int) -> None:
        nonlocal now
        now += choice.randrange(500_000, 3_000_000)
        packet = (connection.data, connection.reply)[side](sent[side], data, flags)
        sent[side] += len(data)
        timed.append((now, packet))

    for side, data in exchange.handshake():
        send(side, data, PSH)
    for _ in range(10 * seconds):
        send(0, exchange.write(0, bytes(200)), PSH)
        send(1, exchange.write(1, bytes(choice.randrange(500, 4000))), PSH)
        now += SECOND // 10 - 4_000_000
    send(0, b"", FIN)
    return timed


@pytest.mark.parametrize("keep_alive", [False, True])
def test_browsers_are_not_a_raft_cluster(keep_alive: bool) -> None:
    packets = browsing(5, keep_alive)
    report = analyze(packets)
    assert report.capture.other_streams == {"tls": 6 if keep_alive else 30}
    assert (report.sealed, report.estimated, report.findings) == ((), (), ())


def test_one_second_of_traffic_gives_no_estimate() -> None:
    packets = captures.packets(f"{RUN}.pcap")
    assert estimates(packet for packet in packets if packet.time_ns < packets[0].time_ns + SECOND) == ()


def test_estimates_work_for_a_file_and_for_a_pipe() -> None:
    (from_file,) = analyze(PCAPS / f"{RUN}.pcap").sealed
    assert from_file == of_run(f"{RUN}.pcap")
    dissection = Dissection(captures.packets(f"{RUN}.pcap"), watch_sealed=True)
    builder = ReportBuilder()
    for batch in dissection.batches():
        builder.feed(batch)
    assert builder.report(dissection).sealed == (from_file,)
    piped = run("report", "--json", "-", stdin=(PCAPS / f"{RUN}.pcap").read_bytes())
    named = run("report", "--json", f"{RUN}.pcap")
    assert piped.out.replace('"-"', f'"{RUN}.pcap"') == named.out


def test_every_figure_is_marked_as_an_estimate() -> None:
    import json

    (facts,) = json.loads(run("report", "--json", f"{RUN}.pcap").out)["sealed"]
    assert facts["estimate"] is True
    assert facts["heartbeat"]["estimate"] is True
    assert all(each["estimate"] for name in ("servers", "leaders", "bursts", "silences") for each in facts[name])
    text = run("report", f"{RUN}.pcap").out
    inside = text[text.index("Encrypted traffic") :]
    titles = [line for line in inside.splitlines() if line.startswith("Encrypted traffic:")]
    assert len(titles) == 4
    assert all("estimated" in title for title in titles)
    assert "heartbeat interval: ~100 ms" in inside


def test_with_the_secrets_nothing_is_estimated() -> None:
    report = analyze(PCAPS / f"{RUN}.dsb.pcapng")
    assert report.clusters
    assert not report.sealed


def test_the_connections_of_a_restarted_server_are_listed_with_their_ends() -> None:
    """By the log of the run, the server on 10.77.77.1 was killed 2.14 s after the first packet."""
    report = analyze(PCAPS / "tls13-cowsql-0.22.1.pcap")
    (found,) = report.sealed
    first = next(connection for connection in found.connections if connection.client == "10.77.77.1")
    assert (first.ended.time_ns - report.capture.first_ns) / 1e9 == pytest.approx(2.14, abs=0.01)
    assert ("10.77.77.1", first.ended.time_ns) in [(host, last_ns) for host, _, last_ns in found.ran]


def test_closed_connections_that_were_not_raft_are_forgotten() -> None:
    """Otherwise a recorder grows with each of go-dqlite's role checks."""

    def candidates() -> int:
        return sum(type(found) is Candidate for found in gc.get_objects())

    dissection = Dissection(browsing(5, keep_alive=False), watch_sealed=True)
    list(dissection)
    before = candidates()
    dissection.forget(START + 60 * SECOND)
    assert before - candidates() == 5 * 6
