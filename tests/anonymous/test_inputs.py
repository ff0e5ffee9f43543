"""Inputs that `anonymize` once leaked or failed on. Each runs in a process that is limited to 1 GB of memory."""

from __future__ import annotations

import json
import struct
import subprocess
from ipaddress import ip_address
from typing import TYPE_CHECKING

import pytest

from raft_dissect.wire.client_codec import Value, encode_request
from tests.support.build.capture_files import enhanced, interface, pcap, read, section
from tests.support.build.clients import Dialogue
from tests.support.drive.command import COMMAND, Outcome, environment, one_line, run
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

INPUTS = TEST_DATA / "anonymize"
CARD = 4111111111111111
CARD_AS_ROW_ID = bytes.fromhex("87a6e18aaba3e347")
"""Encode a SQLite varint."""


def limited(file: Path, out: Path) -> Outcome:
    command = ["sh", "-c", 'ulimit -v 1000000 && exec "$@"', "sh", *COMMAND, "anonymize", str(file), str(out)]
    done = subprocess.run(command, capture_output=True, text=True, env=environment(), check=False)
    return Outcome(done.stdout, done.stderr, done.returncode)


def anonymized(file: Path, folder: Path) -> Path:
    out = folder / "out.pcapng"
    done = limited(file, out)
    assert (done.code, done.err) == (0, "")
    return out


def only_packet(file: Path) -> bytes:
    (packet,) = read(file)
    assert hasattr(packet, "data")
    return packet.data


@pytest.mark.parametrize(
    ("name", "secrets"),
    [
        ("fourth-column.pcap", [b"CANARY-fourth-column", b"alice"]),
        ("integers.pcap", [b"CANPIN", b"CANIDX", struct.pack("<q", CARD), CARD_AS_ROW_ID]),
        ("240-net.pcap", [ip_address("240.100.77.12").packed, ip_address("252.113.88.1").packed]),
        ("tcp-option.pcap", [ip_address("192.0.2.199").packed]),
    ],
)
def test_secrets_are_removed(name: str, secrets: list[bytes], tmp_path: Path) -> None:
    before, after = (file.read_bytes() for file in (INPUTS / name, anonymized(INPUTS / name, tmp_path)))
    assert [(secret in before, secret in after) for secret in secrets] == [(True, False)] * len(secrets)


def test_solicited_node_addresses_match_the_pseudonymous_target(tmp_path: Path) -> None:
    frame = only_packet(anonymized(INPUTS / "solicited-node.pcap", tmp_path))
    suffix = frame[62:78][-3:]
    assert suffix != bytes.fromhex("5a6b7c")
    assert frame[:6] == bytes.fromhex("3333ff") + suffix
    assert frame[38:54] == ip_address("ff02::1:ff00:0").packed[:-3] + suffix


def test_non_tunnel_datagram_to_a_tunnel_port_becomes_zeros(tmp_path: Path) -> None:
    file = INPUTS / "udp-6081.pcap"
    before, after = only_packet(file)[42:], only_packet(anonymized(file, tmp_path))[42:]
    assert after == bytes(len(before)) != before


def test_integer_after_a_gap_is_not_kept_as_the_length_of_a_message(tmp_path: Path) -> None:
    pin = struct.pack("<Q", 1234)
    dialogue = (
        Dialogue().execute("BEGIN").send(encode_request("QUERY_SQL", {"database": 0, "sql": "SELECT pin FROM cards"}))
    )
    dialogue.answer(bytes(1448) + pin + b"\7" * 12_000)
    del dialogue.frames[-10], dialogue.frames[-5]  # the start of the response, and a later part
    file = tmp_path / "gaps.pcap"
    file.write_bytes(pcap(*dialogue.packets()))
    out = anonymized(file, tmp_path)
    assert [any(packet.data.startswith(pin, 54) for packet in read(path)) for path in (file, out)] == [True, False]


def test_literal_of_20_mb_is_anonymized(tmp_path: Path) -> None:
    out = anonymized(INPUTS / "long-literal.pcap.xz", tmp_path)
    assert "INSERT INTO" in run("sql", str(out)).out


def test_large_statement_and_parameter_that_are_decoded_whole_are_anonymized(tmp_path: Path) -> None:
    file = tmp_path / "large.pcap"
    dialogue = Dialogue().execute(
        f"INSERT INTO t VALUES ('{'secret' * 2_000_000}', ?)", parameters=(Value(3, "secret" * 9),)
    )
    file.write_bytes(pcap(*dialogue.packets()))
    assert b"secret" not in anonymized(file, tmp_path).read_bytes()


def test_time_after_2106_needs_pcapng(tmp_path: Path) -> None:
    file, out = INPUTS / "time-after-2106.pcapng", tmp_path / "out.pcap"
    done = limited(file, out)
    assert (done.code, out.exists()) == (2, False)
    assert "use .pcapng" in one_line(done.err)
    assert read(anonymized(file, tmp_path))[0].time_ns == read(file)[0].time_ns


def test_time_before_1970_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "early.pcapng"
    file.write_bytes(section() + interface(offset=-100) + enhanced(bytes(60), 1))
    done = limited(file, tmp_path / "out.pcapng")
    assert done.code == 2
    assert "before 1970" in one_line(done.err)


def test_writes_of_a_database_whose_name_is_not_utf8_are_reported(tmp_path: Path) -> None:
    file = INPUTS / "latin1-name.pcap"
    before, after = (
        [
            (row["entries"], row["bytes"])
            for row in json.loads(run("report", "--json", str(path)).out)["clusters"][0]["writes"]
        ]
        for path in (file, anonymized(file, tmp_path))
    )
    assert before == after != []
