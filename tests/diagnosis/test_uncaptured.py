"""Packets that only the capture lacks are no fault and no recovery, even if the file has no drop counts."""

from pathlib import Path

import pytest

from raft_dissect import analyze
from tests.support.build import rewriting
from tests.support.build.absences import facts, opened, refused, unacknowledged, without_server_2
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat, heartbeats, ms
from tests.support.build.hosts import THREE, host, write_inspected
from tests.support.build.packets import MILLISECOND, START
from tests.support.build.scripts import Script, command
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, tcp_of
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA
from tests.support.statements import Statements


@pytest.mark.parametrize("seconds", [5, 15])
def test_a_pause_of_tcpdump_is_no_pause_of_the_leader(tmp_path, seconds):
    """Two healthy members of LXD."""
    (stored,) = TEST_DATA.glob("drills/18105-*/at1.wire.late.pcap.xz")
    blocks = rewriting.read(stored)
    first = rewriting.span(blocks)[0] + 6000 * MILLISECOND
    kept = [block for block in blocks if not first < (block.time_ns or 0) < first + seconds * 1000 * MILLISECOND]
    file = str(rewriting.write(kept, tmp_path / "paused.pcapng"))
    assert [found.kind for found in analyze(file).findings if found.severity != "note"] == []
    line = run("health", "--servers", "2", file).out
    assert line.startswith("healthy")
    assert "since" not in line


def test_refusals_that_the_capture_lacks_are_no_firewall():
    attempts = refused(*range(3200, 20_000, 500))
    captured = [packet for number, packet in enumerate(attempts) if number % 10 != 5]  # every fifth RST is missing
    found = facts(without_server_2(beat(Script(), 0, 3000, 2, 3).at(3000).kill(2), 3000, 20_000), *captured)
    assert {failure.kind for failure in found.unreached} == {"refused"}


def test_responses_that_wait_behind_a_missing_segment_are_no_silence(tmp_path):
    packets = heartbeats(12).packets()
    lost = next(packet for packet in packets if ms(packet.time_ns) > 4000 and tcp_of(packet).hosts[0][-1] == 2)
    file = tmp_path / "lossy.pcap"
    file.write_bytes(pcap(*(packet for packet in packets if packet != lost)))
    kinds = {event["event"] for event in run("events", "--json", str(file)).records}
    assert "diagnostic" in kinds
    assert kinds.isdisjoint({"follower_silent", "follower_returned"})


@pytest.mark.parametrize(("until", "is_lagging"), [(11_000, False), (17_000, True)])
def test_an_entry_whose_request_is_missing_is_not_as_old_as_the_capture(until, is_lagging):
    script = heartbeats(10).at(10_000).append(1, 2, 2, (2, 2), command(2))
    for time in range(10_500, until, 500):
        script.at(time).append(1, 2, 2, (2, 3)).result(2, 1, 2, 1)
    assert bool(script.facts().backlogs) == is_lagging


def test_a_server_is_not_back_because_the_capture_dropped_packets(tmp_path):
    """Server 2 is unplugged at 3 s. Its leader's last retransmission is at 15.6 s."""
    script = without_server_2(beat(Script(), 0, 3000, 2, 3), 3000, 45_000)
    whole = tmp_path / "whole.pcap"
    whole.write_bytes(pcap(*by_time([*script.packets(), *sent_at(*opened(2900), *unacknowledged(3000, times=7))])))
    blocks = rewriting.with_drops(rewriting.read(whole), START + 17_000 * MILLISECOND, START + 19_000 * MILLISECOND)
    events = run("events", str(rewriting.write(blocks, tmp_path / "drops.pcapng"))).out
    assert "server 2 is unreachable" in events
    assert "is back after" not in events
    assert "cannot show whether it is back" in events


def health_with_drops(name, begin, end, folder):
    """The line for a recording of `health` that lacks the packets from second `begin` to second `end`."""
    blocks = rewriting.read(TEST_DATA / "services" / f"{name}.pcapng.xz")
    first = rewriting.span(blocks)[0]
    poorer = rewriting.with_drops(blocks, first + int(begin * 1e9), first + int(end * 1e9))
    return " ".join(run("health", str(rewriting.write(poorer, folder / "drops.pcapng"))).out.split())


