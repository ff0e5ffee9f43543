"""Fuzz targets: each takes any bytes, and raises only if it has found a bug."""

from __future__ import annotations

import io
import json
import os
import re
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import TYPE_CHECKING, NamedTuple, NoReturn
from unittest.mock import ANY, patch

from raft_dissect import Dissection, cli, wire
from raft_dissect.capture import CaptureError, open_capture
from raft_dissect.capture.member_files import read_members
from raft_dissect.clients import errors, normal, sql
from raft_dissect.content.payloads import Payloads
from raft_dissect.diagnosis import certificates
from raft_dissect.streams import Engine
from raft_dissect.streams.segments import decode_segment
from raft_dissect.tls import keylog, records
from raft_dissect.values import Packet
from raft_dissect.wire import MalformedError, btree, client_codec, client_rows, dqlite, table, tls_handshake
from tests.fuzz import mutators, seeds
from tests.support import captures
from tests.support.build.clients import Dialogue

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

_EXIT_CODES = (0, 1, 2, 3, 4, 10, 11, 12)


class Target(NamedTuple):
    run: Callable[[bytes], None]
    seeds: Callable[[], Iterable[bytes]]
    max_length: int
    mutates_packets: bool = False
    """Whether inputs are captures for `CaptureMutator`; otherwise libFuzzer mutates their bytes."""
    weight: int = 1
    """Its share of the CPU time."""


@contextmanager
def _as_file(data: bytes) -> Iterator[str]:
    with TemporaryDirectory() as folder:
        path = Path(folder, "input")
        path.write_bytes(data)
        yield str(path)


def capture_file(data: bytes) -> None:
    with _as_file(data) as path, suppress(CaptureError), open_capture([path]) as capture:
        list(capture)


def headers(data: bytes) -> None:
    packet = Packet(data[2:], 0, int.from_bytes(data[:2], "little"), len(data[2:]), 1)
    decode_segment(packet)
    decode_segment(packet._replace(original_length=1514))
    Engine(None).feed(packet)


def reassembly(data: bytes) -> None:
    """Both paths of the engine: packets one by one, and in blocks."""
    link_type, frames = mutators.decode(data)
    packets = [
        Packet(frame.data, frame.time_ns % 2**62, link_type, max(frame.length, len(frame.data)), number)
        for number, frame in enumerate(frames, 1)
    ]
    options = {"keep_payload": len(frames) % 2 == 0, "clients": len(frames) % 3 == 0}
    engine = Engine(None, **options)
    for packet in packets:
        engine.feed(packet)
    engine.close()
    captures.run_blocks(packets, **options)


def connection(data: bytes) -> None:
    """Both directions of one connection, with and without its SYN: TLS, clients and member lists span segments."""
    for has_syn in (True, False):
        dialogue = Dialogue(opened=False)
        dialogue.frames += dialogue.connection.opening() if has_syn else [dialogue.connection.ack(0)]
        for number, turn in enumerate(data.split(seeds.TURN)):
            if turn:
                (dialogue.answer if number % 2 else dialogue.send)(turn)
        dissection = Dissection(dialogue.packets(), clients=has_syn, watch_sealed=True)
        list(dissection)
        dissection.sealed()


def handshake(data: bytes) -> None:
    wire.recognise(data)
    wire.recognise(data, missing=8)
    wire.broken_handshake(data)
    wire.is_sealed(data)
    wire.may_be_statement(data)
    with suppress(records.NotTlsError):
        for record in records.RecordStream(0).feed(data):
            records.client_random(record.data)


def certificate(data: bytes) -> None:
    """The clear-text messages of a TLS 1.2 handshake, and the dates that a finding quotes from them."""
    for seconds in tls_handshake.validity(data) or ():
        certificates._date(seconds)


