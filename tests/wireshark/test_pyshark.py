"""pyshark captures lose no message, leak no process or file, and report errors."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import raft_dissect
from raft_dissect import wireshark
from raft_dissect.wireshark import pyshark_setup
from tests.support.build.packets import pieces
from tests.support.captures import truth
from tests.support.drive.pysharks import (
    Votes,
    children,
    memory,
    needs_pyshark,
    open_files,
    prepared_once,
    write_heartbeats,
)
from tests.support.drive.stand_ins import program, stand_in
from tests.support.effort import thorough
from tests.support.paths import PCAPS
from tests.support.rig.networks import needs_root, new_namespace

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

pytestmark = needs_pyshark

SMALL = PCAPS / "odd100-canon-0.9.0.pcap"
IN_SMALL = sum(totals["received"] for totals in truth("odd100-canon-0.9.0")["message_totals"].values())
"""Its number of messages, according to the servers' logs."""


@pytest.fixture(autouse=True)
def _prepared(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pyshark_setup, "_prepare", prepared_once)


@pytest.fixture(autouse=True)
def no_leaks() -> Iterator[None]:
    """Check that a test leaks no process or file descriptor."""
    before = children(), open_files()
    yield
    assert (children(), open_files()) == before


def count(path: Path | str = SMALL, **options: Any) -> int:
    with wireshark.file_capture(path, **options) as packets:
        return sum(len(wireshark.messages(packet)) for packet in packets)


# --- Nothing is lost, nothing grows ---


def test_no_message_is_lost_in_a_large_capture(tmp_path: Path) -> None:
    path = tmp_path / "heartbeats.pcap"
    sent = write_heartbeats(path, 1)
    with wireshark.file_capture(path, display_filter=None) as opened:
        packets = [wireshark.messages(packet) for packet in opened]
    assert len(packets) == 100
    assert [message.fields["prev_log_index"] for each in packets for message in each] == list(range(1, sent + 1))


@thorough
def test_ten_runs_lose_and_leak_nothing(tmp_path: Path) -> None:
    connections = 100
    path = tmp_path / "heartbeats.pcap"
    sent = write_heartbeats(path, connections)
    held: list[tuple[int, int, set[int]]] = []
    # Per connection: the handshake, and six times seven packets that end a heartbeat.
    for display_filter, expected in [(None, 100 * connections), *[("craft", connections * (1 + 6 * 7))] * 9]:
        indexes: list[int] = []
        packets = 0
        with wireshark.file_capture(path, display_filter=display_filter) as opened:
            for packet in opened:
                packets += 1
                indexes += [message.fields["prev_log_index"] for message in wireshark.messages(packet)]
        assert packets == expected
        assert indexes == list(range(1, sent + 1))
        del packet
        held.append((memory(), open_files(), children()))
    assert {files for _, files, _ in held} == {held[0][1]}
    assert not any(processes for _, _, processes in held)
    # Warm up, so that one-time allocations do not count as leaks.
    assert held[-1][0] - held[2][0] < 1 << 20


def test_packets_can_be_kept() -> None:
    with wireshark.file_capture(SMALL, keep_packets=True) as packets:
        packets.load_packets()
        assert sum(len(wireshark.messages(packet)) for packet in packets) == IN_SMALL
        numbers = [packet.number for packet in packets]
    with wireshark.file_capture(SMALL, keep_packets=True) as packets:
        assert [packets[3].number, packets[0].number] == [numbers[3], numbers[0]]


@given(
    sizes=st.lists(st.integers(0, 40), max_size=8),
    cuts=st.lists(st.integers(1, 50), min_size=1, max_size=20),
)
def test_packets_are_the_same_for_any_chunking_of_the_xml(sizes: list[int], cuts: list[int]) -> None:
    from raft_dissect.wireshark.pyshark_captures import Cutter

    packets = [b"<packet>" + b"</pack>"[: size % 8] * size + b"</packet>" for size in sizes]
    output = b"<pdml>\n" + b"\n".join(packets) + b"\n</pdml>"
    cutter = Cutter()
    assert [packet for _, piece in pieces(output, cuts) for packet in cutter.cut(piece)] == packets


# --- Cleanup ---


def leave_early(packets: Any) -> None:
    for _ in packets:
        break


def fail(packets: Any) -> None:
    for _ in packets:
        raise KeyError("of the caller")


def keep_iterator(packets: Any) -> None:
    kept.append(iter(packets))
    next(kept[-1])


def stop_capture(packets: Any) -> None:
    from pyshark.capture.capture import StopCapture

    def stop(_: Any) -> None:
        raise StopCapture

    packets.apply_on_packets(stop)


kept: list[Iterator[Any]] = []


