"""TLS and tunnels on the command line: every command reads them, or explains what is missing."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from raft_dissect.dissection import Dissection
from raft_dissect.values import Message, Packet
from tests.support import captures
from tests.support.build.capture_files import PCAP_KINDS, pcap_header, pcap_pieces, pcap_record
from tests.support.build.packets import ETHERNET
from tests.support.build.tls_captures import sealed
from tests.support.build.tls_inputs import HEALTHY, NOWHERE, _wrapped, nflog
from tests.support.captures import contents
from tests.support.drive.command import COMMAND, environment, run
from tests.support.effort import thorough
from tests.support.paths import CERTIFICATE
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Sequence

needs_tshark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark, which decrypts, is not installed")

RUN = "tls13-cowsql-0.22.1"
TLS, KEYS = f"{RUN}.pcap", f"{RUN}.keys"
CLEAR = "odd100-canon-0.9.0.pcap"


def one_line(text: str) -> str:
    (line,) = text.splitlines()
    return line


COMMANDS = ["messages", "events", "report", "audit", "ladder"]


@thorough
@needs_tshark
@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_decrypts(command: str) -> None:
    with_keys = run(command, "--json" if command != "ladder" else "--all", "--tls-keys", KEYS, TLS)
    inside = run(command, "--json" if command != "ladder" else "--all", f"{RUN}.dsb.pcapng")
    assert with_keys.out.replace(TLS, "") == inside.out.replace(f"{RUN}.dsb.pcapng", "")
    assert "AppendEntries" in with_keys.out or command in ("events", "audit", "report")
    assert not with_keys.err
    assert with_keys.code == inside.code


@thorough
@needs_tshark
def test_the_audit_of_a_run_inside_tls_finds_no_violation() -> None:
    done = run("audit", "--tls-keys", KEYS, TLS)
    assert done.code == 0
    assert "violation" not in done.out.partition("\n")[0] or "no violation" in done.out


@needs_tshark
def test_standard_input_and_several_files_are_decrypted_as_well(tmp_path: Path) -> None:
    keys, half = tmp_path / "keys", len(HEALTHY) // 2
    packets = sealed(HEALTHY, keys)
    for name, part in (("1.pcap", packets[:half]), ("2.pcap", packets[half:])):
        (tmp_path / name).write_bytes(_pcap(part))
    named = run("messages", "--json", "--tls-keys", str(keys), str(tmp_path / "1.pcap"), str(tmp_path / "2.pcap"))
    piped = run("messages", "--json", "--tls-keys", str(keys), "-", stdin=_pcap(packets))
    expected = [message.name for message in captures.run(HEALTHY).messages]
    for done in (named, piped):
        assert [record["message"] for record in done.records] == expected


@pytest.mark.parametrize(
    ("content", "wording"),
    [
        (None, "No such file"),
        (b"", "this key log is empty"),
        (b"# comment\nhello world\n", "this is not a key log"),
    ],
)
def test_a_key_log_without_secrets_is_an_error(content: bytes | None, wording: str, tmp_path: Path) -> None:
    path = tmp_path / "keys"
    if content is not None:
        path.write_bytes(content)
    done = run("messages", "--tls-keys", str(path), TLS)
    assert done.code == 4
    assert wording in done.err.splitlines()[0]
    assert str(path) in done.err.splitlines()[0]


@needs_tshark
def test_keys_of_other_connections_are_an_error(tmp_path: Path) -> None:
    path = tmp_path / "keys"
    path.write_text(f"CLIENT_RANDOM {'ab' * 32} {'cd' * 48}\n")
    done = run("messages", "--tls-keys", str(path), TLS)
    assert done.code == 4
    assert "no secret matches any of the 33 TLS connections" in done.err.splitlines()[-1] + done.err.splitlines()[0]


@pytest.mark.parametrize("command", COMMANDS)
def test_without_tshark_a_key_log_is_an_error_that_says_how_to_install_it(command: str) -> None:
    done = run(command, "--tls-keys", KEYS, TLS, env=NOWHERE)
    assert done.code == 4
    assert not done.out
    assert "tshark: it is required, but not installed" in done.err
    assert "apt install tshark" in done.err


def test_embedded_keys_without_tshark_are_reported_in_one_line() -> None:
    done = run("report", f"{RUN}.dsb.pcapng", env=NOWHERE)
    assert done.code == 0
    assert "Encrypted traffic" in done.out
    assert "the capture holds secrets for 33 TLS connections" in one_line(done.err)


def test_clear_text_needs_no_tshark() -> None:
    done = run("messages", "--tls-keys", KEYS, CLEAR, env=NOWHERE)
    assert done.code == 0
    assert len(done.lines) >= len(captures.run_file(CLEAR).messages)


def test_a_tls_port_gets_one_sentence_of_advice() -> None:
    line = one_line(run("messages", TLS).err)
    for words in ("port 9443 carries TLS", "--tls-keys", "live --process", "explain tls"):
        assert words in line


@needs_tshark
def test_a_file_and_a_key_log_that_grow_are_followed(tmp_path: Path) -> None:
    """As in practice, a connection's keys are logged just after its handshake is captured."""
    made = tmp_path / "made"
    packets = sealed(HEALTHY, made)
    lines = made.read_bytes()
    half = len(packets) // 2
    # Current timestamps, because keys are not awaited for a connection that ended long ago.
    shift = time.time_ns() - packets[0].time_ns + 1_000_000_000
    packets = [packet._replace(time_ns=packet.time_ns + shift) for packet in packets]
    capture, log = tmp_path / "capture.pcap", tmp_path / "keys"
    capture.write_bytes(_pcap(packets[:half]))
    log.write_bytes(b"")
    command = [*COMMAND, "messages", "--json", "--follow", "--tls-keys", str(log), str(capture)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment()) as process:
        wait_for("the capture to be read", lambda: capture in _open_files(process.pid), 60)
        with log.open("ab") as file:
            file.write(lines)
        with capture.open("ab") as file:
            file.write(_pcap(packets[half:])[24:])
        time.sleep(1.0)
        capture.unlink()
        out, err = process.communicate(timeout=60)
    assert process.returncode == 0, err
    assert len(out.splitlines()) == len(captures.run(HEALTHY).messages)