def raft_message(data: bytes) -> None:
    with suppress(MalformedError):
        wire.decode_message(data)
    with suppress(MalformedError):
        wire.decode_configuration(data[16:])
    preamble = wire.decode_preamble(data)
    if preamble is not None:
        header = data[16 : 16 + preamble.header_length]
        if wire.is_consistent(preamble, header) and len(header) == preamble.header_length:
            wire.writers(preamble, header)


def client_message(data: bytes) -> None:
    client_codec.is_statement(data)
    type_, schema = data[4:6].ljust(2, b"\0")
    body = data[8:]
    for is_request, decode in ((True, client_codec.decode_request), (False, client_codec.decode_response)):
        client_codec.decode_cut(is_request, type_, schema, body)
        with suppress(MalformedError):
            decode(type_, schema, body)
    client_rows.whole_rows_in(body)
    with suppress(MalformedError):
        client_rows.rows_in(body)


def sql_text(data: bytes) -> None:
    """A statement, and after a NUL the error message for it."""
    text, _, message = data.decode("utf-8", "surrogateescape").partition("\0")
    sql.mask_literals(text)
    errors.without_values(len(data) % 20, message or text, normal.understand(text).normal)


def dqlite_payload(data: bytes) -> None:
    with suppress(MalformedError):
        dqlite.decode_command(data)
    for type_ in (table.INSTALL_SNAPSHOT, table.APPEND_ENTRIES):
        message = SimpleNamespace(type=type_, entries=[wire.EntryHeader(1, 1, len(data))])
        with patch("raft_dissect.content.payloads.MAX_BUFFERED", 64):  # larger entries have a parser of their own
            stream = Payloads().open(message)
            stream.feed(data[:20])
            stream.feed(data[20:])


def sqlite_page(data: bytes) -> None:
    with suppress(MalformedError):
        page = btree.Btree(data.ljust(512, b"\0"), 1 if data.startswith(b"SQLite") else 2)
        page.children()
        for cell in page.cells():
            list(btree.values(cell.record))


def key_log(data: bytes) -> None:
    with _as_file(data) as path, suppress(CaptureError):
        keylog.KeyLog(path).close()


def member_file(data: bytes) -> None:
    with _as_file(data) as path, suppress(CaptureError):
        read_members(path)


def _reject_constant(name: str) -> NoReturn:
    raise AssertionError(f"{name} is not valid JSON")


def _run_command(arguments: list[str]) -> None:
    """Run a command, which must end with a documented exit code, and print valid JSON if it prints JSON."""
    output, stderr = io.TextIOWrapper(io.BytesIO(), encoding="utf-8"), io.StringIO()
    # Without PATH no tshark is started for unknown link types: only our own code is under test.
    environment = patch.dict(os.environ, PATH="")
    with redirect_stdout(output), redirect_stderr(stderr), environment:
        try:
            code = cli._run(arguments)  # `main` would turn an exception into an exit code
        except SystemExit as end:
            code = end.code
    assert code in _EXIT_CODES, stderr.getvalue()
    output.seek(0)
    text = output.read()
    assert "\x1b" not in text + stderr.getvalue(), "an escape character from the capture was printed"
    if "--json" in arguments and text:
        for document in [text] if text.startswith("{\n") else text.split("\n")[:-1]:
            json.loads(document, parse_constant=_reject_constant)


def _commands(*lines: str) -> Callable[[bytes], None]:
    """A target that runs these command lines; IN stands for the input file, and OUT starts the name of an output."""

    def run(data: bytes) -> None:
        with _as_file(data) as path:
            for line in lines:
                _run_command([word.replace("IN", path).replace("OUT", f"{path}-out") for word in line.split()])

    return run


_DISK = ("disk IN", "disk IN --json --library cowsql")


