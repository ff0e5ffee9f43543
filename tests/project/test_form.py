"""The compiled and the uncompiled build give the same values and the same errors for any bytes."""

from __future__ import annotations

import ast
import os
import random
import re
import struct
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

import raft_dissect
from raft_dissect.audit.knowledge import runs
from raft_dissect.capture import record_writing
from raft_dissect.capture.interfaces import ring_scan
from raft_dissect.dissection import Dissection
from raft_dissect.form import describe, is_compiled, module_names
from raft_dissect.wire import client_rows
from tests.support import captures
from tests.support.build.clients import KINDS, LXD
from tests.support.drive.forms import importing_uncompiled, uncompiled
from tests.support.effort import EVERY, thorough
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

U16, U32 = (st.integers(0, 2**bits - 1) for bits in (16, 32))
EDGES = st.sampled_from([2**bits + step for bits in (7, 8, 15, 16, 31, 32, 63) for step in (-1, 0)] + [0, 1, 2**64 - 1])
"""The boundaries of C integers of various widths."""


# --- Reporting the build ---


def test_the_requested_build_is_running() -> None:
    """The build that RAFT_DISSECT_FORM requested at installation is the one that runs."""
    form = describe(module_names())
    assert form == (os.environ.get("RAFT_DISSECT_FORM") or form)


def test_modules_that_are_not_compiled_are_named() -> None:
    machine_code, source = "lz4.frame._frame", "raft_dissect.form"
    assert [is_compiled(name) for name in (machine_code, source)] == [True, False]
    assert describe([machine_code]) == "compiled"
    assert describe([source, "json"]) == "uncompiled"
    assert describe([machine_code, source, "json"]) == "compiled except raft_dissect.form, json"


def test_compiled_modules_use_only_syntax_that_cython_understands() -> None:
    """Cython takes `except A, B:` for `except A as B:`. List a failing module under ruff's per-file-target-version."""
    for name in module_names():
        path = Path(raft_dissect.__file__).parents[1] / f"{name.replace('.', '/')}.py"
        ast.parse(path.read_text(), path, feature_version=(3, 11))


def test_every_module_with_c_types_is_installed_with_its_source() -> None:
    package = Path(raft_dissect.__file__).parent
    types = sorted(str(path.relative_to(package)) for path in package.rglob("*.pxd"))
    assert "streams/fastpath.pxd" in types
    types.remove("util/octets.pxd")  # inlined where it is used
    assert sorted(name.replace(".", "/") + ".pxd" for name in module_names()) == [
        f"raft_dissect/{path}" for path in types
    ]
    assert [path for path in types if not (package / path).with_suffix(".py").exists()] == []


@pytest.mark.parametrize("name", module_names())
def test_a_c_type_is_imported_from_the_module_that_it_is_cimported_from(name: str) -> None:
    """Cython rejects it through a re-export, and `pip install` then falls back to the uncompiled form."""
    source = Path(raft_dissect.__file__).parents[1] / f"{name.replace('.', '/')}.py"

    def origins(text: str, keyword: str) -> dict[str, str]:
        statements = re.findall(rf"from (\S+) {keyword} (\([^)]*\)|.*)", text)
        return {each: module for module, names in statements for each in re.findall(r"\w+", names)}

    imported, cimported = (
        origins(source.read_text(), "import"),
        origins(source.with_suffix(".pxd").read_text(), "cimport"),
    )
    assert {each: imported.get(each, module) for each, module in cimported.items()} == cimported


@pytest.mark.parametrize("name", module_names())
def test_every_slot_of_a_compiled_class_is_declared(name: str) -> None:
    """Cython ignores `__slots__`, so that an undeclared attribute fails only when the compiled program sets it."""
    source = Path(raft_dissect.__file__).parents[1] / f"{name.replace('.', '/')}.py"
    blocks = re.findall(r"^cdef class (\w+):((?:\n(?: .*)?)*)", source.with_suffix(".pxd").read_text(), re.MULTILINE)
    declared = {title: {*re.findall(r"\w+", body)} for title, body in blocks}
    undeclared = [
        f"{found.name}.{slot}"
        for found in ast.parse(source.read_text()).body
        if isinstance(found, ast.ClassDef) and found.name in declared
        for statement in found.body
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "__slots__"
        for slot in ast.literal_eval(statement.value)
        if slot not in declared[found.name]
    ]
    assert undeclared == []