def _captures(pid: int) -> bool:
    """Whether a process has a packet socket that takes every protocol."""
    rows = [line.split() for line in Path("/proc/net/packet").read_text().splitlines()[1:]]
    return any(Path(f"socket:[{row[8]}]") in _open_files(pid) for row in rows if row[3] == "0003")


def _handles_signals(pid: int) -> bool:
    """Whether a process catches SIGTERM, which `live` does once it has started up and can be stopped cleanly."""
    caught = Path(f"/proc/{pid}/status").read_text().partition("SigCgt:")[2].split()[0]
    return bool(int(caught, 16) >> (signal.SIGTERM - 1) & 1)


def _open_files(pid: int) -> list[Path]:
    found = []
    for each in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError):
            found.append(each.readlink())
    return found


def _pcap(packets: Sequence[Packet]) -> bytes:
    return b"".join(pcap_pieces(packets, PCAP_KINDS["nano-little"]))


def ppp(packet: Packet) -> Packet:
    """Wrap a packet in PPP with address and control bytes (LINKTYPE_PPP)."""
    return _wrapped(packet, b"\xff\x03\x00\x21" + packet.data[14:], 9)


def gtp(packet: Packet) -> Packet:
    """Wrap a packet in a GTP-U tunnel between two other hosts."""
    inner = packet.data[14 : 14 + int.from_bytes(packet.data[16:18], "big")]
    tunnel = b"\x30\xff" + len(inner).to_bytes(2, "big") + (77).to_bytes(4, "big") + inner
    udp = b"\x08\x68\x08\x68" + (len(tunnel) + 8).to_bytes(2, "big") + b"\0\0" + tunnel
    return _wrapped(packet, _between_hosts(packet, 17, udp).data, ETHERNET)


def erspan(packet: Packet) -> Packet:
    """Wrap a frame like a switch's mirror port (ERSPAN type II): GRE with an 8-byte header."""
    header = b"\x10\x00\x88\xbe" + bytes(4) + b"\x10\x01\x00\x64" + bytes(4)
    return _between_hosts(packet, 47, header + packet.data)


def tzsp(packet: Packet) -> Packet:
    """Wrap a frame like MikroTik's sniffer: UDP with a header that has one tag."""
    size = (len(packet.data) + 13).to_bytes(2, "big")
    return _between_hosts(packet, 17, b"\x90\x90\x90\x90" + size + b"\0\0" + b"\x01\0\0\x01\x01" + packet.data)


def _between_hosts(packet: Packet, protocol: int, content: bytes) -> Packet:
    total = (len(content) + 20).to_bytes(2, "big")
    around = b"\x45\0" + total + b"\0\1\0\0\x40" + bytes([protocol, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2])
    data = packet.data[:12] + b"\x08\x00" + around + content
    return packet._replace(data=data, original_length=len(data))


def either(packet: Packet) -> Packet:
    """Wrap one host's packets in PPP, and the others in a tunnel."""
    return ppp(packet) if b"\x0a\0\0\x01" in packet.data[26:34] else gtp(packet)


@needs_tshark
@pytest.mark.parametrize(
    ("wrap", "names"),
    [
        (either, {"GTP", "PPP"}),
        *(pytest.param(*item, marks=thorough) for item in ((nflog, {"NFLOG"}), (erspan, {"ERSPAN"}), (tzsp, {"TZSP"}))),
    ],
)
def test_tshark_unwraps_unsupported_link_types_and_tunnels(wrap: object, names: set[str]) -> None:
    assert callable(wrap)
    clear = captures.run(HEALTHY, hash_payload=True)
    packets = [wrap(packet) for packet in HEALTHY]
    closed = Dissection(packets)
    assert not [event for event in closed if isinstance(event, Message)]
    assert {*closed.wrappers()} == names
    opened = Dissection(packets, via_tshark=True, hash_payload=True)
    assert contents(event for event in opened if isinstance(event, Message)) == contents(clear.messages)


