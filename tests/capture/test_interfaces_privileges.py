"""Capture permissions, the advice for users who lack them, and dropping root."""

from __future__ import annotations

import json
import os
import pwd
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

import raft_dissect
from raft_dissect.capture import open_capture
from tests.support.effort import EVERY
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.public_python import NOBODY, PYTHON, needs_public_python

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

pytestmark = needs_root

PACKAGE = Path(raft_dissect.__file__).parent


@pytest.fixture(autouse=True)
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        yield


@pytest.fixture
def public() -> Iterator[Path]:
    """A world-readable directory with a self-contained copy of the package."""
    directory = Path(tempfile.mkdtemp())
    try:
        directory.chmod(0o755)
        shutil.copytree(PACKAGE, directory / "raft_dissect")
        yield directory
    finally:
        shutil.rmtree(directory)


AS_NOBODY = ["setpriv", f"--reuid={NOBODY.pw_uid}", f"--regid={NOBODY.pw_gid}", "--clear-groups", "--inh-caps=-all"]


def run(
    script: str,
    directory: Path,
    *arguments: str,
    before: Sequence[str] = (),
    sudo: str | None = None,
    python: str = PYTHON,
) -> Any:
    """Run a script with the package in a directory, and return its last line of output as JSON."""
    environment = {**os.environ, "PYTHONPATH": str(directory), "PYTHONDONTWRITEBYTECODE": "1"}
    for name in ("SUDO_UID", "SUDO_GID"):
        environment.pop(name, None)
    if sudo is not None:
        environment["SUDO_UID"] = str(pwd.getpwnam(sudo).pw_uid)
    command = [*before, python, "-c", PROLOGUE + script, *arguments]
    done = subprocess.run(command, env=environment, cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])


PROLOGUE = """
import json, os, socket, sys
from raft_dissect.capture import CaptureError
from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.interfaces import open_interfaces
from raft_dissect.capture.interfaces.privileges import drop_privileges
from raft_dissect.capture.writer import CaptureWriter, Rotation
from raft_dissect.values.batches import PacketBlock

def refused(action):
    try:
        action()
    except CaptureError as error:
        return [type(error).__name__, str(error), list(getattr(error, "advice", ()))]
    return None
"""


# --- Without permission ---


@needs_public_python
@pytest.mark.parametrize("given", ["l*", *(["lo", "any"] if EVERY else [])])
def test_a_user_without_permission_gets_advice(given: str, public: Path) -> None:
    kind, message, advice = run(
        "print(json.dumps(refused(lambda: open_interfaces([sys.argv[1]]))))", public, given, before=AS_NOBODY
    )
    assert kind == "UnavailableError"
    assert message == f"{given}: no permission to capture: it requires the capability CAP_NET_RAW"
    assert advice[0].startswith("for one run, as root, which is dropped once the interface is open: sudo ")
    assert advice[0].endswith(f" {shlex.quote(given)}"), "the command that was given, again"
    assert advice[-1] == "in a systemd unit: add AmbientCapabilities=CAP_NET_RAW to User="


GROUP = "permanently, for one group only"
ASKS = "print(json.dumps(refused(lambda: open_interfaces(['lo']))))"


@needs_public_python
@pytest.mark.parametrize(
    ("environment", "whose"),
    [
        (None, "permanently, for every"),
        ("--symlinks", GROUP),
        *(
            [
                (None, GROUP),
                ("--symlinks", "permanently, for every"),
                ("--copies", "permanently, for every"),
                ("--copies", GROUP),
            ]
            if EVERY
            else []
        ),
    ],
)
def test_the_advised_commands_grant_permission_to_one_interpreter_only(
    environment: str | None, whose: str, public: Path
) -> None:
    """Otherwise any user's scripts could capture."""
    # In a virtual environment, the advice changes that environment's interpreter. It must never be the suite's own.
    python = subprocess.check_output([PYTHON, "-c", "import sys; print(sys._base_executable)"], text=True).strip()
    own = str(public / "raft-capture/bin/python3")
    if environment is not None:
        subprocess.run([PYTHON, "-m", "venv", environment, "--without-pip", public / "raft-capture"], check=True)
        python = own
    _kind, _message, advice = run(ASKS, public, before=AS_NOBODY, python=python)
    (command,) = (line.partition(": ")[2] for line in advice if line.startswith(whose))
    done, _, _again = command.replace("GROUP", str(NOBODY.pw_gid)).partition(" && raft-capture/bin/python3 ")
    assert (public / shlex.split(done)[-1]).parent == Path(own).parent
    subprocess.run(["bash", "-ec", f'sudo() {{ "$@"; }}; {done}'], cwd=public, check=True)
    assert run(ASKS, public, before=AS_NOBODY, python=own) is None
    assert run(ASKS, public, before=AS_NOBODY)[0] == "UnavailableError"