def test_no_module_needs_cython_to_run() -> None:
    assert [name for name in module_names() if "cython" in vars(uncompiled(name))] == []
    assert "Cython" not in sys.modules


def test_the_other_side_of_the_comparison_is_uncompiled() -> None:
    for name in module_names():
        module = uncompiled(name)
        assert Path(module.__file__).suffix == ".py"
        assert sys.modules.get(name) is not module


# --- The same values ---


def compares(test: Callable[..., None]) -> Callable[..., None]:
    """Compare both builds if one is compiled. Otherwise they are identical, and this only shows that the test runs."""
    return thorough(test) if describe(module_names()) == "uncompiled" else test


def outcome(function: Callable[..., object], *arguments: object) -> tuple[str, object]:
    """The result or exception of a call, as values that are comparable between the builds."""
    try:
        return "gives", function(*arguments)
    except Exception as error:
        return type(error).__name__, str(error)


# --- Capturing on interfaces, and writing ---


class RingPacket(NamedTuple):
    """A packet as the kernel puts it into a ring: `struct tpacket3_hdr` and `struct sockaddr_ll`."""

    data: bytes
    seconds: int
    nanoseconds: int
    original: int
    status: int
    tag: int
    tag_type: int
    device: int
    hardware: int
    network: int
    """Offset of the network header in the data."""


RING_PACKETS = st.builds(
    RingPacket,
    st.binary(min_size=14, max_size=90),
    st.one_of(U32, EDGES.filter(lambda number: number < 2**32)),
    st.integers(0, 10**9 - 1),
    st.one_of(U16, st.just(2**32 - 1)),
    st.sampled_from([1, 1 | 1 << 4, 1 | 1 << 4 | 1 << 6, 0xFFFFFFFF]),
    st.one_of(U16, st.just(2**32 - 1)),
    st.one_of(U16, st.just(0x88A8)),
    st.integers(1, 4),
    st.sampled_from([1, 772, 65534, 768, 0xFFFF]),
    st.integers(0, 14),
)
_BEFORE = 112
"""Offset of a packet's data after its header."""


def ring(packets: Sequence[RingPacket]) -> bytearray:
    """A ring block, up to the end of its packets."""
    memory = bytearray(48)
    for packet in packets:
        size = (_BEFORE + len(packet.data) + 15) & ~15
        head = struct.pack(
            "=IIIIIIHHIIH", size, packet.seconds, packet.nanoseconds, len(packet.data), packet.original, packet.status,
            _BEFORE, _BEFORE + packet.network, 0, packet.tag, packet.tag_type,
        )  # fmt: skip
        address = struct.pack("=HHiHBB8s", 17, 0x0008, packet.device, packet.hardware, 4, 6, bytes(range(8)))
        memory += (head.ljust(48, b"\0") + address).ljust(_BEFORE, b"\0") + packet.data
        memory += bytes(-len(memory) % 16)
    return memory


def scanned(module: Any, packets: Sequence[RingPacket], numbers: dict[int, int] | None) -> tuple[object, ...]:
    """The result of scanning a block, and its memory afterwards."""
    memory, received = ring(packets), {0: 5}
    scan = module.RingScan(memoryview(memory), numbers, received)
    scan.place, scan.left = 48, len(packets)
    runs = []
    while scan.left:
        before = scan.rows
        scan.run(16)
        runs.append((before, scan.rows, scan.link_type))
    columns = scan.columns
    names = ("starts", "captured", "originals", "times", "interfaces")
    return runs, [list(getattr(columns, name)[: scan.rows]) for name in names], bytes(memory), received


def test_a_ring_block_can_have_more_packets_than_the_columns_had_room_for() -> None:
    columns = ring_scan.RingColumns()
    room = columns.room
    columns.grow()
    assert len(columns.interfaces) == len(columns.starts) == columns.room > room


