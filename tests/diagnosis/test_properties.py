"""Laws that the diagnosis of every stored capture obeys, whatever happened in it."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from tests.drills.truth import Truth
from tests.support.build import rewriting
from tests.support.effort import thorough
from tests.support.paths import PCAPS, ROOT, TEST_DATA
from tests.support.statements import Statements

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

_FOLDERS = ("broken", "clients", "content", "drills", "latency", "members", "reported", "services", "situations")
CAPTURES = sorted(
    str(path.relative_to(ROOT))
    for folder in (PCAPS, *(TEST_DATA / name for name in _FOLDERS))
    for path in folder.rglob("*.pcap*")
)
MEMBER_LISTS = {
    capture: folder / name
    for capture in CAPTURES
    if (folder := (ROOT / capture).parent).parent == TEST_DATA / "drills"
    and (folder / (name := Truth.load(folder).member_list)).is_file()
}
_SAMPLE_SIZE = 10
_LARGE_ID = 2**32
"""Larger ids can be found in messages by their bytes alone."""

_MOVES = ("address-changed", "moved")
"""Nothing responds at the old address, so only destination MAC addresses show whose it was. `any` lacks them."""

_ALWAYS = {
    "prefix": (
        "commits-what-is-lost",
        "listener-gone.wire",
        "far-apart",
        "catch-up-then-restart",
        "leader-hung.one-peer",
        "11114-",
        "13217-",
        "0393-",
        "15100-",
        "15135-",
        "20415-",
        "20434-",
        "24126-",
        "35607-",
        "35632-",
        "35730-",
        "37762-",
        "back-after-probe",
        "blocking-switch.follower",
        "brief-own-firewall.pcap",
        "brief-syn-rule",
        "drops-long-packets",
        "excluded-by-icmp.probed",
        "forwarding-member",
        "frozen-sole-voter",
        "gone-and-restarting",
        "leader-path-blocked",
        "leaders-crash",
        "locked-without-leader",
        "lossy-leader.probed",
        "lossy-site",
        "mid-transfer.follower",
        "outbound-icmp",
        "own-link-flaps.probed",
        "peer-firewall-resets",
        "restart-with-leader",
        "syns-reset.probed",
        "unplugged-leader-returns",
        "voter-removed",
    ),
    "member list": ("27007-", "27014-", "35323-", "44031-"),
    "IPv6": (
        "blocking-switch.follower",
        "lossy-follower.probed",
        "11225-",
        "15100-",
        "35620-",
        "s8-reorder10-canon-0.18.1.",
        "peer-drops-arp",
        "routing-loop",
    ),
    "any": ("9112-", "24126-", "57540-", "ends-in-backoff", "tls13-cowsql", "virtual-address-slow-timers"),
    "snaplen": (
        "s1-hostnames",
        "s3-cowsql",
        "all-disks-slow",
        "commits-what-is-lost",
        "join-never-promoted.wire",
        "moved-beside-spare",
    ),
    "drops": (
        "state-lost.large-segment",
        "drops-long-packets",
        "s9-canon0.18.1+cowsql",
        "clocks-differ.old-leader",
        "commits-what-is-lost",
        "5127-",
        "5472-",
        "14059-",
        "standby-snapshot.wire",
        "0706-",
        "10640-",
        "13164-",
        "5108-",
        "9155-",
        "4008-",
        "13154-",
        "35629-",
        "36028-",
        "36246-",
        "27155-",
        "37694-",
        "57222-",
        "57416-",
        "new-address-ipv6",
        "virtual-address-slow-timers",
        "two-hung-voters",
        "frozen-sole-voter",
        "large-inbound.probed",
        "lossy-leader.probed",
        "peer-address-on-leader",
        "periodic-lock",
        "candidate-out-of-files",
        "leader-out-of-files-and-gone",
        "outbound-data-dropped.pcapng",
        "own-restart.follower",
        "own-rule-lifted.peer-gone",
        "resets-own-syns",
        "route-just-restored",
        "split.leader.probed",
    ),
    "permutation": ("two-firewalls.probed",),
}
"""By law: parts of the names of the captures that are in every sample, because each tests a rule of its own."""
_EXCEPTIONS = {
    "drops": {
        "without its messages, a peer that has moved is only unreachable": ("services/moved-and-partitioned.pcapng",),
        "the whole capture names an unproven move only in the finding of its probe": (
            "services/moved-flapping-and-gone.probed.pcapng",
        ),
    },
    "IPv6": {
        "the sockets of a removed IPv6 address send keep-alives, like those of a hung process": (
            "services/full-backlog.pcapng",
        ),
        "without an IP identification, a retransmission within 1 ms looks like a capture duplicate": (
            "services/lossy-leader.silent-standby.pcapng",
        ),
    },
    "any": {
        "only destination MAC addresses show that packets go to the wrong host": (
            "drills/20246-go-clear-3-address-changed-follower-ipv4-list-late15/at2.wire.late.pcap",
            "drills/48831-go-clear-4-address-changed-follower-ipv4-50ms-late15/at1.wire.late.pcap",
            "services/route-via-peer.pcapng",
            "services/stale-neighbour.at2.pcapng",
        )
    },
}
"""By law and by reason: the recordings that are known to break it. Each must leave once it obeys."""


def cases(law: str, captures: Sequence[str] = CAPTURES) -> list[object]:
    """Every capture in thorough runs, and otherwise a sample that differs for each law."""
    # Each capture has its own rank, so a new one replaces at most one member of the sample.
    sample = sorted(captures, key=lambda capture: random.Random(law + capture).random())[:_SAMPLE_SIZE]
    sample += [capture for capture in captures if any(part in capture for part in _ALWAYS.get(law, ()))]
    marks = {capture: [] if capture in sample else [thorough] for capture in captures}
    for reason, names in _EXCEPTIONS.get(law, {}).items():
        for name in names:
            failure = pytest.mark.xfail(reason=reason, raises=AssertionError, strict=True)
            marks[f"tests/data/{name}.xz"].append(failure)
    return [pytest.param(capture, marks=marks[capture]) for capture in captures]


def stated(blocks: Sequence[rewriting.Block], path: Path, *options: str) -> Statements:
    """The file stays in the test's folder, so that a failure can be examined."""
    return Statements(rewriting.write(blocks, path.with_suffix(".pcapng")), *options)


