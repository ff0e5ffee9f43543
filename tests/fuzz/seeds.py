"""Seed inputs, cut out of the captures in this repository or built by its tests."""

from __future__ import annotations

import bz2
import gzip
import lzma
import re
import sqlite3
import ssl
import tarfile
from compression import zstd
from contextlib import closing
from functools import cache
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, get_args

import lz4.frame

from raft_dissect import wire
from raft_dissect.capture import open_capture
from raft_dissect.dissection import messages
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.values import Packet, ProcessEventKind
from raft_dissect.wire import dqlite
from tests.fuzz.mutators import PROCESS, Frame, decode, encode, payload_offset
from tests.support.build import canary_packets, directories
from tests.support.build.canaries import Canaries
from tests.support.paths import CERTIFICATE, PCAPS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

TURN = b"\xfe\xfd\xfc"
"""Separates the segments of the client from those of the server in an input of the target `connection`."""
_CAPTURES = sorted(
    path for folder in (PCAPS, TEST_DATA) for path in folder.rglob("*.pcap*") if "fuzz" not in path.parent.parts[-2:]
)
_CLIENTS = [path for path in _CAPTURES if path.parent.name in ("clients", "sql") or path.name.startswith("dq1")]
_DQLITE = [*_CLIENTS, *(path for path in _CAPTURES if path.parent.name == "content" or path.name.startswith("dq7"))]


@cache
def _packets(path: Path) -> list[Packet]:
    with open_capture([str(path)]) as capture:
        return list(islice((item for item in capture if isinstance(item, Packet)), 3000))


def _payload(packet: Packet) -> bytes:
    return packet.data[payload_offset(packet.link_type, packet.data) :]


def _excerpt(packets: Iterable[Packet], size: int) -> bytes:
    """A capture of the first of these packets, of about `size` bytes."""
    frames, link_type = [], 1
    for packet in packets:
        size -= len(packet.data) + 32
        if size < 0:
            break
        frames.append(Frame(packet.time_ns, packet.data, packet.original_length))
        link_type = packet.link_type
    return encode(link_type, frames)


