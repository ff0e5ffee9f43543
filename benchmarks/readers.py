"""The programs that are measured: ours in each form that is installed, and others that read the same captures."""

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
    """raft_dissect as one interpreter has it."""

    label: str
    python: str
    checkout: bool
    """Whether the interpreter finds it here, and not where it is installed."""
    compiled: bool


def environment(form: Ours | None) -> dict[str, str]:
    """The environment in which a form of ours is found, or where None is given this checkout."""
    # A Python that may keep no bytecode, or writes line by line, is not what users have.
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return {**kept, "PYTHONPATH": str(HERE.parent)} if form is None or form.checkout else kept


class Reader(NamedTuple):
    """A program that reads captures."""

    name: str
    command: Callable[[Path], list[str]]
    found: Callable[[Path], int | None]
    """How many whole messages its output has, if it tells them."""
    needs: str = ""
    """A program, or a module if it begins with `import `."""
    ours: Ours | None = None
    """Which of our forms it is."""

    @property
    def installed(self) -> bool:
        """Whether it can be run here."""
        if self.needs.startswith("import "):
            return importlib.util.find_spec(self.needs.removeprefix("import ")) is not None
        return not self.needs or shutil.which(self.needs) is not None


def ours_of(argument: str) -> Ours:
    """The form of ours that `LABEL=PYTHON` names; LABEL alone is this interpreter and this checkout.

    Raises ValueError when it does not run.
    """
    label, _, python = argument.partition("=")
    # Readers run in another folder; links are left alone, for they make a virtual environment what it is.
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
    """Tshark's lines: several messages of one frame stand in one line, with commas."""
    with output.open() as lines:
        return sum(line.split("\t")[2].count(",") + 1 for line in lines)


def _json(output: Path) -> int:
    with output.open() as lines:
        return sum('"message"' in line and '"partial"' not in line for line in lines)


def ours(forms: Sequence[Ours]) -> list[Reader]:
    """Our commands, in each form."""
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
    """A program of three lines that goes through all messages, in each form."""
    return [Reader("in Python", partial(_count, form), _number, ours=form) for form in forms]


def _python(script: str) -> Callable[[Path], list[str]]:
    return lambda path: [sys.executable, str(HERE / "other" / script), str(path)]


_FIELDS = ("frame.number", "frame.time_epoch", "craft.type", "craft.term")
_FIELD_OPTIONS = [word for field in _FIELDS for word in ("-e", field)]


def baseline() -> Reader:
    """What everything is compared with."""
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
    """What a table calls a reader of ours: what it does, and the form's label."""
    return f"raft_dissect {what}, {label}"


def name_of(reader: Reader) -> str:
    """What a table calls a reader."""
    return reader.name if reader.ours is None else our_name(reader.name, reader.ours.label)