def assert_supported(poorer: Statements, richer: Statements) -> None:
    assert not (unsupported := list(poorer.unsupported_by(richer))), " | ".join(unsupported)


def assert_vaguer(poorer: Statements, richer: Statements) -> None:
    assert_supported(poorer, richer)
    # A missing server of unknown role counts as a voter, so `degraded` is the vaguer state if it is none.
    is_for_a_role = (poorer.state, richer.state) == ("degraded", "healthy") and poorer.misses_only_non_voters_of(richer)
    assert poorer.state in ("unknown", richer.state) or is_for_a_role


def assert_renamed(before: Statements, after: Statements, rename: Callable[[str], str]) -> None:
    expected, found = before.outline(rename), after.outline()
    assert found == expected, f"lost {list(expected - found)}, new {list(found - expected)}"


@pytest.mark.parametrize("capture", cases("prefix"))
def test_the_whole_capture_repeats_or_refines_what_a_prefix_says(capture, tmp_path):
    blocks, chance = rewriting.read(ROOT / capture), random.Random(capture)
    whole, (first, last) = stated(blocks, tmp_path / "whole"), rewriting.span(blocks)
    for share in (chance.uniform(0.2, 0.55), chance.uniform(0.55, 0.9)):
        length = int(share * (last - first))
        prefix = stated(rewriting.prefix(blocks, first + length), tmp_path / "prefix")
        unsupported = " | ".join(prefix.unsupported_by(whole))
        assert not unsupported, f"the first {length / 1e9:.1f} s give {unsupported}"


@pytest.mark.parametrize("capture", cases("drops"))
def test_dropped_packets_only_make_the_verdict_vaguer(capture, tmp_path):
    blocks, chance = rewriting.read(ROOT / capture), random.Random(capture)
    first, last = rewriting.span(blocks)
    length = int(chance.uniform(0.05, 0.3) * (last - first))
    begin = min(chance.randint(first, last), last - length)
    poorer = stated(rewriting.with_drops(blocks, begin, begin + length), tmp_path / "drops")
    assert_vaguer(poorer, stated(blocks, tmp_path / "whole"))


@pytest.mark.parametrize("capture", cases("snaplen", [capture for capture in CAPTURES if ".pcapng" not in capture]))
def test_a_short_snaplen_only_makes_the_verdict_vaguer(capture, tmp_path):
    blocks, size = rewriting.read(ROOT / capture), random.Random(capture).choice((96, 128, 256))
    poorer, richer = stated(rewriting.with_snaplen(blocks, size), tmp_path / "cut"), stated(blocks, tmp_path / "whole")
    if poorer.state == "degraded" and richer.health["voters_known"] and not poorer.health["voters_known"]:
        assert_supported(poorer, richer)  # the roles were cut off, so every faulty server counts as a voter
    else:
        assert_vaguer(poorer, richer)


