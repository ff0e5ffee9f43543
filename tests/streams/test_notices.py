"""Host notices from unanswered ARP and neighbour discovery, and from ICMP errors."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.values import HostNotice
from tests.support import captures
from tests.support.build.notices import (
    ANSWERED,
    ANSWERED_6,
    ASKED,
    ASKED_6,
    ONE,
    ONE_6,
    ROUTER,
    ROUTER_6,
    TWO,
    TWO_6,
    arp,
    icmp,
    icmpv6,
    neighbour,
)
from tests.support.build.packets import (
    MILLISECOND,
    SECOND,
    SLL,
    SYN,
    Address,
    capture,
    ipv4,
    ipv6,
    linux_sll,
    tcp,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.values import Packet

TAG = bytes.fromhex("81000007")
"""VLAN 7 (IEEE 802.1Q)."""


def syn(source: str, destination: str) -> bytes:
    """What server 1 sends to the port of server 2, from its IP header on."""
    ends = Address(source, 40000), Address(destination, 9001)
    return (ipv6 if ":" in source else ipv4)(source, destination, tcp(*ends, 1, 0, SYN, b""))


def notices(packets: Iterable[Packet]) -> list[HostNotice]:
    return [event for event in captures.run(packets).events if isinstance(event, HostNotice)]


def emitted(frames: Sequence[bytes], step_ns: int = SECOND) -> list[tuple[object, ...]]:
    """Kind, target, requester, first and last frame, and number of requests."""
    found = notices(capture(frames, step_ns=step_ns))
    return [(item.kind, item.host, item.asker, item.place.frame, item.last.frame, item.times) for item in found]


@pytest.mark.parametrize(
    ("request_", "asker", "host"),
    [(ASKED, ONE, TWO), (arp(1, ONE, TWO, TAG), ONE, TWO), (ASKED_6, ONE_6, TWO_6)],
    ids=["arp", "arp in a VLAN", "ipv6"],
)
def test_three_unanswered_requests_mean_unresolved(request_: bytes, asker: str, host: str) -> None:
    """Linux sends three requests a second apart before it gives up, and starts again with the next packet."""
    assert emitted([request_] * 4) == [("unresolved", host, asker, 1, 3, 3), ("unresolved", host, asker, 1, 4, 4)]


def test_requests_that_are_not_repeated_a_second_later_were_answered() -> None:
    """A host flushes its neighbours whenever its carrier is lost. A third host sees none of the replies."""
    assert emitted([ASKED] * 5, step_ns=4 * SECOND) == []


def probe_syn(source: str, destination: str) -> bytes:
    """Like `syn`, with the maximum segment size of `health --probe`."""
    segment = tcp(Address(source, 40000), Address(destination, 9001), 1, 0, SYN, b"", options=b"\x02\x04\x02\x65")
    return (ipv6 if ":" in source else ipv4)(source, destination, segment)


def test_the_requests_that_accompany_a_probe_are_no_evidence() -> None:
    """`health --probe` at server 1 reaches a third member, and finds server 2 switched off."""
    probe = ASKED[:12] + b"\x08\x00" + probe_syn(ONE, ROUTER)
    assert emitted([ASKED, probe, ASKED, ASKED] * 3) == []
    assert len(emitted([probe, *[ASKED] * 7])) == 1  # the last three are its server's own
    assert len(emitted([*[ASKED] * 3, probe, ASKED])) == 2


def test_the_requests_that_verify_a_stale_entry_after_a_probe_are_no_evidence() -> None:
    """Linux sends the SYN to the cached MAC address, and waits 5 s before it verifies that address."""
    probe = ASKED[:12] + b"\x08\x00" + probe_syn(ONE, TWO)
    pause = [arp(1, "0.0.0.0", ROUTER)] * 4
    assert emitted([probe, *pause, *[ASKED] * 3]) == []
    assert len(emitted([probe, *pause * 4, *[ASKED] * 3])) == 1


def test_an_icmp_error_about_a_probe_is_no_evidence() -> None:
    """Linux quotes the whole SYN, even if it was never sent. A router may quote only its ports."""
    assert emitted([icmp(3, 1, probe_syn(ONE, TWO)), icmpv6(1, 1, probe_syn(ONE_6, TWO_6))]) == []
    probe = ASKED[:12] + b"\x08\x00" + probe_syn(ONE, TWO)
    assert emitted([probe, icmp(3, 13, probe_syn(ONE, TWO)[:28])]) == []
    assert len(emitted([probe, icmp(3, 13, syn(ONE, ROUTER))])) == 1


def test_a_packet_that_expires_in_transit_is_unreachable_unless_it_is_a_traceroute() -> None:
    expired = icmp(11, 0, syn(ONE, TWO)), icmpv6(3, 0, syn(ONE_6, TWO_6))
    assert [found[:2] for found in emitted(expired)] == [("unreachable", TWO), ("unreachable", TWO_6)]
    traced = ipv4(ONE, TWO, tcp(Address(ONE, 40000), Address(TWO, 9001), 1, 0, SYN, b"", options=b"\x02\x04\x05\xb4"))
    with_low_ttl = ASKED[:12] + b"\x08\x00" + traced[:8] + b"\x03" + traced[9:]
    assert emitted([with_low_ttl, expired[0]]) == []
    reused = ASKED[:12] + b"\x08\x00" + traced
    assert len(emitted([with_low_ttl, reused, expired[0]], step_ns=600 * SECOND)) == 1


def test_unresolved_is_detected_in_a_cooked_capture() -> None:
    cooked = bytearray(linux_sll(ASKED[14:]))
    cooked[14:16] = b"\x08\x06"
    (notice,) = notices(capture([bytes(cooked)] * 3, step_ns=SECOND, link=SLL))
    assert (notice.kind, notice.host) == ("unresolved", TWO)


@pytest.mark.parametrize(
    ("request_", "answer"),
    [(ASKED, ANSWERED), (ASKED, arp(1, TWO, TWO)), (ASKED_6, ANSWERED_6)],
    ids=["arp", "announced", "ipv6"],
)
def test_a_host_that_replies_or_announces_itself_is_resolved(request_: bytes, answer: bytes) -> None:
    assert emitted([request_, request_, answer, request_, request_]) == []


def test_requests_minutes_apart_are_not_a_series() -> None:
    """Replies are unicast, so other hosts see only the requests."""
    assert emitted([ASKED] * 5, step_ns=60 * SECOND) == []


@pytest.mark.parametrize("step_ms", [300, 600])
def test_requests_that_come_before_a_repetition_is_due_are_not_a_series(step_ms: int) -> None:
    """The requester keeps losing its entry, and a third host's capture lacks the unicast replies."""
    assert emitted([ASKED_6] * 10, step_ms * MILLISECOND) == []


