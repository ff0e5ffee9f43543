"""The programs that are measured: each installed build of ours, and other readers of the same captures."""

from __future__ import annotations

import importlib.util
import os
import shlex
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

HERE = Path(__file__).resolve().parent
_LUA = ("-X", f"lua_script:{HERE / 'baseline.lua'}", "-Y", "craft")

TSHARK = "tshark with Lua"
LINES = "messages --json"
COMMANDS = ("report", "events", "audit", LINES)
_OPTIONS = {"audit": ("--fail-on", "never")}


class Ours(NamedTuple):
    """raft_dissect as installed for one interpreter."""

    label: str
    python: str
    checkout: bool
    """Whether the interpreter imports it from this checkout instead of its installation."""
    compiled: bool


def environment(form: Ours | None) -> dict[str, str]:
    """The environment in which a build of ours is imported; this checkout if `form` is None."""
    # Users have neither disabled bytecode nor unbuffered output, so drop such settings.
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return {**kept, "PYTHONPATH": str(HERE.parent)} if form is None or form.checkout else kept


class Reader(NamedTuple):
    """A program that reads captures."""

    name: str
    command: Callable[[Path], list[str]]
    found: Callable[[Path], int | None]
    """Counts the complete messages in its output, if that reports them."""
    needs: str = ""
    """A program, or a module if it begins with `import `."""
    ours: Ours | None = None
    """The build of ours that it uses, if any."""

    @property
    def installed(self) -> bool:
        """Whether it can be run here."""
        if self.needs.startswith("import "):
            return importlib.util.find_spec(self.needs.removeprefix("import ")) is not None
        return not self.needs or shutil.which(self.needs) is not None


def ours_of(argument: str) -> Ours:
    """The build that `LABEL=PYTHON` names. LABEL alone means this interpreter and this checkout.

    Raises ValueError if it does not run.
    """
    label, _, python = argument.partition("=")
    # Readers run in another folder. Symlinks are not resolved, because they define a virtual environment.
    path = os.path.abspath(python) if os.sep in python else python
    form = Ours(label, path or sys.executable, not path, False)
    try:
        run = subprocess.run(
            [form.python, "-m", "raft_dissect", "--version"],
            capture_output=True,
            text=True,
            check=True,
            cwd=os.sep,
            env=environment(form),
        )
    except (OSError, subprocess.CalledProcessError) as error:
        raise ValueError(f"{form.python} has no raft_dissect that runs: {error}") from None
    compiled = "(compiled)" in run.stdout
    return form._replace(label=label or ("compiled" if compiled else "uncompiled"), compiled=compiled)


def _number(output: Path) -> int:
    return int(output.read_text())


def _nothing(_: Path) -> None:
    return None


def _fields(output: Path) -> int:
    """Count the messages in tshark's output, which has one line per frame, with commas between messages."""
    with output.open() as lines:
        return sum(line.split("\t")[2].count(",") + 1 for line in lines)


def _json(output: Path) -> int:
    with output.open() as lines:
        return sum('"message"' in line and '"partial"' not in line for line in lines)


def ours(forms: Sequence[Ours]) -> list[Reader]:
    """Our commands, in each build."""
    return [our_command(form, command) for form in forms for command in COMMANDS]


def our_command(form: Ours, command: str) -> Reader:
    """One of our commands."""
    words = ["-m", "raft_dissect", *shlex.split(command), *_OPTIONS.get(command, ())]
    return Reader(command, partial(_command, form, words), _json if command == LINES else _nothing, ours=form)


def _command(form: Ours, words: Sequence[str], path: Path) -> list[str]:
    return [form.python, *words, "--port", "9001", str(path)]


def _count(form: Ours, path: Path) -> list[str]:
    return [form.python, str(HERE / "count.py"), str(path)]


def loops(forms: Sequence[Ours]) -> list[Reader]:
    """A three-line program that iterates over all messages, in each build."""
    return [Reader("in Python", partial(_count, form), _number, ours=form) for form in forms]


def _python(script: str) -> Callable[[Path], list[str]]:
    return lambda path: [sys.executable, str(HERE / "other" / script), str(path)]


_FIELDS = ("frame.number", "frame.time_epoch", "craft.type", "craft.term")
_FIELD_OPTIONS = [word for field in _FIELDS for word in ("-e", field)]


def baseline() -> Reader:
    """The reader that everything is compared with."""
    return Reader(
        TSHARK, lambda path: ["tshark", "-r", str(path), *_LUA, "-T", "fields", *_FIELD_OPTIONS], _fields, "tshark"
    )


def others() -> list[Reader]:
    """Other programs that read TCP streams."""
    return [
        Reader("Scapy TCPSession", _python("scapy_session.py"), _number, "import scapy"),
        Reader("pyshark, XML", _python("pyshark_xml.py"), _number, "import pyshark"),
        Reader("dpkt, packets only", _python("dpkt_packets.py"), _nothing, "import dpkt"),
        Reader(
            "tcpflow, streams only",
            lambda path: ["tcpflow", "-q", "-r", str(path), "-o", "flows"],
            _nothing,
            "tcpflow",
        ),
        Reader(
            "ndpiReader, recognition only", lambda path: ["ndpiReader", "-q", "-i", str(path)], _nothing, "ndpiReader"
        ),
    ]


def our_name(what: str, label: str) -> str:
    """The table name of one of our readers: its command, and the build's label."""
    return f"raft_dissect {what}, {label}"


def name_of(reader: Reader) -> str:
    """The table name of a reader."""
    return reader.name if reader.ours is None else our_name(reader.name, reader.ours.label)
