"""raft-dissect.pyz works from any location, on a Python without any packages."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest

from raft_dissect import __version__
from tests.support.build.plaintext import HEARTBEAT, HELLO
from tests.support.drive.command import run
from tests.support.drive.wireshark import needs_tshark
from tests.support.paths import PCAPS, ROOT
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair
from tests.support.rig.public_python import PYTHON, needs_public_python
from tests.support.rig.waiting import wait_for

pytestmark = pytest.mark.xdist_group("zipapp")  # which is built once

CAPTURE = "s1-canon-0.18.1.pcap"


@pytest.fixture(scope="module")
def pyz(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("zipapp") / "raft-dissect.pyz"
    subprocess.run([sys.executable, ROOT / "tools" / "pyz" / "build.py", "--output", path], check=True)
    return path


def bare(pyz: Path, *arguments: str, options: tuple[str, ...] = (), **env: str) -> subprocess.CompletedProcess[str]:
    """Run the zipapp without site-packages."""
    command = [sys.executable, "-I", "-S", *options, pyz, *arguments]
    return subprocess.run(command, capture_output=True, text=True, cwd=PCAPS, env={**os.environ, **env}, check=False)


@pytest.mark.parametrize(
    "arguments",
    [
        f"report --json {CAPTURE}",
        f"report --html - {CAPTURE}",
        f"audit {CAPTURE}",
        f"audit --each --jobs 2 {CAPTURE} s1-cowsql-0.22.1.pcap",
        "sql dq1-dqlite-1.18.6.node4.pcap",
        "explain server_down",
        pytest.param("events --tls-keys tls13-cowsql-0.22.1.keys tls13-cowsql-0.22.1.pcap", marks=needs_tshark),
    ],
)
def test_it_prints_what_the_installed_program_prints(pyz: Path, arguments: str) -> None:
    done = bare(pyz, *arguments.split())
    assert (done.returncode, done.stdout) == (0, run(*arguments.replace("--jobs 2", "").split()).out), done.stderr
    assert done.stdout


def test_it_reads_data_directories(pyz: Path) -> None:
    done = bare(pyz, "disk", "members.tar.xz")
    assert (done.returncode, done.stdout) == (1, run("disk", "members.tar.xz").out), done.stderr


def test_it_uses_its_bytecode(pyz: Path) -> None:
    loaded = re.findall(r"code object from '?(.*?)'?$", bare(pyz, "--version", options=("-v",)).stderr, re.MULTILINE)
    assert {Path(path).suffix for path in loaded if path.startswith(str(pyz))} == {".pyc"}


def test_it_runs_from_source_on_a_python_for_which_it_has_no_bytecode(pyz: Path) -> None:
    """With -O, Python looks for bytecode under other names, as another version does."""
    assert bare(pyz, "--version", options=("-O",)).stdout == f"raft-dissect {__version__} (uncompiled)\n"


def old_python(pyz: Path, path: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the zipapp on a Python that claims to be 3.11."""
    script = (
        "import runpy, sys; sys.version_info = 3, 11; del sys.argv[0]; runpy.run_path(sys.argv[0], None, '__main__')"
    )
    command = [sys.executable, "-c", script, pyz, *arguments]
    return subprocess.run(command, capture_output=True, text=True, env={"PATH": str(path)}, check=False)


def test_an_old_python_hands_over_to_a_supported_one(pyz: Path, tmp_path: Path) -> None:
    (tmp_path / "python3.15").symlink_to(sys.executable)
    assert old_python(pyz, tmp_path, "--version").stdout == f"raft-dissect {__version__} (uncompiled)\n"


def test_an_old_python_alone_names_the_required_version(pyz: Path, tmp_path: Path) -> None:
    done = old_python(pyz, tmp_path, "health", "--nagios")
    assert (done.returncode, done.stdout) == (3, "RAFT UNKNOWN - requires Python 3.15 or later, but this is 3.11\n")


def test_it_has_the_licences(pyz: Path) -> None:
    with zipfile.ZipFile(pyz) as archive:
        (bundled,) = (name for name in archive.namelist() if re.fullmatch("prometheus_client-.*/LICENSE", name))
        assert b"Apache License" in archive.read(bundled)
        assert archive.read("LICENSE") == (ROOT / "LICENSE").read_bytes()


@needs_tshark
def test_it_installs_the_wireshark_dissector(pyz: Path, tmp_path: Path) -> None:
    done = bare(pyz, "wireshark", "install", HOME=str(tmp_path))
    assert done.returncode == 0, done.stderr
    assert [path.name for path in tmp_path.rglob("*.lua")] == ["craft.lua"]


def test_the_hint_for_a_missing_package_creates_a_new_environment(pyz: Path, tmp_path: Path) -> None:
    capture = tmp_path / "capture.lz4"
    capture.write_bytes(b"\x04\x22\x4d\x18" + bytes(100))
    python = Path(sys.base_prefix, "bin", "python3")
    done = subprocess.run([python, "-S", pyz, "report", capture], capture_output=True, text=True, env={}, check=False)
    again = shlex.join(["raft-venv/bin/python", "-S", str(pyz), "report", str(capture)])
    assert done.stderr.endswith(f"-m venv raft-venv && raft-venv/bin/pip install 'lz4>=4.4.5' && {again}\n")


@needs_root
@needs_public_python
def test_live_reads_a_process_and_serves_metrics_after_the_file_has_become_unreadable(
    pyz: Path, tmp_path: Path
) -> None:
    tmp_path.chmod(0o700)
    private = shutil.copy(pyz, tmp_path)
    with networks.new_namespace(), process_pair() as both:
        arguments = ["live", "--process", both.connecting, "--metrics", ":9290", "--user", "nobody", "--json"]
        command = [PYTHON, "-I", "-S", private, *arguments]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as live:
            try:
                assert "serving metrics at" in live.stderr.readline()
                os.unlink(private)
                both.send(HELLO, HEARTBEAT)
                wait_for("the message in the metrics", lambda: 'message="AppendEntries"' in _metrics())
            finally:
                live.terminate()
            out, err = live.communicate()
    assert live.returncode == 0, err
    assert all(json.loads(line) for line in out.splitlines())


def _metrics() -> str:
    with build_opener(ProxyHandler({})).open("http://127.0.0.1:9290/metrics", timeout=30) as response:
        return response.read().decode()