def _excerpts(paths: Iterable[Path], size: int) -> Iterator[bytes]:
    """The start of each capture, and its second half without bare ACKs, which fits more messages into `size`."""
    for path in paths:
        packets = _packets(path)
        yield _excerpt(packets, size)
        yield _excerpt(filter(_payload, packets[len(packets) // 2 :]), size)


def _distinct(inputs: Iterable[bytes]) -> list[bytes]:
    """One input for each combination of first bytes and approximate length."""
    return list({(data[:8], len(data) // 8): data for data in inputs}.values())[:400]


def capture_files() -> Iterator[bytes]:
    for path in _CAPTURES[::8]:
        yield path.read_bytes()[:1500]
    yield from sorted(process_captures(), key=len)[:2]
    for path in PCAPS.glob("*.pcapng"):
        start = path.read_bytes()[:1500]
        yield start
        for compress in (gzip.compress, bz2.compress, lzma.compress, lz4.frame.compress, zstd.compress):
            yield compress(start)


def _unusual_packets() -> list[Packet]:
    """Link layers, tunnels and options that no recorded capture has."""
    with TemporaryDirectory() as folder:
        path = Path(folder, "canaries.pcapng")
        path.write_bytes(canary_packets.pcapng(Canaries(0)))
        return _packets(path)[:100]


def single_packets() -> list[bytes]:
    packets = (packet for path in _CAPTURES for packet in _packets(path))
    kinds = {
        (packet.link_type, packet.data[12:15], packet.data[23:24], packet.data[46:48]): packet for packet in packets
    }
    chosen = [*_unusual_packets(), *kinds.values()][:500]
    return [packet.link_type.to_bytes(2, "little") + packet.data[:300] for packet in chosen]


def connections() -> list[bytes]:
    """The start of each kind of connection; the side that sends first counts as the client."""
    found: dict[object, tuple[bytes, list[bytes]]] = {}
    for path in _CAPTURES:
        for segment in map(decode_segment, _packets(path)):
            if isinstance(segment, Segment) and segment.data:
                either_direction = bytes(sorted(segment.key))
                client, turns = found.setdefault((path, either_direction), (segment.key, []))
                turns += [b""] * (len(turns) % 2 == (segment.key == client)) + [segment.data]
    starts = (turns[:16] for _, turns in found.values())
    kinds = {tuple(turn[:1] + turn[4:6] for turn in turns[:8]): TURN.join(turns)[:6000] for turns in starts}
    return sorted(kinds.values(), key=len)[:: 1 + len(kinds) // 300]


def short_captures() -> Iterator[bytes]:
    return _excerpts(_CAPTURES, 8_000)


def cluster_captures() -> Iterator[bytes]:
    """Every third excerpt, because each start of the fuzzer runs all seeds through several commands."""
    return islice(_excerpts(_CAPTURES, 40_000), 0, None, 3)


def client_captures() -> Iterator[bytes]:
    for path in _CLIENTS:
        packets = [packet for packet in _packets(path) if len(packet.data) < 1000]
        yield from (_excerpt(packets[start:], 30_000) for start in range(0, len(packets), 300))


def dqlite_captures() -> Iterator[bytes]:
    return _excerpts(_DQLITE, 120_000)


def process_captures() -> Iterator[bytes]:
    """Excerpts of files of `live --process`, each as recorded and with one process event of every kind."""
    for path in _CAPTURES:
        packets = [packet for packet in _packets(path) if packet.link_type == 101 and ".pcapng" in path.suffixes]
        if len(packets) > 1:
            frames = decode(_excerpt(packets, 20_000))[1]
            yield encode(PROCESS, frames)
            source, peer = (".".join(map(str, packets[0].data[at : at + 4])) for at in (12, 16))
            for number, kind in enumerate(get_args(ProcessEventKind)):
                text = f"{kind} hosts={source} peer={peer}:8443 error=refused".encode()
                at = len(frames) * number // len(get_args(ProcessEventKind))
                frames.insert(at, Frame(frames[at].time_ns, text, len(text), is_event=True))
            yield encode(PROCESS, frames)


def member_files() -> list[bytes]:
    return [path.read_bytes() for path in (TEST_DATA / "members").iterdir() if ".pcap" not in path.name]


def payloads() -> list[bytes]:
    return _distinct(_payload(packet)[:600] for path in _CAPTURES for packet in _packets(path)[:150])


def certificates() -> list[bytes]:
    """A Certificate message with the extreme dates of both time formats, too."""
    (pem,) = re.findall("(?s)-----BEGIN CERTIFICATE.*?END CERTIFICATE-----", CERTIFICATE.read_text())
    der = ssl.PEM_cert_to_DER_cert(pem)
    lengths = b"".join((len(der) + more).to_bytes(3, "big") for more in (6, 3, 0))
    original = b"\x02\0\0\x02\3\3" + b"\x0b" + lengths + der
    extremes = b"\x30\x22\x18\x0f00010101000000Z\x18\x0f99991231235959Z"
    return [original, re.sub(rb"\x30[\x1e-\x22][\x17\x18].\d+Z[\x17\x18].\d+Z", lambda _: extremes, original)]


def raft_messages() -> list[bytes]:
    found = (message for path in _CAPTURES[::3] for message in messages(_packets(path)))
    return _distinct(
        wire.encode_preamble(message.type, message.preamble.version, message.preamble.header_length) + message.header
        for message in found
    )


def client_messages() -> list[bytes]:
    found = (_payload(packet) for path in _CLIENTS for packet in _packets(path))
    return _distinct(data for data in found if len(data) == 8 + 8 * int.from_bytes(data[:4], "little"))


def sql_texts() -> set[bytes]:
    return {text for message in client_messages() for text in re.findall(rb"[ -~\n]{8,}", message)}


def dqlite_payloads() -> list[bytes]:
    found = (message.payload for path in _DQLITE for message in messages(_packets(path), keep_payload=True))
    return [_small_snapshot(), *_distinct(payload for payload in found if payload and len(payload) < 40_000)]


def _small_snapshot() -> bytes:
    """A database with a WAL. The snapshots in the captures are too large to be mutated."""
    with TemporaryDirectory() as folder, closing(sqlite3.connect(Path(folder, "db"))) as db:
        db.executescript("PRAGMA page_size = 512; CREATE TABLE t (v); PRAGMA journal_mode = WAL; CREATE TABLE u (v)")
        files = (Path(folder, name).read_bytes() for name in ("db", "db-wal"))
        return dqlite.encode_snapshot([dqlite.Database("db", *files)])


def sqlite_pages() -> list[bytes]:
    commands = (payload for payload in dqlite_payloads() if payload[:2] == b"\1\2")
    return [command[end - 4096 : end] for command in commands for end in range(len(command), 4096, -4096)][:200]


def key_logs() -> Iterator[bytes]:
    for path in PCAPS.glob("*.keys"):
        lines = "".join(path.read_text().splitlines(keepends=True)[:5])
        yield from (lines.encode(), lines.encode("utf-16"))


def _directory_files() -> Iterator[dict[str, bytes]]:
    """Pairs of members of go-dqlite and of LXD, with every kind of file."""
    build = directories
    log = build.closed(6, build.commands(2, 3)) | build.opened(1, [build.change(2, 1, 2), *build.commands(2, 2)])
    first = build.member(1, term=2) | build.metadata(2, version=2) | build.snapshot(1, 4, 1, 2, 3) | log
    recovered = build.member(2) | build.closed(6, [build.change(1, 2)]) | {"join": b""}
    plain = build.member(2) | build.snapshot(1, 3, 1, 2, 3, compressed=False, content=bytes(16))
    for second in (recovered, plain):
        yield {f"{folder}/{name}": files[name] for folder, files in (("a", first), ("b", second)) for name in files}
    with TemporaryDirectory() as folder, closing(sqlite3.connect(Path(folder, "db"))) as db:
        db.executescript(
            "PRAGMA page_size = 512; CREATE TABLE raft_nodes (id INTEGER PRIMARY KEY, address, role, name);"
            "CREATE TABLE config (id INTEGER PRIMARY KEY, key, value);"
            "INSERT INTO raft_nodes VALUES (1, '10.0.0.1:9000', 0, 'a');"
            "INSERT INTO config VALUES (1, 'cluster.https_address', '10.0.0.1:9000')"
        )
        local = Path(folder, "db").read_bytes()
    yield {f"a/global/{name}": first[name] for name in first if not name.endswith(".yaml")} | {"a/local.db": local}


def data_directories() -> Iterator[bytes]:
    for files in _directory_files():
        joined = TURN.join(name.encode() + b"\n" + content for name, content in files.items())
        yield from (joined + TURN, joined + TURN + b"\n")


def data_archives() -> Iterator[bytes]:
    for files, format_ in zip(_directory_files(), (tarfile.GNU_FORMAT, tarfile.PAX_FORMAT) * 2, strict=False):
        archive = directories.archive(files, prefix="long" * 30 + "/", format_=format_)
        yield from (archive, gzip.compress(archive))
