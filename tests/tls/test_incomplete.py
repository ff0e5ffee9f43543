"""Reports for an encrypted cluster whose secrets are known, but whose capture lacks packets."""

from __future__ import annotations

import shutil
from contextlib import closing
from itertools import dropwhile
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze
from raft_dissect.streams.segments import Segment, decode_segment, endpoints_of
from raft_dissect.tls.keylog import KeyLog
from tests.support import captures
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    from raft_dissect.values import Packet

needs_tshark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark, which decrypts, is not installed")

RUN = "tls13-cowsql-0.22.1"
KEYS = PCAPS / f"{RUN}.keys"
LEADER, PORT = "10.77.77.2", 9443
"""The leader of the first eight seconds according to its log, and the listening addresses of all servers."""
TWO_SECONDS = 2_000_000_000


def packets() -> list[Packet]:
    return captures.packets(f"{RUN}.pcap")


def without_one_segment_each(packets: Sequence[Packet]) -> Iterator[Packet]:
    """The capture without one segment on each connection of the leader, two seconds after its beginning."""
    lost = set()
    for packet in packets:
        segment = decode_segment(packet)
        if isinstance(segment, Segment) and segment.data and packet.time_ns > packets[0].time_ns + TWO_SECONDS:
            source, destination = endpoints_of(segment.key)
            if (source.host, destination.port) == (LEADER, PORT) and segment.key not in lost:
                lost.add(segment.key)
                continue
        yield packet


@needs_tshark
def test_an_undecryptable_leader_is_not_reported_as_silent() -> None:
    (facts,) = analyze(without_one_segment_each(packets()), tls_keys=KEYS).clusters
    assert [period.cause for period in facts.leader_unknown] == ["unreadable"]
    assert "heartbeats_absent" not in [period.cause for period in facts.leaderless]


@needs_tshark
def test_an_undecryptable_follower_is_not_reported_as_lagging() -> None:
    """Server 1 was stopped, rejects the first entries after its return, and is sent a snapshot (frame 772)."""
    lost = next(
        number
        for number, packet in enumerate(packets())
        if packet.frame > 780 and is_sent(packet, LEADER, "10.77.77.1")
    )
    findings = analyze([*packets()[:lost], *packets()[lost + 1 :]], tls_keys=KEYS).findings
    assert "slow_catch_up" not in [finding.kind for finding in findings]


def is_sent(packet: Packet, sender: str, receiver: str) -> bool:
    """Whether a packet carries data from a host to another's listening address."""
    segment = decode_segment(packet)
    if not isinstance(segment, Segment) or not segment.data:
        return False
    source, destination = endpoints_of(segment.key)
    return (source.host, destination.host, destination.port) == (sender, receiver, PORT)


@needs_tshark
def test_the_report_mentions_connections_without_a_handshake() -> None:
    """Three servers have six connections between them, and open more when one of them restarts."""
    begin = packets()[0].time_ns + TWO_SECONDS
    later = dropwhile(lambda packet: packet.time_ns < begin, packets())
    assert analyze(later, tls_keys=KEYS).capture.unread_beside_raft == 6


FORMS: dict[str, Callable[[bytes], bytes]] = {
    "with a byte-order mark": lambda log: b"\xef\xbb\xbf" + log,
    "with Windows' line ends": lambda log: log.replace(b"\n", b"\r\n"),
    "with the line ends of old Macs": lambda log: log.replace(b"\n", b"\r"),
    "in UTF-16, as PowerShell joins them": lambda log: log.decode().replace("\n", "\r\n").encode("utf-16"),
    "in big-endian UTF-16": lambda log: b"\xfe\xff" + log.decode().encode("utf-16-be"),
    "behind a syslog's words": lambda log: b"".join(
        b"Nov 23 02:39:44 lb1 haproxy[123]: " + line for line in log.splitlines(keepends=True)
    ),
}


@pytest.mark.parametrize("form", FORMS.values(), ids=list(FORMS))
def test_a_key_log_is_read_however_it_was_saved(form: Callable[[bytes], bytes], tmp_path: Path) -> None:
    path = tmp_path / "keys"
    path.write_bytes(form(KEYS.read_bytes()))
    with closing(KeyLog(str(KEYS))) as log, closing(KeyLog(str(path))) as other:
        plain, saved = log.secrets, other.secrets
    randoms = {bytes.fromhex(line.split()[1]) for line in KEYS.read_text().splitlines() if line[0] != "#"}
    assert len(saved) == len(randoms)
    assert all({*saved.of(random)} == {*plain.of(random)} for random in randoms)
