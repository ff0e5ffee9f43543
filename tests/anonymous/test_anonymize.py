"""An anonymized capture gives the same results as the original, except for names, and contains none of its text."""

from __future__ import annotations

import json
import re
import stat
from functools import cache
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture import open_capture
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.values import Packet
from tests.support.build.capture_files import pcap_header, pcap_record
from tests.support.build.content import REPLACED, WHO_WRITES
from tests.support.build.tls_inputs import HEALTHY, NOWHERE, nflog
from tests.support.drive.command import run
from tests.support.drive.wireshark import needs_tshark, tshark
from tests.support.effort import EVERY
from tests.support.paths import PCAPS, ROOT, SITUATIONS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from pathlib import Path

    from _pytest.mark import ParameterSet

CLIENTS = ROOT / "tests/data/clients/lxd.pcap"
ODD_SCHEMAS = [ROOT / f"tests/data/content/{name}.pcap.xz" for name in ("dropped-table", "utf16", "without-rowid")]
FILES = [
    PCAPS / "s1-hostnames-cowsql-0.22.1.pcap",
    PCAPS / "s4-ipv6-cowsql-0.22.1.pcap",
    PCAPS / "s1-snaplen96-canon-0.18.1.pcap",
    PCAPS / "s9-canon0.18.1+cowsql0.22.1.pcap",
    PCAPS / "noise-canon-0.18.1.pcap",
    SITUATIONS / "member-moved.leader.pcap",
    SITUATIONS / "mtu.pcap",
    SITUATIONS / "tls-unplugged.pcap",
    SITUATIONS / "unplugged-same-network.pcap",
]
"""Covers host names, IPv6, truncation, two lineages, HTTP, membership changes, ICMP errors, TLS and ARP."""
FILES = [*sorted({*PCAPS.glob("*.pcap"), *SITUATIONS.glob("*.pcap")})] if EVERY else FILES


@pytest.fixture(scope="module")
def anonymized(tmp_path_factory: pytest.TempPathFactory) -> Callable[[Path], Path]:
    """Anonymizes a capture once for all tests, in the format of the original regardless of its suffix."""
    folder = tmp_path_factory.mktemp("anonymized")

    @cache
    def made(file: Path) -> Path:
        kind = "pcapng" if file.read_bytes().startswith(b"\n\r\r\n") else "pcap"
        out = folder / f"{file.name}.{kind}"
        assert run("anonymize", str(file), str(out)).code == 0
        return out

    return made


def one_worker(files: Iterable[Path]) -> list[ParameterSet]:
    """Keep all tests of a capture on one worker, because they share its anonymized copy."""
    return [pytest.param(file, id=file.name, marks=pytest.mark.xdist_group(file.name)) for file in files]


@cache
def report(file: Path) -> str:
    return run("report", "--json", str(file)).out


def packets(file: Path) -> list[Packet]:
    with open_capture([str(file)]) as capture:
        return [item for item in capture if isinstance(item, Packet)]


def addresses(file: Path) -> set[str]:
    """The addresses that the servers of a capture advertise, and the source hosts of its packets."""
    servers = [server for cluster in json.loads(report(file))["clusters"] for server in cluster["servers"]]
    advertised = {re.sub(r":\d+$", "", address) for server in servers for address in server["addresses"]}
    hosts = {host for server in servers for host in (server["host"], server["name"]) if isinstance(host, str)}
    return {address.strip("[]") for address in advertised} | hosts


def without(text: str, names: set[str]) -> str:
    """Replace each name with a placeholder, so that texts can be compared regardless of names."""
    for name in sorted(names, key=len, reverse=True):
        text = re.sub(rf"(?<![\w.:]){re.escape(name)}(?![\w.])", "NAME", text)
    return text


@pytest.mark.parametrize("file", one_worker(FILES))
def test_reports_differ_only_in_names(file: Path, anonymized: Callable[[Path], Path]) -> None:
    out = anonymized(file)
    old, new = addresses(file), addresses(out)
    local = {name for name in old & new if name == "127.0.0.1"}
    assert old & new == local
    for output in (report, lambda path: run("audit", str(path)).out):
        before, after = (
            without(output(item), names - local).replace(str(item), "FILE") for item, names in ((file, old), (out, new))
        )
        assert _hosts_hidden(before) == _hosts_hidden(after)


def _hosts_hidden(text: str) -> str:
    """Hosts other than servers, such as clients and routers, which only some outputs name."""
    return re.sub(r"\d+\.\d+\.\d+\.\d+|\[[0-9a-f:]+\]", "HOST", text)


@pytest.mark.parametrize("file", one_worker([*FILES, REPLACED, WHO_WRITES, CLIENTS]))
def test_no_text_from_the_original_remains(file: Path, anonymized: Callable[[Path], Path]) -> None:
    """Only payloads count, because numbers in headers can look like a few letters."""
    words = {word for data in carried(file) for word in re.findall(rb"[A-Za-z0-9_./:-]{6,}", data)}
    left = b"\n".join(carried(anonymized(file)))
    standard = (b"HTTP/1", b"1.1", b"x" * 6, b"SQLite", b"format", b"sqlite_", b"coalesce")
    found = [word for word in words if word in left and not any(part in word for part in standard)]
    assert [word for word in found if not word.isupper()] == []  # upper-case words are SQL


def carried(file: Path) -> Iterator[bytes]:
    for packet in packets(file):
        segment = decode_segment(packet)
        if isinstance(segment, Segment):
            yield segment.data