def test_a_request_captured_on_each_port_of_a_bridge_counts_once() -> None:
    assert emitted([ASKED, ASKED, ASKED, ASKED, ANSWERED], step_ns=MILLISECOND // 100) == []


def test_duplicate_address_probes_are_ignored() -> None:
    """Probes have no sender yet (RFC 5227 and 4862)."""
    assert emitted([arp(1, "0.0.0.0", TWO)] * 4) == emitted([neighbour(135, "::", TWO_6)] * 4) == []


@pytest.mark.parametrize(
    ("frame", "kind", "mtu"),
    [
        (icmp(3, 1, syn(ONE, TWO)), "unreachable", None),
        (icmp(3, 3, syn(ONE, TWO)), "rejected", None),
        (icmp(3, 13, syn(ONE, TWO)), "rejected", None),
        (icmp(3, 4, syn(ONE, TWO), 1400), "too_big", 1400),
        (icmp(3, 4, syn(ONE, TWO)), "too_big", None),  # routers from before RFC 1191
        (icmp(3, 1, syn(ONE, TWO)[:28]), "unreachable", None),  # all that RFC 792 asks for
        (icmpv6(1, 3, syn(ONE_6, TWO_6)), "unreachable", None),
        (icmpv6(1, 1, syn(ONE_6, TWO_6)), "rejected", None),
        (icmpv6(2, 0, syn(ONE_6, TWO_6), 1280), "too_big", 1280),
    ],
    ids=["host", "port", "firewall", "size", "size of old", "short", "host 6", "firewall 6", "size 6"],
)
def test_an_icmp_error_names_its_connection(frame: bytes, kind: str, mtu: int | None) -> None:
    six = frame[12:14] == b"\x86\xdd"
    asker, host, by = (ONE_6, TWO_6, ROUTER_6) if six else (ONE, TWO, ROUTER)
    for each in (frame, frame[:12] + TAG + frame[12:]):
        (notice,) = notices(capture([each]))
        assert (notice.kind, notice.host, notice.port, notice.mtu) == (kind, host, 9001, mtu)
        assert (notice.asker, notice.by) == (asker, by)


def test_other_icmp_is_ignored() -> None:
    udp = ipv4(ONE, TWO, bytes(8), protocol=17)
    assert emitted([icmp(8, 0, syn(ONE, TWO)), icmp(11, 1, syn(ONE, TWO)), icmp(3, 1, udp)]) == []


@pytest.mark.parametrize(
    "frame",
    [
        ASKED,
        ASKED_6,
        icmp(3, 1, ipv4(ONE, TWO, syn(ONE, TWO)[20:], options=bytes([1] * 8))),
        icmpv6(1, 3, syn(ONE_6, TWO_6)),
    ],
    ids=["arp", "neighbour", "icmp", "icmpv6"],
)
def test_a_truncated_packet_gives_the_same_notice_or_none(frame: bytes) -> None:
    (whole,) = notices(capture([frame] * 3, step_ns=SECOND))[:1]
    for snaplen in range(0, len(frame), 3):
        assert notices(capture([frame] * 3, step_ns=SECOND, snaplen=snaplen))[:1] in ([], [whole])
