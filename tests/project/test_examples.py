"""The manual's shell examples work as written, and the files that it names exist."""

from __future__ import annotations

import re
import shlex

import pytest

from raft_dissect.cli import _parser
from tests.support.build.directories import archive_members
from tests.support.drive.command import run
from tests.support.paths import PCAPS, ROOT

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
INPUTS = {
    "pcaps": PCAPS,
    "tests": ROOT / "tests",
    "raft.pcap": PCAPS / "s1-cowsql-0.22.1.pcap",
    "node1.pcap": PCAPS / "s1-5n-cowsql-0.22.1.node1.pcap",
    "node2.pcap": PCAPS / "s1-5n-cowsql-0.22.1.node2.pcap",
    **{f"node{node}.pcapng": PCAPS / f"s1-5n-cowsql-0.22.1.node{node}.pcap" for node in (1, 2, 3)},
}
"""What the file names in the examples stand for."""
MEMBERS = '[{"server_name": "db-1", "url": "https://10.77.77.1:9001", "roles": ["database"]}]'


def commands(page):
    """Yield the arguments of each raft-dissect command in a page's shell blocks, and whether it needs root."""
    blocks = "".join(re.findall(r"^```sh\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE))
    for sudo, arguments in re.findall(r"^(sudo )?(?:\.venv/bin/)?raft-dissect ([^|\n]+)", blocks, re.MULTILINE):
        yield shlex.split(arguments, comments=True), bool(sudo)


@pytest.mark.parametrize(
    "page",
    [page for page in PAGES if any(commands(page)) and page.name != "recipes.md"],  # see test_recipes.py
    ids=lambda page: page.name,
)
def test_commands_succeed(page, tmp_path, monkeypatch):
    """Commands that capture, need a terminal or change the user's Wireshark are only parsed."""
    for name, target in INPUTS.items():
        (tmp_path / name).symlink_to(target)
    (tmp_path / "members.json").write_text(MEMBERS)
    archive_members(tmp_path)
    monkeypatch.setattr("tests.support.drive.command.PCAPS", tmp_path)
    for arguments, needs_root in commands(page):
        if needs_root or arguments[0] in ("live", "record", "wireshark"):
            _parser().parse_args(arguments)
        else:
            done = run(*arguments)
            assert done.code == (1 if arguments[0] == "disk" else 0), (arguments, done.err)  # its example is damaged


@pytest.mark.parametrize("name", ["architecture.md", "CONTRIBUTING.md", "benchmarks.md"])
def test_named_source_files_exist(name):
    paths = re.findall(r"`((?:[a-z_.]+/)+(?:[a-z_]+\.[a-z]+)?)`", (ROOT / "docs" / name).read_text())
    generated = ("dist/", ".fuzz/")
    folders = (ROOT, ROOT / "raft_dissect", ROOT / "tests")
    missing = [path for path in paths if not any((folder / path).exists() for folder in folders)]
    assert paths
    assert [path for path in missing if not path.startswith(generated)] == []
