"""The released surface (docs/compatibility.md). `python -m tests.support.released` extends it for a release."""

from __future__ import annotations

import re
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from tests.support.build.capture_files import pcap
from tests.support.build.packets import ACK, RST, Address, Connection, capture
from tests.support.build.scenarios import scenario
from tests.support.captures import FILES
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA
from tests.support.surface import OUTPUTS, of_findings, of_output, of_the_package

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.values import Packet

FOLDER = TEST_DATA / "released"
SHOWN_QUICKLY = FOLDER / "surface.txt"
SHOWN_BY_ALL_CAPTURES = FOLDER / "surface_of_all_captures.txt"
"""The part of the surface that no quick test shows: mostly enum values for rare events."""
KNOWN_COMMITS = SITUATIONS / "all-disks-slow.pcap"
"""A capture with precise commit latencies."""
FINDINGS = FOLDER / "findings.txt"
"""The kinds of findings that a release has reported for a capture, once for each output."""
WITH_FINDINGS = (
    PCAPS / "dq7-dqlite-1.18.6.pcap",
    PCAPS / "s1-hostnames-cowsql-0.22.1.any1.pcap",
    PCAPS / "s7-stall-canon-0.18.1.pcap",
    PCAPS / "s8-reorder10-canon-0.18.1.pcap",
    TEST_DATA / "drills" / "0115-go-clear-5-loss-leader" / "at2.wire.pcap.gz",
    TEST_DATA / "drills" / "0912-go-tls-3-second-address-follower" / "at3.process.whole.pcapng.gz",
    SITUATIONS / "all-disks-slow.pcap",
    SITUATIONS / "crash-loop.pcap",
    SITUATIONS / "cut-one-way.pcap",
    SITUATIONS / "far-apart.pcap",
    SITUATIONS / "firewall-reject.pcap",
    SITUATIONS / "hung-follower.pcap",
    SITUATIONS / "leader-disk-slow.pcap",
    SITUATIONS / "member-moved.leader.pcap",
    SITUATIONS / "mtu.pcap",
    SITUATIONS / "old-backup.pcap",
    SITUATIONS / "one-follower-disk-slow.pcap",
    SITUATIONS / "one-of-three-alone.pcap",
    SITUATIONS / "same-id.pcap",
    SITUATIONS / "snapshot-loop.pcap",
)
"""Together they show the kinds in `FINDINGS`. If a corrected diagnosis drops a kind, add a capture that shows it."""
_KIND_OF_FINDING = re.compile(r"json report \.findings\[\](\.effects\[\])?\.kind = ")


def cluster() -> list[Packet]:
    """The packets of a cluster with many kinds of events."""
    return scenario((FOLDER / "cluster.txt").read_text()).packets


def quick_surface(folder: Path) -> set[str]:
    """The surface except for what only some example captures show. A generated capture is put into `folder`."""
    path = folder / "cluster.pcap"
    packets = cluster()
    # Omit one packet, so that the outputs also have their keys for a gap.
    missing = max(place for place, packet in enumerate(packets) if packet.original_length > 1400)
    path.write_bytes(pcap(*packets[:missing], *packets[missing + 1 :]))
    shown = [of_output(name, str(path)) for name in OUTPUTS]
    others = ("tls13-cowsql-0.22.1.pcap", str(SITUATIONS / "tls-leader-stalls.pcap"), str(KNOWN_COMMITS))
    return _without_kinds(of_the_package().union(*shown, *(of_output("report", other) for other in others)))


def surface_of_all_captures() -> set[str]:
    """The output keys and values of all example captures. This takes minutes."""
    return _without_kinds({fact for name in OUTPUTS for file in FILES for fact in of_output(name, file)})


def surface_of_findings(folder: Path) -> set[str]:
    """The kinds of findings in real output. A generated capture is put into `folder`."""
    refused = folder / "refused.pcap"
    refused.write_bytes(pcap(*_refused_by_a_running_server()))
    one_sided = folder / "one-sided.pcap"
    one_sided.write_bytes(pcap(*_requests_alone()))
    return {fact for path in (*WITH_FINDINGS, refused, one_sided) for fact in of_findings(str(path))}


def _requests_alone() -> list[Packet]:
    """The capture holds a leader's heartbeats, and nothing of its followers."""
    return scenario(
        "cluster 1 2 3 release cowsql-0.22.1\nat 0ms..2s every 100ms 1 -> 2,3 AppendEntries term=2 prev=5/2 commit=5\n"
    ).packets


def _refused_by_a_running_server() -> list[Packet]:
    """Server 2 follows its leader, and refuses three connections from server 3."""
    packets = scenario(
        "cluster 1 2 3 release cowsql-0.22.1\n"
        "at 0ms..2s every 100ms      1 -> 2,3  AppendEntries term=2 prev=5/2 commit=5\n"
        "at 1ms..2001ms every 100ms  2,3 -> 1  AppendEntriesResult term=2 last=5\n"
    ).packets
    attempts = (Connection(Address("10.0.0.3", 50000 + number), Address("10.0.0.2", 9001)) for number in range(3))
    frames = [frame for attempt in attempts for frame in (attempt.syn(), attempt.reply(0, b"", RST | ACK))]
    refusals = capture(frames, start_ns=packets[len(packets) // 2].time_ns)
    return sorted([*packets, *refusals], key=lambda packet: packet.time_ns)


def _without_kinds(facts: set[str]) -> set[str]:
    """Remove finding kinds, which `FINDINGS` covers. Which capture has a kind changes with each correction."""
    return {fact for fact in facts if not _KIND_OF_FINDING.match(fact)}


def gone(file: Path, now: set[str]) -> list[str]:
    """The facts in `file` that no longer hold."""
    return [fact for fact in file.read_text().splitlines() if fact not in now]


def _add(file: Path, shown: set[str], listed_elsewhere: Collection[str] = ()) -> None:
    facts = shown.difference(listed_elsewhere)
    released = set(file.read_text().splitlines()) if file.exists() else set()
    file.write_text("".join(f"{fact}\n" for fact in sorted(released | facts)))
    print(f"{file.name}: {len(facts - released)} added")
    for fact in sorted(released - shown):
        print(f"  released, but no longer shown: {fact}")


if __name__ == "__main__":
    with TemporaryDirectory() as folder:
        quick = quick_surface(Path(folder))
        _add(FINDINGS, surface_of_findings(Path(folder)))
    _add(SHOWN_QUICKLY, quick)
    _add(SHOWN_BY_ALL_CAPTURES, surface_of_all_captures(), listed_elsewhere=quick)