@pytest.mark.parametrize(
    "use", [keep_iterator, *(pytest.param(use, marks=thorough) for use in (leave_early, fail, stop_capture))]
)
def test_a_partly_read_capture_stops_its_processes(use: Callable[[Any], None]) -> None:
    before = children(), open_files()
    with suppress(KeyError), wireshark.file_capture(PCAPS / "s6-canon-0.18.1.pcap") as packets:
        use(packets)
    assert (children(), open_files()) == before
    for iterator in kept:
        assert list(iterator) == []
    kept.clear()


def test_an_unclosed_capture_stops_when_it_is_garbage_collected() -> None:
    before = children()
    packets = iter(wireshark.file_capture(PCAPS / "s6-canon-0.18.1.pcap"))
    next(packets)
    assert children() > before
    del packets
    assert children() == before


def test_a_capture_works_inside_an_event_loop_and_in_another_thread() -> None:
    async def inside() -> tuple[int, int]:
        with wireshark.file_capture(SMALL) as packets:

            def number() -> int:
                return sum(len(wireshark.messages(packet)) for packet in packets)

            return number(), await asyncio.to_thread(number)

    assert asyncio.run(inside()) == (IN_SMALL, IN_SMALL)


# --- Errors ---


def message_of(error: pytest.ExceptionInfo[Exception]) -> str:
    """Return an error's message, which must be one line."""
    text = str(error.value)
    assert "\n" not in text
    return text


def test_a_truncated_file_raises_after_its_messages(tmp_path: Path) -> None:
    path = tmp_path / "cut.pcap"
    path.write_bytes(SMALL.read_bytes()[:5_000])
    found: list[wireshark.ShownMessage] = []
    with wireshark.file_capture(path) as packets, pytest.raises(wireshark.TsharkFailedError) as error:
        found.extend(message for packet in packets for message in wireshark.messages(packet))
    assert message_of(error).endswith("appears to have been cut short in the middle of a packet.")
    assert 10 < len(found) < IN_SMALL


@pytest.mark.parametrize(
    ("options", "wording"),
    [
        ({"display_filter": "craft.no_such_field == 1"}, "craft.no_such_field"),
        pytest.param({"override_prefs": {"craft.no_such_preference": "1"}}, "unknown preference", marks=thorough),
    ],
)
def test_input_that_tshark_rejects_is_an_error(options: dict[str, Any], wording: str) -> None:
    with pytest.raises(wireshark.TsharkFailedError, match=wording) as error:
        count(**options)
    assert message_of(error).startswith("tshark: ")


def test_unsupported_options_are_rejected(tmp_path: Path) -> None:
    for name in ("use_json", "use_ek", "include_raw", "only_summaries", "eventloop", "tshark_path", "capture_filter"):
        with pytest.raises(ValueError, match=f"{name} is not supported: "):
            count(SMALL, **{name: True})
    with pytest.raises(ValueError, match="1 to 65535"):
        wireshark.file_capture(SMALL, ports=[0])
    with pytest.raises(FileNotFoundError, match="no such key log file"):
        wireshark.file_capture(SMALL, tls_keys=tmp_path / "keys")
    with pytest.raises(FileNotFoundError, match=r"none\.pcap"):
        wireshark.file_capture(tmp_path / "none.pcap")


def test_a_missing_or_old_tshark_is_reported(tmp_path: Path) -> None:
    with pytest.raises(wireshark.TsharkMissingError, match="not installed"):
        wireshark.file_capture(SMALL, tshark=str(tmp_path / "tshark"))
    old = program(tmp_path, "TShark (Wireshark) 3.6.2 (Git v3.6.2 packaged as 3.6.2-2)")
    with pytest.raises(wireshark.TsharkTooOldError, match=r"4\.0 or later"):
        wireshark.live_capture("lo", tshark=old)


def test_a_tshark_without_lua_is_an_error_and_not_an_empty_capture(tmp_path: Path) -> None:
    path = program(tmp_path, "TShark (Wireshark) 4.2.0 (Git v4.2.0)\nPersonal Lua Plugins: /nowhere")
    with pytest.raises(wireshark.NotLoadedError, match=r"Lua scripts disabled|disabled for root") as error:
        wireshark.file_capture(SMALL, tshark=path)
    message_of(error)


def test_a_tshark_that_dies_is_not_taken_for_one_without_scripts(tmp_path: Path) -> None:
    path = tmp_path / "tshark"
    path.write_text(
        '#!/bin/sh\ncase "$2" in\nprotocols) kill -9 $$ ;;\nfolders) echo "Personal Lua Plugins: /nowhere" ;;\n'
        '*) echo "TShark (Wireshark) 4.2.0 (Git v4.2.0)" ;;\nesac\n'
    )
    path.chmod(0o755)
    with pytest.raises(wireshark.NotLoadedError, match="exited with code -9") as error:
        wireshark.file_capture(SMALL, tshark=str(path))
    message_of(error)


