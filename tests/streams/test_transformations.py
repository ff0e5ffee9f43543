"""Every real capture, transformed in ways with a known effect, gives the same messages or a known subset."""

from __future__ import annotations

import gzip
from collections import Counter
from functools import cache
from random import Random
from typing import TYPE_CHECKING, NamedTuple

import pytest

from raft_dissect.dissection import messages
from tests.support import captures
from tests.support.build import capture_files, transformations
from tests.support.build.transformations import Flows, holds, holes, segments, union
from tests.support.captures import WHOLE, run
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from raft_dissect.values import Message, Packet
    from tests.support.build.transformations import Flow, Range
    from tests.support.captures import Result

# Each transformation reads all captures, so all are cached here, unlike in `captures`.


@cache
def packets(file: str) -> list[Packet]:
    return captures.packets(file)


@cache
def run_file(file: str) -> Result:
    """The untouched capture."""
    return captures.run_file(file)


@cache
def contents(file: str) -> Counter[tuple[object, ...]]:
    """The messages of the untouched capture."""
    return captures.contents(run_file(file).messages)


LARGE = [file for file in WHOLE if (PCAPS / file).stat().st_size > 250_000]
"""Only the first transformations are applied to these, to save time."""
SMALL = ["odd100-canon-0.9.0.pcap", "s1-hostnames-cowsql-0.22.1.any1.pcap"]
"""An Ethernet capture with nothing longer than a heartbeat, and a cooked capture with a snapshot."""
if EVERY:
    SMALL = [file for file in WHOLE if file not in LARGE]
TRIED = WHOLE if EVERY else SMALL


def assert_same_messages(file: str, changed: Sequence[Packet]) -> None:
    """Check for the same messages, bytes and stream offsets, and no additional diagnostics."""
    expected = run_file(file)
    result = run(changed, hash_payload=True)
    assert captures.contents(result.messages) == contents(file)
    kinds = [diagnostic.kind for diagnostic in expected.diagnostics]
    assert [diagnostic.kind for diagnostic in result.diagnostics] == kinds


# --- The same messages ---

CHANGES: dict[str, Callable[[Sequence[Packet]], list[Packet]]] = {
    "every packet captured twice": transformations.twice,
    "packets captured late by up to 400 ms": transformations.late,
    "segments joined as offload does": transformations.joined,
    "copies from behind a router some milliseconds later": transformations.seen_at_two_points,
    "packets written late with their true times": transformations.late_with_its_time,
    "times that only go backwards": transformations.backwards,
    "a clock set back by an hour": transformations.clock_set_back,
    "retransmissions in other cuts": transformations.retransmitted,
    "keep-alives": transformations.kept_alive,
    "ipv4 fragments in any order": transformations.fragmented,
}


@pytest.mark.parametrize(
    ("file", "change"), [(file, change) for file in TRIED for change in list(CHANGES)[: 3 if file in LARGE else None]]
)
def test_a_changed_capture_gives_the_same_messages(file: str, change: str) -> None:
    assert_same_messages(file, CHANGES[change](packets(file)))


@pytest.mark.parametrize("file", TRIED)
def test_smaller_segments_give_the_same_messages(file: str) -> None:
    """Larger captures get larger segments, to save time."""
    size = 700 if file in LARGE else 100 if len(packets(file)) > 100 else 7
    assert_same_messages(file, transformations.cut(packets(file), size))


@pytest.mark.parametrize("file", TRIED)
def test_sequence_numbers_that_wrap_give_the_same_messages(file: str) -> None:
    changed = transformations.wrapping(packets(file))
    seen: dict[bytes, list[int]] = {}
    for segment in transformations.segments(changed):
        seen.setdefault(segment.key, []).append(segment.sequence)
    assert all(max(numbers) > 2**31 for numbers in seen.values())
    assert any(min(numbers) < 2**31 for numbers in seen.values())
    assert_same_messages(file, changed)