@pytest.mark.parametrize("name", ["outbound-rejected", "outbound-icmp", "prohibited-by-rule"])
def test_a_brief_drop_does_not_move_the_blame_from_a_hosts_firewall_to_its_peers(tmp_path, name):
    assert "the outbound rules of its own firewall" in health_with_drops(name, 1.5, 2, tmp_path)


@pytest.mark.parametrize("name", ["outbound-rejected", "prohibited-by-rule"])
def test_continuous_drops_do_not_move_the_blame_from_a_hosts_firewall_to_its_peers(tmp_path, name):
    blocks = rewriting.read(TEST_DATA / "services" / f"{name}.pcapng.xz")
    first, last = rewriting.span(blocks)
    for time_ns in range(first + 50_000_000, last, 300_000_000):
        blocks = rewriting.with_drops(blocks, time_ns, time_ns + 1_000_000)
    found = Statements(rewriting.write(blocks, tmp_path / "drops.pcapng"))
    assert (found.state, [str(finding) for finding in found.findings if finding.severity != "note"]) == ("unknown", [])


def test_a_lock_whose_release_may_have_been_dropped_keeps_the_advice_to_end_it(tmp_path):
    line = health_with_drops("periodic-lock", 6.5, 7.8, tmp_path)
    assert line.startswith("unknown: the write lock on server 10.77.0.1 was held for at least")
    assert "if writes still fail, find the process of client" in line


def test_refusals_during_a_drop_do_not_implicate_the_hosts_firewall(tmp_path):
    """The RSTs may have been on the wire."""
    blocks = rewriting.read(TEST_DATA / "services" / "outbound-rejected.pcapng.xz")
    first, last = rewriting.span(blocks)
    notice = next(block for block in rewriting.with_drops(blocks, first, last) if b"dropped packets" in block.body)
    start = next(index for index, block in enumerate(blocks) if block.time_ns)
    path = rewriting.write([*blocks[:start], notice, *blocks[start:]], tmp_path / "drops.pcapng")
    assert "outbound rules" not in " ".join(run("health", str(path)).out.split())


def test_a_follower_whose_last_heartbeats_were_dropped_is_not_said_to_lack_them(tmp_path):
    line = health_with_drops("wrong-id", 4, 5, tmp_path)
    assert line.startswith("unknown: the capture dropped packets")


def test_a_spare_does_not_vouch_for_a_leader_that_has_yet_to_answer_its_client(tmp_path):
    """The only voter is frozen. The drop hides the first request, so only a wait of 1.4 s remains."""
    assert health_with_drops("frozen-sole-voter", 0.5, 0.9, tmp_path).startswith("unknown")


@pytest.mark.parametrize(
    ("own", "claim"),
    [
        (host(4, (*THREE, "standby"), probes={}), "receives no Raft messages"),
        (host(2, probes={3: "refused"}), "sees no leader"),
    ],
)
def test_a_probing_member_does_not_take_dropped_heartbeats_for_missing_ones(tmp_path, own, claim):
    blocks = rewriting.read(Path(write_inspected(tmp_path, own, beat(Script(), 0, 10_000, own.own.id).packets())))
    poorer = rewriting.with_drops(blocks, START + 7000 * MILLISECOND, START + 10_000 * MILLISECOND)
    line = " ".join(run("health", str(rewriting.write(poorer, tmp_path / "drops.pcapng"))).out.split())
    assert line.startswith("unknown")
    assert claim not in line


def test_drops_do_not_hide_a_stored_configuration_without_voters(tmp_path):
    blocks = rewriting.read(Path(write_inspected(tmp_path, host(2, ("spare", "standby"), probes={}))))
    poorer = rewriting.with_drops(blocks, START + 1000 * MILLISECOND, START + 10_000 * MILLISECOND)
    line = " ".join(run("health", str(rewriting.write(poorer, tmp_path / "drops.pcapng"))).out.split())
    assert "has a configuration without voters" in line


@pytest.mark.parametrize("held", [5, 100])
def test_a_follower_does_not_lag_because_a_missing_request_holds_back_the_next_ones(held):
    """Every entry is acknowledged at once. The requests after the gap are read only after their results."""
    script = Script()
    for index in range(1, 56 + held):
        script.at(200 * index).append(1, 2, 2, (2, index), command(2)).result(2, 1, 2, index + 1)
    captured = [packet for packet in script.packets() if ms(packet.time_ns) != 200 * 55]
    (pair,) = analyze(captured).clusters[0].replication
    assert pair.behind is None