def data_directory(data: bytes) -> None:
    """Files, each with its path on its first line. In inputs of even length, every batch's checksums match."""
    with TemporaryDirectory() as folder, ExitStack() as patches:
        for part in data.split(seeds.TURN):
            path, _, content = part.partition(b"\n")
            if re.fullmatch(rb"[ab]/(global/)?\w[\w.-]{0,80}", path) and not path.endswith(b"/global"):
                file = Path(folder, path.decode())
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(content)
        patches.enter_context(patch("raft_dissect.disk.host.other_processes", list))
        if len(data) % 2 == 0:
            patches.enter_context(patch("raft_dissect.disk.segments._mirrored_word", lambda _: ANY))
        for line in _DISK:
            _run_command(line.replace("IN", folder).split())


def data_archive(data: bytes) -> None:
    with patch("tarfile.calc_chksums", lambda _: [ANY]):  # mutated headers would otherwise all be rejected
        _commands(*_DISK)(data)


TARGETS = {
    "capture_file": Target(capture_file, seeds.capture_files, 4096, weight=2),
    "headers": Target(headers, seeds.single_packets, 400),
    "reassembly": Target(reassembly, seeds.short_captures, 16_000, mutates_packets=True, weight=4),
    "connection": Target(connection, seeds.connections, 6000, weight=2),
    "handshake": Target(handshake, seeds.payloads, 1024),
    "certificate": Target(certificate, seeds.certificates, 2048),
    "raft_message": Target(raft_message, seeds.raft_messages, 1024),
    "client_message": Target(client_message, seeds.client_messages, 2048),
    "sql_text": Target(sql_text, seeds.sql_texts, 1024),
    "dqlite_payload": Target(dqlite_payload, seeds.dqlite_payloads, 40_000),
    "sqlite_page": Target(sqlite_page, seeds.sqlite_pages, 4096),
    "key_log": Target(key_log, seeds.key_logs, 4096),
    "member_file": Target(member_file, seeds.member_files, 4096),
    "data_directory": Target(data_directory, seeds.data_directories, 60_000, weight=2),
    "data_archive": Target(data_archive, seeds.data_archives, 42_000),
    "process_file": Target(
        _commands("report IN", "events IN IN", "anonymize IN OUT.pcapng"),
        seeds.process_captures,
        40_000,
        True,
        weight=2,
    ),
    "report": Target(
        _commands("report IN --full --html OUT.html --trace OUT.json --csv OUT", "report IN --json --values"),
        seeds.cluster_captures,
        70_000,
        mutates_packets=True,
        weight=5,
    ),
    "audit": Target(
        _commands("audit IN --sarif OUT.sarif --junit OUT.xml --trace OUT.trace", "audit IN --json"),
        seeds.cluster_captures,
        70_000,
        mutates_packets=True,
        weight=5,
    ),
    "events": Target(
        _commands("events IN", "events IN --json", "health IN", "health IN --json"),
        seeds.cluster_captures,
        70_000,
        mutates_packets=True,
        weight=4,
    ),
    "messages": Target(
        _commands("messages IN", "messages IN --json --hash", "ladder IN", "ladder IN --mermaid --all"),
        seeds.short_captures,
        16_000,
        mutates_packets=True,
        weight=2,
    ),
    "sql": Target(
        _commands("sql IN", "sql IN --values --json", "sql IN --top --csv"),
        seeds.client_captures,
        50_000,
        mutates_packets=True,
        weight=3,
    ),
    "databases": Target(
        _commands("databases IN --extract OUT", "databases IN --json", "report IN --values"),
        seeds.dqlite_captures,
        150_000,
        mutates_packets=True,
        weight=3,
    ),
    "anonymize": Target(
        _commands("anonymize IN OUT.pcap"), seeds.cluster_captures, 70_000, mutates_packets=True, weight=3
    ),
}
PURE_PYTHON = (
    "handshake",
    "certificate",
    "raft_message",
    "sql_text",
    "dqlite_payload",
    "sqlite_page",
    "key_log",
    "member_file",
    "data_directory",
    "data_archive",
)
"""The targets that reach no compiled module, so that sanitizers have nothing to check."""