@pytest.mark.parametrize("kind", transformations.KINDS)
@pytest.mark.parametrize("file", [*SMALL, "s4-ipv6-cowsql-0.22.1.pcap"] if EVERY else SMALL[:1])
def test_packets_under_other_headers_give_the_same_messages(file: str, kind: str) -> None:
    assert_same_messages(file, transformations.wrapped(packets(file), kind))


FORMS = ["pcapng", "micro-big", "nano-little", "nano-big", "gzip"]


def written(changed: Sequence[Packet], form: str) -> bytes:
    """A capture file of packets of one link type."""
    link = changed[0].link_type
    if form == "pcapng":
        blocks = [capture_files.enhanced(p.data, p.time_ns // 1000, original=p.original_length) for p in changed]
        return capture_files.section() + capture_files.interface(link=link) + b"".join(blocks)
    kind = capture_files.PCAP_KINDS["micro-little" if form == "gzip" else form]
    records = [capture_files.pcap_record(packet, kind) for packet in changed]
    data = capture_files.pcap_header(kind, link=link) + b"".join(records)
    return gzip.compress(data, 1) if form == "gzip" else data


def read_from(*paths: Path) -> Counter[tuple[object, ...]]:
    return captures.contents(messages(paths, hash_payload=True))


@pytest.mark.parametrize("file", TRIED)
def test_files_of_every_form_give_the_same_messages(file: str, tmp_path: Path) -> None:
    for form in FORMS:
        path = tmp_path / form
        path.write_bytes(written(packets(file), form))
        unit_ns = 1 if form.startswith("nano") else 1000
        times = [packet.time_ns // unit_ns * unit_ns for packet in packets(file)]
        expected = [packet._replace(time_ns=time) for packet, time in zip(packets(file), times, strict=True)]
        assert capture_files.read(path) == expected
        assert read_from(path) == contents(file), form


@pytest.mark.parametrize("file", TRIED)
def test_rotated_parts_in_the_wrong_order_give_the_same_messages(file: str, tmp_path: Path) -> None:
    whole = packets(file)
    part = 1 + len(whole) // 5
    paths = []
    for place, start in enumerate(range(0, len(whole), part)):
        paths.append(tmp_path / f"{place}.pcap")
        paths[-1].write_bytes(written(whole[start : start + part], "micro-little"))
    Random(6).shuffle(paths)
    assert read_from(*paths) == contents(file)


# --- A known part of the messages ---


class Expected(NamedTuple):
    """A message of the whole capture, and where its bytes are."""

    message: Message
    flow: Flow
    start: int
    end: int


@cache
def flows_of(file: str) -> Flows:
    return Flows(packets(file))


@cache
def originals(file: str) -> dict[Flow, list[Expected]]:
    """The messages of the connections whose start was captured, by direction."""
    found: dict[Flow, list[Expected]] = {}
    for message in run_file(file).messages:
        if message.offset is not None:
            flow = flows_of(file).of_frame[message.first.frame]
            start = message.offset
            found.setdefault(flow, []).append(Expected(message, flow, start, start + captures.length(message)))
    return found


def surely_found(all_of_it: list[Expected], there: list[Range], proven: bool) -> list[Expected]:
    """The completely captured messages, which must be found.

    A stream without a handshake must prove that it is Raft, by one long message or two consecutive ones.
    """
    whole = [each for each in all_of_it if holds(there, each.start, each.end)]
    for place, each in enumerate(whole):
        follower = place + 1 < len(whole) and whole[place + 1].start == each.end
        if proven or each.message.type in (1, 5) or follower:
            return whole[place:]
    return []


def assert_known_part(file: str, kept: list[Packet]) -> None:
    """All complete messages are found, none is invented, and each gap after a captured start is reported."""
    result = run(kept, hash_payload=True)
    flows = flows_of(file)
    frames = {packet.frame for packet in kept}
    found: dict[Flow, list[Message]] = {}
    for message in result.messages:
        found.setdefault(flows.of_frame[message.first.frame], []).append(message)
    gaps: dict[Flow, list[Range]] = {}
    for gap in result.of_kind("gap"):
        if gap.offset is not None and gap.size is not None:
            gaps.setdefault(flows.of_frame[gap.place.frame], []).append((gap.offset, gap.offset + gap.size))
    whole: dict[Flow, Counter[tuple[object, ...]]] = {}
    for message in run_file(file).messages:
        flow = flows.of_frame[message.first.frame]
        whole.setdefault(flow, Counter())[captures.content(message, offset=False)] += 1
    for flow, given in found.items():
        bag = captures.contents((message for message in given if not message.partial), offset=False)
        assert bag <= whole.get(flow, Counter()), "a message is invented"
        starts = {each.start for each in originals(file).get(flow, [])}
        assert all(message.offset is None or message.offset in starts for message in given)
    for flow, expected in originals(file).items():
        there = union((start, end) for start, end, frame in flow.pieces if frame in frames)
        handshake = expected[0].message.stream.handshake
        assert handshake is not None
        proven = holds(there, 0, handshake.length)
        demanded = captures.contents((e.message for e in surely_found(expected, there, proven)), offset=False)
        bag = captures.contents((message for message in found.get(flow, []) if not message.partial), offset=False)
        assert demanded <= bag, "a whole message is lost"
        if proven and frames & set(flow.syns):
            end = flow.fin[0] if flow.fin and flow.fin[1] in frames else there[-1][1]
            assert union(gaps.get(flow, [])) == holes(there, max(end, there[-1][1]))


@pytest.mark.parametrize(("file", "part"), [(f, p) for f in TRIED for p in (0.02, 0.3, 0.7)])
def test_a_capture_that_starts_midway_gives_all_later_messages(file: str, part: float) -> None:
    assert_known_part(file, packets(file)[1 + int(part * len(packets(file))) :])


@pytest.mark.parametrize(("file", "loss"), [(f, p) for f in TRIED for p in (0.01, 0.05)])
def test_lost_packets_cost_only_their_own_messages_and_are_reported(file: str, loss: float) -> None:
    chance = Random(f"{file} {loss}")
    assert_known_part(file, [packet for packet in packets(file) if chance.random() >= loss])


@pytest.mark.parametrize("file", TRIED)
@pytest.mark.parametrize("side", ["lower", "higher"])
def test_one_side_of_each_connection_gives_all_its_messages(file: str, side: str) -> None:
    """The sides are distinguished by port: clients have the higher one."""
    kept = []
    for segment in segments(packets(file)):
        source, destination = segment.header[:2], segment.header[2:4]
        if (source > destination) == (side == "higher"):
            kept.append(segment.packet)
    expected = [
        m for m in run_file(file).messages if (m.stream.source.port > m.stream.destination.port) == (side == "higher")
    ]
    result = run(kept, hash_payload=True)
    assert captures.contents(result.messages) == captures.contents(expected)
    assert not result.of_kind("gap")


@pytest.mark.parametrize("file", SMALL)
def test_a_snaplen_of_96_leaves_the_start_of_every_message_that_begins_a_packet(file: str) -> None:
    result = run([packet._replace(data=packet.data[:96]) for packet in packets(file)], hash_payload=True)
    flows = flows_of(file)
    found = {(flows.of_frame[m.first.frame], m.offset): m for m in result.messages if m.offset is not None}
    of_frame = {segment.packet.frame: segment for segment in segments(packets(file))}
    known = {}
    for flow, expected in originals(file).items():
        known.update({(flow, each.start): each.message for each in expected})
        for each in expected:
            segment = of_frame[each.message.first.frame]
            begins = (each.message.first.frame) in {frame for start, _, frame in flow.pieces if start == each.start}
            headers = len(segment.link + segment.network + segment.header)
            if begins and 96 - headers >= 24:
                message = found[flow, each.start]
                assert message.first.frame == each.message.first.frame
    for place, message in found.items():
        original = known[place]
        assert original.header.startswith(message.header)
        assert message.fields.items() <= original.fields.items()
        assert message.partial or captures.content(message) == captures.content(original)