@pytest.mark.parametrize("file", one_worker([PCAPS / "dq1-dqlite-1.18.6.pcap", WHO_WRITES, *ODD_SCHEMAS]))
def test_writes_are_reported_under_pseudonymous_table_names(file: Path, anonymized: Callable[[Path], Path]) -> None:
    before, after = (json.loads(report(path))["clusters"][0].pop("writes") for path in (file, anonymized(file)))
    assert len(before) > 1
    for old, new in zip(before, after, strict=True):
        assert (old.pop("changed_bytes") or 0) == pytest.approx(new.pop("changed_bytes") or 0, rel=0.05)
        names = [(item.pop("database"), item.pop("table")) for item in (old, new)]
        assert (old.pop("index") is None) == (new.pop("index") is None)
        assert old == new
        assert names[0][0] != names[1][0]
        assert (names[0][1] == names[1][1]) == (names[0][1] is None or names[0][1].startswith("sqlite_"))


@pytest.mark.parametrize("file", one_worker([CLIENTS]))
def test_statements_keep_their_structure_and_latency(file: Path, anonymized: Callable[[Path], Path]) -> None:
    files = (file, anonymized(file))
    before, after = (run("sql", "--top", "--limit", "0", "--values", str(item)).out for item in files)
    assert "SELECT node_id, role FROM nodes_roles" in before
    assert "nodes" not in after
    assert re.sub("[a-z_]+", "w", _hosts_hidden(before)) == re.sub("[a-z_]+", "w", _hosts_hidden(after))


def test_captures_of_several_servers_become_one(tmp_path: Path) -> None:
    nodes = [str(PCAPS / f"s1-5n-cowsql-0.22.1.node{number}.pcap") for number in (1, 2)]
    out = tmp_path / "out.pcapng"
    assert run("anonymize", *nodes, str(out)).code == 0
    before, after = (json.loads(run("report", "--json", *files).out) for files in (nodes, [str(out)]))
    for key in ("leaders", "elections"):
        old, new = ([_of_one_file(fact) for fact in report["clusters"][0][key]] for report in (before, after))
        assert old == new != []
    assert before["capture"]["messages"] == after["capture"]["messages"]


def _of_one_file(fact: dict[str, object]) -> dict[str, object]:
    return {key: value for key, value in fact.items() if key not in ("frame", "file")}


@pytest.fixture(scope="module", name="wrapped")
def wrapped_file(tmp_path_factory: pytest.TempPathFactory) -> str:
    """A capture with a link type that only tshark supports."""
    path: Path = tmp_path_factory.mktemp("wrapped") / "nflog.pcap"
    path.write_bytes(pcap_header(link=239) + b"".join(pcap_record(nflog(packet)) for packet in HEALTHY))
    return str(path)


@needs_tshark
def test_encapsulation_that_needs_tshark_is_removed(wrapped: str, tmp_path: Path) -> None:
    out = str(tmp_path / "out.pcapng")
    assert run("anonymize", wrapped, out).code == 0
    before, after = (run("messages", "--json", file).records for file in (wrapped, out))
    keys = ("frame", "time", "message", "term")
    assert [[item[key] for key in keys] for item in before] == [[item[key] for key in keys] for item in after] != []


def test_without_tshark_an_unreadable_capture_is_not_written(wrapped: str, tmp_path: Path) -> None:
    out = tmp_path / "out.pcapng"
    done = run("anonymize", wrapped, str(out), env=NOWHERE)
    assert (done.code, done.out, out.exists()) == (4, "", False)
    assert "tshark" in done.err


@pytest.mark.parametrize("file", one_worker(FILES[:1]))
def test_packets_keep_their_lengths_and_times(file: Path, anonymized: Callable[[Path], Path]) -> None:
    before, after = packets(file), packets(anonymized(file))
    assert [(*item[1:4], len(item.data), item.frame) for item in before] == [
        (*item[1:4], len(item.data), item.frame) for item in after
    ]


@needs_tshark
def test_valid_checksums_stay_valid(anonymized: Callable[[Path], Path]) -> None:
    out = anonymized(PCAPS / "s1-canon-0.18.1.pcap")
    options = ("-o", "tcp.check_checksum:TRUE", "-o", "ip.check_checksum:TRUE", "-T", "fields")
    fields = ("-e", "tcp.checksum.status", "-e", "ip.checksum.status")
    before, after = (tshark("-r", str(file), *options, *fields) for file in (PCAPS / "s1-canon-0.18.1.pcap", out))
    pairs = zip(before.splitlines(), after.splitlines(), strict=True)
    assert [new for old, new in pairs if "0" in new.split("\t") and "0" not in old.split("\t")] == []


def test_comments_and_secrets_are_removed(tmp_path: Path) -> None:
    file = PCAPS / "tls13-cowsql-0.22.1.dsb.pcapng"
    assert b"CLIENT_" in file.read_bytes()
    out = tmp_path / "out.pcapng"
    done = run("anonymize", str(file), str(out))
    assert "33 with TLS" in done.out
    assert b"CLIENT_" not in out.read_bytes()
    assert stat.S_IMODE(out.stat().st_mode) == 0o600


@pytest.mark.parametrize(("source", "target"), [("-", "out.pcap"), ("s1-canon-0.18.1.pcap", "out.txt")])
def test_bad_usage_is_refused_before_reading(source: str, target: str, tmp_path: Path) -> None:
    done = run("anonymize", source, str(tmp_path / target))
    assert (done.code, done.out, len(done.err.splitlines())) == (2, "", 1)


def test_no_file_is_overwritten(tmp_path: Path) -> None:
    out = tmp_path / "out.pcap"
    out.write_text("mine")
    assert run("anonymize", "s1-canon-0.18.1.pcap", str(out)).code == 2
    assert out.read_text() == "mine"