@needs_public_python
def test_no_capability_is_advised_where_the_kernel_ignores_file_capabilities(public: Path) -> None:
    """As in home directories that are mounted with nosuid."""
    home = public / "home"
    home.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "nosuid,mode=755", "none", home], check=True)
    try:
        subprocess.run([PYTHON, "-m", "venv", "--without-pip", home / "own"], check=True)
        _kind, _message, advice = run(ASKS, public, before=AS_NOBODY, python=str(home / "own/bin/python3"))
    finally:
        subprocess.run(["umount", home], check=True)
    assert [line.partition(":")[0] for line in advice] == [
        "for one run, as root, which is dropped once the interface is open",
        "in a systemd unit",
    ]


def test_root_without_the_capability_gets_advice(public: Path) -> None:
    script = "print(json.dumps(refused(lambda: open_interfaces(['lo']))))"
    assert run(script, public, before=["setpriv", "--bounding-set=-net_raw"]) == [
        "UnavailableError",
        "lo: no permission to capture: root lacks the capability CAP_NET_RAW here",
        ["start the container or the service with it (--cap-add NET_RAW)"],
    ]


# --- Dropping root ---


STATE = """
def state():
    lines = open("/proc/self/status").read().splitlines()
    fields = dict(line.split(":", 1) for line in lines)
    capabilities = {int(fields[name], 16) for name in ("CapInh", "CapPrm", "CapEff", "CapAmb")}
    return [os.getresuid(), os.getresgid(), os.getgroups(), sorted(capabilities), fields["NoNewPrivs"].strip()]

def gained():
    ways = (lambda: os.setuid(0), lambda: os.seteuid(0), lambda: os.setgid(0), lambda: os.setgroups([0]),
            lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0), lambda: open("/etc/shadow"))
    worked = []
    for number, way in enumerate(ways):
        try:
            way()
            worked.append(number)
        except PermissionError:
            pass
    return worked
"""


@needs_public_python
@pytest.mark.parametrize(
    ("sudo", "asked", "expected"),
    [
        ("daemon", None, "daemon"),
        ("root", None, "nobody"),
        *([(None, None, "nobody"), ("daemon", "bin", "bin")] if EVERY else []),
    ],
)
def test_root_is_dropped_permanently(sudo: str | None, asked: str | None, expected: str, public: Path) -> None:
    script = f"""{STATE}
with open_interfaces(["lo"]) as capture:
    identity = drop_privileges({asked!r})
    print(json.dumps([identity, state(), gained()]))
"""
    identity, state, gained = run(script, public, sudo=sudo)
    entry = pwd.getpwnam(expected)
    groups = sorted(set(os.getgrouplist(expected, entry.pw_gid)))
    assert identity == [expected, entry.pw_uid, entry.pw_gid]
    assert state == [[entry.pw_uid] * 3, [entry.pw_gid] * 3, groups, [0], "1"]
    assert gained == []


def test_root_that_cannot_change_user_gets_advice(public: Path) -> None:
    """As in a container that was started with --cap-drop ALL --cap-add NET_RAW."""
    script = """
with open_interfaces(["lo"]):
    print(json.dumps([refused(drop_privileges), drop_privileges("root")]))
"""
    (kind, _message, advice), stays = run(script, public, before=["setpriv", "--bounding-set=-all,+net_raw"])
    assert (kind, stays) == ("UnavailableError", None)
    assert advice == [
        "keep running as root: --user root",
        "or let the container or the service change users (--cap-add SETUID --cap-add SETGID)",
    ]


def test_root_is_kept_on_request_and_an_unknown_user_is_an_error(public: Path) -> None:
    script = f"""{STATE}
wrong = refused(lambda: drop_privileges("no-such-user"))
print(json.dumps([wrong, drop_privileges("root"), state()[0]]))
"""
    message = "no-such-user: no such user to run as"
    assert run(script, public, sudo="daemon") == [["UnavailableError", message, []], None, [0, 0, 0]]


def test_an_unreadable_program_is_reported_in_advance(public: Path) -> None:
    """Modules are imported lazily, which would fail later."""
    (public / "raft_dissect").chmod(0o700)
    kind, message, _advice = run("print(json.dumps(refused(drop_privileges)))", public)
    assert kind == "UnavailableError"
    assert message.endswith("user nobody cannot read the program after root is dropped")
    assert message.startswith(str(public))