@needs_tshark
@pytest.mark.parametrize("size", [60, 100])
def test_truncated_packets_are_unwrapped_as_far_as_captured(size: int) -> None:
    """They are cut within the TCP header, and within a message header."""

    def comparable(packets: list[Packet], more: int, **options: bool) -> list[tuple[object, ...]]:
        cut = [packet._replace(data=packet.data[: size + more]) for packet in packets]
        events = (event for event in Dissection(cut, **options) if isinstance(event, Message))
        return [(event.name, event.offset, event.header, event.missing) for event in events]

    packets = [erspan(packet) for packet in HEALTHY]
    around = len(packets[0].data) - len(HEALTHY[0].data)
    assert comparable(packets, around, via_tshark=True) == comparable(HEALTHY, 0)


@pytest.fixture(scope="module", name="wrapped")
def wrapped_file(tmp_path_factory: pytest.TempPathFactory) -> str:
    path: Path = tmp_path_factory.mktemp("wrapped") / "nflog.pcap"
    path.write_bytes(pcap_header(link=239) + b"".join(pcap_record(nflog(packet)) for packet in HEALTHY))
    return str(path)


@needs_tshark
def test_a_wrapped_capture_is_unwrapped_automatically(wrapped: str) -> None:
    assert len(run("messages", "--json", wrapped).records) == len(captures.run(HEALTHY).messages)
    assert run("report", wrapped).out == run("report", "--via-tshark", wrapped).out


def test_a_missing_tshark_is_mentioned_when_nothing_was_found(wrapped: str) -> None:
    wording = "install tshark and use --via-tshark to unwrap NFLOG"
    assert wording in one_line(run("messages", wrapped, env=NOWHERE).err)
    assert wording in " ".join(run("report", wrapped, env=NOWHERE).out.split())
    health = run("health", wrapped, env=NOWHERE)
    assert health.out == "unknown: packets are inside NFLOG; install tshark, and add --via-tshark\n"


@thorough
@needs_tshark
def test_tls_in_an_unsupported_tunnel_is_decrypted(tmp_path: Path) -> None:
    clear = captures.run(HEALTHY, hash_payload=True)
    packets = [gtp(packet) for packet in sealed(HEALTHY, tmp_path / "keys")]
    opened = Dissection(packets, via_tshark=True, tls_keys=tmp_path / "keys", hash_payload=True)
    found = contents((event for event in opened if isinstance(event, Message)), offset=False)
    assert found == contents(clear.messages, offset=False)


@needs_tshark
def test_plain_packets_are_unchanged_by_via_tshark() -> None:
    plain, asked = run("messages", "--json", CLEAR), run("messages", "--json", "--via-tshark", CLEAR)
    assert asked.out == plain.out


def test_via_tshark_without_tshark_is_an_error() -> None:
    done = run("messages", "--via-tshark", CLEAR, env=NOWHERE)
    assert done.code == 4
    assert "tshark: it is required, but not installed" in done.err


@needs_tshark
@pytest.mark.skipif(os.geteuid() != 0, reason="only root may capture")
def test_live_decrypts_while_capturing(tmp_path: Path) -> None:
    log = tmp_path / "keys"
    log.touch()
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(CERTIFICATE)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname = False
    client.verify_mode = ssl.CERT_NONE
    client.keylog_filename = str(log)
    stream = captures.client_streams(CLEAR)[0]
    with socket.create_server(("127.0.0.1", 0)) as listening:
        port = listening.getsockname()[1]
        command = [
            *COMMAND,
            "live",
            "-i",
            "lo",
            "--port",
            str(port),
            "--user",
            "root",
            "--json",
            "--tls-keys",
            str(log),
        ]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment()) as process:
            wait_for("live to capture", lambda: _captures(process.pid) and _handles_signals(process.pid), 60)
            accepting = threading.Thread(target=_receive, args=(listening, server))
            accepting.start()
            with client.wrap_socket(socket.create_connection(("127.0.0.1", port))) as connection:
                for begin in range(0, len(stream.data), 5_000):
                    connection.sendall(stream.data[begin : begin + 5_000])
                connection.shutdown(socket.SHUT_WR)  # close alone would discard the unsent data
                accepting.join()
            time.sleep(1.0)
            process.send_signal(signal.SIGINT)
            out, err = process.communicate(timeout=60)
    assert process.returncode == 0, err
    summary = json.loads(out.splitlines()[-1])
    sent = Counter(m.name for m in captures.run_file(CLEAR).messages if m.stream.source.port == stream.client.port)
    assert summary["messages"] == sent


def _receive(listening: socket.socket, server: ssl.SSLContext) -> None:
    """Accept one connection, and read it to its end."""
    accepted, _ = listening.accept()
    with server.wrap_socket(accepted, server_side=True) as connection:
        while connection.recv(65536):
            pass