@compares
@given(st.lists(RING_PACKETS, max_size=12), st.sampled_from([None, {1: 0, 2: 7, 4: 2**40}, {}]))
def test_any_block_of_a_ring(packets: list[RingPacket], numbers: dict[int, int] | None) -> None:
    assert scanned(ring_scan, packets, numbers) == scanned(uncompiled(ring_scan.__name__), packets, numbers)


@compares
@given(st.lists(st.tuples(EDGES, st.integers(0, 3), EDGES), max_size=8))
def test_any_runs_of_terms(sent: list[tuple[int, int, int]]) -> None:
    def known(module: Any) -> object:
        terms = module.Runs()
        for first, more, term in sent:
            terms.put_run(first, first + more, term)
        return terms.between(0, 2**65), [terms.fitting(first, first + 4, term) for first, _, term in sent]

    assert known(runs) == known(uncompiled(runs.__name__))


@compares
@given(
    st.lists(
        st.tuples(st.binary(max_size=40), U32, st.integers(0, (2**32 - 1) * 10**9), st.integers(0, 3)), max_size=10
    ),
    U16,
)
def test_any_packets_that_are_written(rows: list[tuple[bytes, int, int, int]], room: int) -> None:
    def written(writing: Any, scanning: Any) -> tuple[object, ...]:
        columns = scanning.RingColumns()
        data = b"".join(packet for packet, *_ in rows)
        start = 0
        for row, (packet, original, time_ns, interface) in enumerate(rows):
            columns.starts[row], columns.captured[row] = start, len(packet)
            columns.originals[row], columns.times[row], columns.interfaces[row] = original, time_ns, interface
            start += len(packet)
        end, ids = len(rows), {0: (0, b""), 1: (2**32 - 1, b"as options" * 2), 2: (5, b"")}
        until = rows[-1][2] if rows else 0
        fits = [
            writing.rows_before(columns, 0, end, 16, room >> 6, until),
            writing.rows_before(columns, 0, end, 32, room, 2**62),
        ]
        in_pcapng = writing.enhanced_packets(columns, 0, end, data, ids)
        return fits, writing.pcap_records(columns, 0, end, data), in_pcapng

    plain = uncompiled(record_writing.__name__), uncompiled(ring_scan.__name__)
    assert written(record_writing, ring_scan) == written(*plain)


WORDS = st.one_of(
    EDGES, st.sampled_from([2**64 - 1, 0xEEEEEEEEEEEEEEEE, 0x31, 0x43, int.from_bytes(b"name", "little")])
)


@compares
@given(st.integers(0, 3), st.lists(WORDS, max_size=12), st.binary(max_size=9))
def test_any_rows_of_clients(columns: int, words: list[int], rest: bytes) -> None:
    body = b"".join(word.to_bytes(8, "little") for word in (columns, *words)) + rest
    plain = uncompiled(client_rows.__name__)
    assert outcome(client_rows.rows_in, body) == outcome(plain.rows_in, body)


# --- The same events ---


def summary(event: Any) -> tuple[object, ...]:
    """All fields of an event, as values that are comparable between the builds."""
    kind = type(event).__name__
    if kind == "Message":
        seen = event.first, event.place, captures.content(event), event.digests
        return kind, event.stream.number, *seen, *_decoded(event)
    if kind == "Diagnostic":
        message = None if event.message is None else summary(event.message)
        number = None if event.stream is None else event.stream.number
        return kind, event.kind, event.place, number, event.offset, event.size, event.detail, message
    return kind, event.stream.number, *event[1:]


def _decoded(message: Any) -> tuple[object, ...]:
    return tuple(outcome(getattr, message, name) for name in ("name", "decoded", "partial", "layout"))


def statistics(dissection: Any) -> dict[str, object]:
    values = dissection.statistics
    return {name: getattr(values, name) for name in ("packets", "bytes", "gaps", "malformed", "skipped", "streams")}