def test_the_lazy_imports_of_the_standard_library_are_done_before_root_is_dropped() -> None:
    """Python may be readable only by root, and pathlib imports `glob` on first use."""
    script = (
        "import pathlib, sys; from raft_dissect.capture.interfaces.privileges import drop_privileges;"
        "drop_privileges('nobody', is_loaded=True); sys.path.clear(); print(*pathlib.Path('/').glob('pro[c]'))"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    assert done.stdout == "/proc\n", done.stderr


@needs_public_python
def test_an_ordinary_user_loses_the_capability_once_capturing(public: Path) -> None:
    script = f"""{STATE}
with open_interfaces(["lo"]) as capture:
    print(json.dumps([drop_privileges(), state(), gained()]))
"""
    with_capability = [*AS_NOBODY[:-1], "--inh-caps=+net_raw", "--ambient-caps=+net_raw"]
    identity, state, gained = run(script, public, before=with_capability)
    assert identity is None
    assert state == [[NOBODY.pw_uid] * 3, [NOBODY.pw_gid] * 3, [], [0], "1"]
    assert gained == []


CAPTURES = """
import subprocess
from tests_send import burst

def capture(given, path, rotation, before=lambda: None):
    with open_interfaces([given]) as capture:
        identity = drop_privileges()
        writer = CaptureWriter(path, capture, rotation)
        before()
        burst(3000)
        packets = 0
        for item in capture.blocks():
            if isinstance(item, PacketBlock):
                assert writer.write(item) is None
                packets += len(item)
            if packets == 6000:
                capture.stop()
        assert writer.close() is None
    return packets
"""
SENDING = """
import socket
from threading import Thread

sending = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
sending.bind(("lo", 0))

def burst(number):
    header = bytes(12) + bytes.fromhex("0800 45000028000000004006 0000 0a000001 0a000002")
    for sequence in range(2 * number):
        ports = bytes.fromhex("9c402329")
        sending.send(header + ports + sequence.to_bytes(4) + bytes.fromhex("0000000050100000 00000000"))
"""


@needs_public_python
@pytest.mark.parametrize("given", ["lo", *(["l*"] if EVERY else [])])
def test_files_are_written_and_rotated_without_root(given: str, public: Path) -> None:
    (public / "tests_send.py").write_text(SENDING)
    own = public / "captures"
    own.mkdir()
    os.chown(own, NOBODY.pw_uid, NOBODY.pw_gid)
    script = f"{CAPTURES}\nprint(capture(sys.argv[1], sys.argv[2], Rotation(size=20_000, files=5)))"
    assert run(script, public, given, str(own / "live.pcapng")) == 6000
    files = sorted(own.iterdir())
    assert len(files) == 5
    assert {file.stat().st_uid for file in files} == {NOBODY.pw_uid}
    with open_capture([str(file) for file in files]) as capture:
        assert len(list(capture)) > 500


@needs_public_python
def test_a_directory_that_the_unprivileged_user_cannot_write_to_is_refused(public: Path) -> None:
    roots = public / "captures"
    roots.mkdir()
    script = """
with open_interfaces(["lo"]) as capture:
    drop_privileges()
    print(json.dumps(refused(lambda: CaptureWriter(sys.argv[1], capture))))
"""
    path = roots / "live.pcapng"
    assert run(script, public, str(path)) == [
        "UnavailableError",
        f"{path}: user nobody may not write to the directory {roots}",
        ["choose a directory that this user can write to", "or create one: sudo install -d -o nobody DIRECTORY"],
    ]
    assert list(roots.iterdir()) == []


@needs_public_python
def test_an_inaccessible_parent_directory_is_named(public: Path) -> None:
    """As when the advised directory was created in root's home."""
    home = public / "root"
    home.mkdir(mode=0o700)
    (home / "captures").mkdir()
    os.chown(home / "captures", NOBODY.pw_uid, NOBODY.pw_gid)
    script = """
with open_interfaces(["lo"]) as capture:
    drop_privileges()
    print(json.dumps(refused(lambda: CaptureWriter(sys.argv[1], capture))))
"""
    path = home / "captures/live.pcapng"
    assert run(script, public, str(path)) == [
        "UnavailableError",
        f"{path}: user nobody may not enter the directory {home}",
        [
            "choose a directory that this user can write to",
            f"or create one outside of {home}: sudo install -d -o nobody DIRECTORY",
        ],
    ]