@pytest.mark.parametrize(
    ("capture", "host"),
    [
        ("0104-*/at2.wire.*", "10.77.0.3"),
        ("0126-*/at2.wire.*", "10.77.0.3"),
        ("0821-*/at1.wire.*", "10.77.0.4"),
        ("16148-*/at1.wire.late.*", "fd77::7"),
    ],
)
def test_a_healthy_peer_whose_packets_arrive_on_another_interface_only_makes_the_verdict_vaguer(
    capture, host, tmp_path
):
    (path,) = (TEST_DATA / "drills").glob(capture)
    blocks = rewriting.read(path)
    poorer = rewriting.without_sender(blocks, host)
    assert len(poorer) < len(blocks)
    assert_vaguer(stated(poorer, tmp_path / "poorer"), stated(blocks, tmp_path / "whole"))


@pytest.mark.parametrize("rewrite", [rewriting.only_tcp, rewriting.in_vlan])
def test_an_address_that_another_host_took_shows_without_arp_and_on_a_trunk(rewrite, tmp_path):
    blocks = rewriting.read(TEST_DATA / "reported" / "virtual-address-slow-timers.pcap.xz")
    found = stated(rewrite(blocks), tmp_path / "rewritten").findings
    assert [finding.kind for finding in found if finding.severity != "note"] == ["address_conflict"]


def test_a_leader_whose_exit_fell_into_dropped_packets_is_not_hung():
    found = Statements(TEST_DATA / "reported" / "exit-during-drops.pcapng.xz").findings
    assert [finding.kind for finding in found if finding.severity != "note"] == ["server_down"]


@pytest.mark.parametrize("capture", cases("member list", list(MEMBER_LISTS)))
def test_without_the_member_list_the_verdict_is_only_vaguer(capture):
    assert_vaguer(Statements(ROOT / capture), Statements(ROOT / capture, "--members", str(MEMBER_LISTS[capture])))


@pytest.mark.parametrize("capture", cases("keys", [capture for capture in CAPTURES if ".dsb." in capture]))
def test_without_the_keys_the_verdict_is_only_vaguer(capture, tmp_path):
    blocks = rewriting.read(ROOT / capture)
    poorer, richer = stated(rewriting.without_keys(blocks), tmp_path / "encrypted"), stated(blocks, tmp_path / "whole")
    assert richer.ids > poorer.ids
    assert_vaguer(poorer, richer)


@pytest.mark.parametrize("capture", cases("permutation"))
def test_permuting_addresses_and_ids_permutes_the_verdict(capture, tmp_path):
    blocks = rewriting.read(ROOT / capture)
    whole, hosts = stated(blocks, tmp_path / "whole"), sorted(rewriting.hosts(blocks))
    new_hosts = {}
    for length in set(map(len, hosts)):
        new_hosts |= _rotation([host for host in hosts if len(host) == length])
    new_ids = _rotation(sorted(id_ for id_ in whole.ids if id_ > _LARGE_ID))
    permuted = stated(rewriting.renamed(blocks, new_hosts, new_ids), tmp_path / "permuted")
    names = new_hosts | {str(old): str(new) for old, new in new_ids.items()}
    assert_renamed(whole, permuted, lambda name: names.get(name, name))


@pytest.mark.parametrize("capture", cases("IPv6"))
def test_ipv6_gives_the_verdict_of_ipv4(capture, tmp_path):
    blocks = rewriting.read(ROOT / capture)
    before, after = stated(blocks, tmp_path / "ipv4"), stated(rewriting.over_ipv6(blocks), tmp_path / "ipv6")
    assert_renamed(before, after, rewriting.ipv6_host)


@pytest.mark.parametrize("capture", cases("any"))
def test_a_capture_of_all_interfaces_gives_the_verdict_of_one_interface(capture, tmp_path):
    blocks = rewriting.read(ROOT / capture)
    before, after = stated(blocks, tmp_path / "one"), stated(rewriting.from_all_interfaces(blocks), tmp_path / "any")
    if any(part in capture for part in _MOVES):
        assert_vaguer(after, before)
    else:
        assert_renamed(before, after, str)


def _rotation(items):
    return dict(zip(items, [*items[1:], *items[:1]], strict=True))