def assert_same_dissection(path: Path, **options: Any) -> int:
    """Check that both builds read a capture file alike, and return the number of events."""
    ours = Dissection(path, **options)
    theirs = uncompiled("raft_dissect.dissection").Dissection(path, **options)
    events = list(map(summary, ours))
    assert events == list(map(summary, theirs))
    assert statistics(ours) == statistics(theirs)
    return len(events)


def clients(dissection: Any) -> list[tuple[object, ...]]:
    """The client exchanges of a capture, and its gaps."""
    events = [event for _ in dissection.batches() for event in dissection.take_clients()] + dissection.take_clients()
    return [tuple(map(_client_value, event)) for event in events]


def _client_value(value: Any) -> object:
    kind = type(value).__name__
    if kind == "Stream":
        return value.number
    if kind != "ClientMessage":
        return value
    seen = value.first, value.place, value.position, value.missing, value.name, value.schema, value.body
    return *seen, outcome(getattr, value, "fields")


SMALL = ["odd100-canon-0.9.0.pcap", "dq1-dqlite-1.18.6.node4.pcap", "s1-5n-cowsql-0.22.1.node2.pcap"]


@compares
@pytest.mark.parametrize("seed", range(8 if EVERY else 2))
@pytest.mark.parametrize("name", [*SMALL, "s5-canon-0.18.1.pcapng"])
def test_any_damaged_capture_file(name: str, seed: int, tmp_path: Path) -> None:
    generator = random.Random(f"{name} {seed}")
    data = bytearray((PCAPS / name).read_bytes())
    for _ in range(generator.choice([0, 3, 30, 300])):
        place = generator.randrange(24, len(data))
        piece = generator.choice([bytes(generator.randrange(1, 9)), b"\xff" * 4, generator.randbytes(2)])
        data[place : place + len(piece)] = piece
    path = tmp_path / name
    path.write_bytes(data[: generator.randrange(len(data) // 2, len(data) + 1)])
    assert_same_dissection(path, keep_payload=True, hash_payload=True)
    assert_same_dissection(path, digest_data=True)
    assert_same_dissection(path)


@compares
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("file", [KINDS, LXD])
def test_any_damaged_capture_of_clients(file: str, seed: int, tmp_path: Path) -> None:
    generator = random.Random(f"{Path(file).name} {seed}")
    data = bytearray(Path(file).read_bytes())
    for _ in range(seed * 5):
        place = generator.randrange(24, len(data))
        data[place : place + 2] = generator.randbytes(2)
    path = tmp_path / "clients.pcap"
    path.write_bytes(data)
    ours = clients(Dissection(path, clients=True))
    with importing_uncompiled():
        assert ours == clients(uncompiled("raft_dissect.dissection").Dissection(path, clients=True))
    # Damage to a packet's time may end the reading before the first client; seed 0 does none.
    assert ours or seed


@compares
@pytest.mark.parametrize("seed", range(12 if EVERY else 2))
@pytest.mark.parametrize("name", ["s6-canon-0.18.1.pcap", "s4-64k-canon-0.18.1.pcap"])
def test_any_bytes_in_messages(name: str, seed: int, tmp_path: Path) -> None:
    """The headers up to TCP are left intact, so that most messages take the fast path."""
    generator = random.Random(f"{name} {seed}")
    data = bytearray((PCAPS / name).read_bytes())
    place = 24
    while place < len(data):
        size = int.from_bytes(data[place + 8 : place + 12], "little")
        while size > 70 and generator.random() < 0.2:
            value = generator.choice([0, 1, 2, 8, 0x7F, 0x80, 0xFF])
            data[place + 16 + generator.randrange(66, size)] = value
        place += 16 + size
    path = tmp_path / name
    path.write_bytes(data)
    assert_same_dissection(path)
    assert_same_dissection(path, digest_data=True)


@pytest.mark.parametrize("name", ["s4-ipv6-cowsql-0.22.1.pcap", "s1-hostnames-cowsql-0.22.1.any1.pcap"])
def test_a_real_capture(name: str) -> None:
    assert assert_same_dissection(PCAPS / name) > 100
