"""Packets that only the capture lacks are no fault and no recovery, even if the file has no drop counts."""

import pytest

from raft_dissect import analyze
from tests.support.build import rewriting
from tests.support.build.absences import facts, opened, refused, unacknowledged, without_server_2
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat, heartbeats, ms
from tests.support.build.packets import MILLISECOND, START
from tests.support.build.scripts import Script, command
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, tcp_of
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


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
