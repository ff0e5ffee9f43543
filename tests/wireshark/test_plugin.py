"""Installing and removing the dissector, and dissecting packets in any order."""

from __future__ import annotations

import json
import random
import shutil
import subprocess
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import wireshark
from raft_dissect.wireshark.clients import client_filters
from raft_dissect.wireshark.generate import filters
from tests.support.build import scenarios
from tests.support.drive.stand_ins import program, stand_in
from tests.support.drive.wireshark import needs_tshark, write
from tests.support.effort import thorough
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The home of a user who has never run Wireshark."""
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "WIRESHARK_PLUGIN_DIR", "WIRESHARK_CONFIG_DIR"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def listed(home: Path) -> int:
    """Return the Raft packets that tshark finds without `-X lua_script`."""
    command = ["tshark", "-r", str(PCAPS / "odd100-canon-0.9.0.pcap"), "-Y", 'frame.protocols contains "craft"']
    run = subprocess.run(command, capture_output=True, text=True, check=True, env={"HOME": str(home), "PATH": PATH})
    return len(run.stdout.splitlines())


PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@needs_tshark
def test_tshark_loads_the_installed_dissector(home: Path) -> None:
    target = wireshark.install()
    assert target.is_relative_to(home)
    assert listed(home) > 10


@needs_tshark
@pytest.mark.usefixtures("home")
def test_fields_are_described_in_wireshark() -> None:
    wireshark.install()
    listed = subprocess.run(["tshark", "-G", "fields"], capture_output=True, text=True, check=True).stdout
    fields = [line.split("\t") for line in listed.splitlines() if line.startswith("F\t")]
    described = {name: rest[-1] for _, _, name, *rest in fields if name.startswith(("craft.", "dqlite."))}
    of_texts = {each.name: each.meaning for each in (*filters(), *client_filters()) if each.type == "string"}
    assert {name: described[name] for name in of_texts} == of_texts


def test_an_older_version_is_replaced_and_removed(tmp_path: Path) -> None:
    folder = tmp_path / "plugins"
    tshark = stand_in(folder)
    assert wireshark.plugin_folder(tshark) == folder
    assert (wireshark.installed_version(tshark), wireshark.remove(tshark)) == (None, None)
    target = wireshark.install(tshark)
    target.write_text(target.read_text().replace('local VERSION = "', 'local VERSION = "0.0.1-'))
    assert (wireshark.installed_version(tshark) or "").startswith("0.0.1-")
    assert wireshark.install(tshark) == target
    assert target.read_bytes() == wireshark.path().read_bytes()
    assert [path.name for path in folder.iterdir()] == ["craft.lua"]
    assert wireshark.remove(tshark) == target
    assert not list(folder.iterdir())


def test_a_foreign_script_is_left_alone(tmp_path: Path) -> None:
    theirs = tmp_path / "craft.lua"
    theirs.write_text("-- a script about boats\n")
    with pytest.raises(wireshark.ForeignScriptError, match="not created by raft-dissect; move it away"):
        wireshark.install(stand_in(tmp_path))
    with pytest.raises(wireshark.ForeignScriptError, match="was not removed"):
        wireshark.remove(stand_in(tmp_path))
    assert theirs.read_text() == "-- a script about boats\n"


def test_a_failed_installation_is_rolled_back(tmp_path: Path) -> None:
    (tmp_path / "another.lua").write_text('Proto("craft", "C-Raft")\n')  # takes the name first
    with pytest.raises(wireshark.NotLoadedError, match="does not load"):
        wireshark.install(stand_in(tmp_path))
    assert [path.name for path in tmp_path.iterdir()] == ["another.lua"]


@needs_tshark
def test_an_installed_dissector_can_also_be_given_with_x(home: Path) -> None:
    option = f"lua_script:{wireshark.install()}"
    command = ["tshark", "-X", option, "-r", str(PCAPS / "odd100-canon-0.9.0.pcap"), "-Y", "craft"]
    run = subprocess.run(command, capture_output=True, text=True, check=True, env={"HOME": str(home), "PATH": PATH})
    assert "AppendEntries" in run.stdout
    assert "Lua" not in run.stderr


@thorough
@needs_tshark
@pytest.mark.usefixtures("home")
def test_a_protocol_name_conflict_fails_the_installation() -> None:
    folder = wireshark.plugin_folder()
    folder.mkdir(parents=True)
    (folder / "another.lua").write_text('Proto("craft", "C-Raft")\n')
    with pytest.raises(wireshark.NotLoadedError, match="does not load"):
        wireshark.install()


def test_a_missing_old_or_wrong_tshark_is_reported(tmp_path: Path) -> None:
    with pytest.raises(wireshark.TsharkMissingError, match="not installed"):
        wireshark.install(str(tmp_path / "tshark"))
    with pytest.raises(wireshark.TsharkTooOldError, match=r"version 3\.6\.2; 4\.0 or later"):
        wireshark.install(program(tmp_path, "TShark (Wireshark) 3.6.2 (Git v3.6.2 packaged as 3.6.2-2)"))
    with pytest.raises(wireshark.TsharkMissingError, match="does not report a version"):
        wireshark.install(program(tmp_path, "hello"))
    with pytest.raises(wireshark.TsharkMissingError, match="without Lua"):
        wireshark.plugin_folder(program(tmp_path, "TShark (Wireshark) 4.2.0\nTemp: /tmp"))


# --- Packets in any order, as the GUI requests them ---


class Sharkd:
    """Wireshark's engine without the GUI."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            ["sharkd", "-"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )

    def ask(self, method: str, **parameters: Any) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        self._process.stdin.write(json.dumps(request) + "\n")
        self._process.stdin.flush()
        return json.loads(self._process.stdout.readline())["result"]

    def close(self) -> None:
        self._process.communicate(timeout=10)


def craft_tree(nodes: list[dict[str, Any]]) -> list[str]:
    """All lines of the trees of our protocol."""
    found = []
    for node in nodes:
        if str(node.get("f", node.get("fn", ""))).startswith("craft"):
            found += lines(node)
    return found


def lines(node: dict[str, Any]) -> list[str]:
    return [node["l"], *(line for child in node.get("n", ()) for line in lines(child))]


@needs_tshark
@pytest.mark.skipif(shutil.which("sharkd") is None, reason="sharkd is not installed")
def test_packets_are_dissected_the_same_in_any_order(home: Path) -> None:
    folder = home / ".local/lib/wireshark/plugins"
    folder.mkdir(parents=True)
    shutil.copy(wireshark.path(), folder)
    capture = write(home / "made.pcap", scenarios.load("double-vote").packets)
    sharkd = Sharkd()
    try:
        assert sharkd.ask("load", file=str(capture))["status"] == "OK"
        frames = [frame["num"] for frame in sharkd.ask("frames", filter="craft")]
        in_order = {frame: craft_tree(sharkd.ask("frame", frame=frame, proto=True)["tree"]) for frame in frames}
        random.Random(5).shuffle(frames)
        for frame in frames:
            assert craft_tree(sharkd.ask("frame", frame=frame, proto=True)["tree"]) == in_order[frame]
    finally:
        sharkd.close()
    assert all(in_order.values())
    named = sum(line.startswith("C-Raft ") for tree in in_order.values() for line in tree)
    assert named >= len(frames)