def test_only_the_same_version_may_also_be_installed_as_a_plugin(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pyshark_setup, "_prepare", prepared_once.__wrapped__)
    tshark = stand_in(tmp_path / "plugins")
    installed = wireshark.install(tshark)
    assert "-X" not in wireshark.file_capture(SMALL, tshark=tshark).get_parameters()
    installed.write_text(installed.read_text().replace('local VERSION = "', 'local VERSION = "0.0.1-'))
    with pytest.raises(wireshark.NotLoadedError, match="two protocols"):
        wireshark.file_capture(SMALL, tshark=tshark)


@thorough
def test_tshark_itself_may_have_the_dissector_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "WIRESHARK_PLUGIN_DIR", "WIRESHARK_CONFIG_DIR"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(pyshark_setup, "_prepare", prepared_once.__wrapped__)
    installed = wireshark.install()
    assert count() == IN_SMALL
    installed.write_text(installed.read_text().replace('local VERSION = "', 'local VERSION = "0.0.1-'))
    with pytest.raises(wireshark.NotLoadedError, match="two protocols"):
        wireshark.file_capture(SMALL)


@pytest.mark.parametrize("display_filter", ["craft", pytest.param(None, marks=thorough)])
def test_a_lua_error_raises(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, display_filter: str | None) -> None:
    broken, function = tmp_path / "craft.lua", "function SHOW.handshake(page, unit)\n"
    broken.write_text(wireshark.path().read_text().replace(function, f'{function}  error("no luck")\n'))
    tshark, _ = prepared_once("tshark")
    monkeypatch.setattr(pyshark_setup, "_prepare", lambda _: (tshark, ["-X", f"lua_script:{broken}"]))
    with pytest.raises(wireshark.DissectorError, match="no luck") as error:
        count(display_filter=display_filter)
    message_of(error)


@pytest.mark.parametrize("release", [None, "0.5.3"])
def test_a_missing_or_old_pyshark_is_reported(tmp_path: Path, release: str | None) -> None:
    # A Python with only this package, and optionally that pyshark.
    (tmp_path / "raft_dissect").symlink_to(Path(raft_dissect.__file__).parent)
    if release:
        (tmp_path / "pyshark").mkdir()
        (tmp_path / "pyshark" / "__init__.py").touch()
        (tmp_path / f"pyshark-{release}.dist-info").mkdir()
        metadata = f"Metadata-Version: 2.1\nName: pyshark\nVersion: {release}\n"
        (tmp_path / f"pyshark-{release}.dist-info" / "METADATA").write_text(metadata)
    script = f"""
from raft_dissect import wireshark
try:
    wireshark.file_capture({str(SMALL)!r})
except wireshark.WiresharkError as error:
    print(type(error).__name__, error)
"""
    run = subprocess.run(
        [sys.executable, "-S", "-c", script],
        capture_output=True,
        text=True,
        check=True,
        env={"PYTHONPATH": str(tmp_path), "PATH": os.environ["PATH"]},
    )
    (line,) = run.stdout.splitlines()
    install = f"{sys.executable} -m pip install 'pyshark>=0.6'"
    if release:
        assert line == f"PysharkTooOldError pyshark is version {release}; 0.6 or later is required: {install}"
    else:
        assert line == f"PysharkMissingError pyshark is not installed: {install}"


def test_only_captures_import_pyshark() -> None:
    script = "import sys; from raft_dissect import wireshark; print('pyshark' in sys.modules, 'lxml' in sys.modules)"
    run = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert run.stdout.split() == ["False", "False"]


# --- Live ---


@needs_root
def test_an_interface_gives_messages_until_it_is_closed() -> None:
    terms: list[int] = []
    before = children()
    with new_namespace(), Votes(), wireshark.live_capture("lo", bpf_filter="tcp") as packets:
        for packet in packets:
            terms += [message.fields["term"] for message in wireshark.messages(packet)]
            if len(terms) == 20:
                break
        assert children() == before  # since the loop was left
        ended = packets.sniff_continuously(packet_count=2)
        assert [len(wireshark.messages(packet)) for packet in ended] == [1, 1]
    assert terms == list(range(terms[0], terms[0] + 20))


@needs_root
def test_an_idle_interface_waits_until_the_timeout() -> None:
    with new_namespace(), wireshark.live_capture("lo") as packets:
        packets.sniff(timeout=1)
        assert len(packets) == 0
        with pytest.raises(TimeoutError):
            packets.apply_on_packets(print, timeout=0.2)


@needs_root
def test_an_unknown_interface_is_reported() -> None:
    with (
        new_namespace(),
        wireshark.live_capture(["lo", "none0"]) as packets,
        pytest.raises(wireshark.TsharkFailedError, match="none0") as error,
    ):
        next(iter(packets))
    message_of(error)
