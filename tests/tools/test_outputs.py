"""`tools.outputs` shows every change of the output, and groups the changes by kind."""

import shutil
import sys

import pytest

from tests.support.paths import ROOT
from tools.outputs import store
from tools.outputs.__main__ import main
from tools.outputs.differences import differences

DOWN, HUNG = {"kind": "server_down", "servers": [1]}, {"kind": "server_hung", "servers": [2]}


@pytest.mark.parametrize(
    ("new", "kinds"),
    [
        ([DOWN, HUNG], []),
        ([{"kind": "no_leader"}, DOWN, HUNG], [".findings[no_leader] added"]),
        ([HUNG], [".findings[server_down] removed"]),
        ([DOWN, HUNG, HUNG], [".findings[server_hung] added"]),
        ([DOWN, {**HUNG, "servers": [3]}], [".findings[server_hung].servers[] changed"]),
        ([DOWN, {**HUNG, "ended": None}], [".findings[server_hung].ended added"]),
        ([HUNG, DOWN], [".findings order changed"]),
    ],
)
def test_a_change_is_named_after_the_finding(new, kinds):
    assert [found.kind for found in differences({"findings": [DOWN, HUNG]}, {"findings": new})] == kinds


def test_a_changed_package_is_run_again_and_its_difference_is_shown(tmp_path, monkeypatch, capsys):
    """The working tree is compared with a copy of itself, before and after the copy's exit code is changed."""
    shutil.copytree(ROOT / "raft_dissect", tmp_path / "raft_dissect")
    builds = {".": store.Build(sys.executable, ROOT), "copy": store.Build(sys.executable, tmp_path)}
    monkeypatch.setattr(
        "tools.outputs.__main__._stored", lambda name, cases, _: store.store(builds[name], cases, tmp_path / "cache", 1)
    )
    arguments = ["diff", ".", "--new", "copy", "--command", "health", "--match", "pcaps/s1-canon-0.18.1"]
    assert main(arguments) == 0
    with (tmp_path / "raft_dissect" / "cli.py").open("a") as file:
        file.write("original = main\nmain = lambda arguments: original(arguments) + 100\n")
    assert main(arguments) == 1
    assert "health .exit changed: 1\n    pcaps/s1-canon-0.18.1.pcap\n" in capsys.readouterr().out
