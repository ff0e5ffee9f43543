"""Run tshark with a Lua script, pipe packets to it, and read the script's answers."""

from __future__ import annotations

import os
import selectors
import shutil
import struct
import subprocess
import tempfile
from contextlib import suppress
from pwd import getpwnam
from typing import IO, TYPE_CHECKING, NamedTuple

from raft_dissect.capture.encoding import interface_block, packet_block, pcapng_block, section_block
from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.pcapng_blocks import SECRETS, TLS_KEY_LOG
from raft_dissect.util.installation import package_file

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

_PROGRAM = "tshark"
_OLDEST = "3.0"
"""The oldest tshark version that can read TLS secrets from a pcapng file."""
_SCRIPT = "capture/tshark/answers.lua"
_GREETING = "raft_dissect"
_MARKER_ANSWER = "M"
_NOWHERE = "/nonexistent"
_PADDING = 0x80000BAD
"""A block type for local use, which readers skip."""
_PAD = bytes(32 * 1024)
"""Padding that exceeds the amount of data that tshark buffers from a pipe before it starts to dissect."""
_IPV4 = 228
_MARKER = struct.pack(">BBHHHBBHIII", 0x45, 0, 24, 0, 0, 64, 253, 0, 0, 0, 0)
_READ = 1024 * 1024
_SECONDS = 60.0
"""Timeout for a response from tshark."""
_LONGEST_LINE = 4096
_ADVICE = (
    "Debian, Ubuntu: sudo apt install tshark",
    "Fedora: sudo dnf install wireshark-cli",
    "macOS: brew install wireshark",
)


class TsharkError(UnavailableError):
    """tshark is missing, too old, or failed."""

    def __init__(self, problem: str, advice: tuple[str, ...] = ()) -> None:
        super().__init__(_PROGRAM, problem, advice)


class Answer(NamedTuple):
    """One record of the script's output."""

    kind: str
    packet: int
    words: list[str]
    data: bytes


class TsharkProcess:
    """A tshark process, used in request/response rounds: packets go in, and the script's answers come out.

    `question` selects a mode of `answers.lua`, and `preferences` are Wireshark settings as `name:value`. The user's
    Wireshark configuration is ignored, so the answers depend only on the packets. tshark's memory grows with every
    packet. Raises TsharkError if tshark is missing, is older than 3.0, lacks Lua, or exits early.
    """

    def __init__(self, question: str, preferences: Sequence[str] = ()) -> None:
        program = shutil.which(_PROGRAM)
        if program is None:
            raise TsharkError("it is required, but not installed", _ADVICE)
        self._errors: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - closed by `close`
        self._process = _start(program, question, preferences, self._errors)
        stdin, stdout = self._process.stdin, self._process.stdout
        assert stdin is not None
        assert stdout is not None
        self._stdin, self._stdout = stdin, stdout
        for pipe in (stdin, stdout):
            os.set_blocking(pipe.fileno(), False)
        self._out = bytearray(section_block() + interface_block(_IPV4, snaplen=0))
        self._in = bytearray()
        self._interfaces = {_IPV4: 0}
        self._packets = 0
        self._await_greeting()

    def secrets(self, lines: Iterable[bytes]) -> None:
        """Queue lines of a TLS key log, for the packets that follow."""
        content = b"\n".join(lines) + b"\n"
        self._out += pcapng_block(SECRETS, struct.pack("<II", TLS_KEY_LOG, len(content)) + content)

    def packet(self, data: bytes, length: int, link_type: int = _IPV4) -> int:
        """Queue a packet whose wire size is `length`, and return the number by which answers refer to it."""
        number = self._interfaces.get(link_type)
        if number is None:
            number = self._interfaces[link_type] = len(self._interfaces)
            self._out += interface_block(link_type, snaplen=0)
        self._packets += 1
        self._out += packet_block(number, 0, data, length)
        return self._packets

    def ask(self) -> list[Answer]:
        """Send the queued packets, and wait for their answers."""
        marker = self.packet(_MARKER, len(_MARKER))
        self._out += pcapng_block(_PADDING, _PAD)
        answers: list[Answer] = []
        while not self._take(answers, _MARKER_ANSWER, marker):
            self._exchange()
        return answers

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        for file in (self._stdin, self._stdout, self._errors):
            file.close()

    def _await_greeting(self) -> None:
        """Wait for the script's initial output, which shows that it is running."""
        try:
            while not self._take([], _GREETING, 0):
                self._exchange()
        except BaseException:
            self.close()
            raise

    def _take(self, answers: list[Answer], last: str, number: int) -> bool:
        """Parse answers until the `last` answer for packet `number`, and return whether that answer has arrived."""
        place = 0
        found = False
        while not found:
            end = self._in.find(b"\n", place, place + _LONGEST_LINE)
            if end < 0:
                if len(self._in) - place >= _LONGEST_LINE:
                    raise self._failed("it wrote unexpected output")
                break
            kind, packet, size, *words = self._in[place:end].decode("latin-1").split()
            stop = end + 1 + int(size)
            if stop > len(self._in):
                break
            found = kind == last and int(packet) == number
            if not found:
                answers.append(Answer(kind, int(packet), words, bytes(self._in[end + 1 : stop])))
            place = stop
        del self._in[:place]
        return found

    def _exchange(self) -> None:
        """Wait until a pipe is ready, and then write pending output or read available input."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._stdout, selectors.EVENT_READ)
            if self._out:
                selector.register(self._stdin, selectors.EVENT_WRITE)
            ready = selector.select(_SECONDS)
        if not ready:
            raise self._failed(f"it has not answered for {_SECONDS:.0f} seconds")
        for key, _ in ready:
            if key.fileobj is self._stdin:
                self._write()
            else:
                self._read()

    def _write(self) -> None:
        try:
            written = os.write(self._stdin.fileno(), self._out)
        except BrokenPipeError:
            raise self._failed("it has exited") from None
        del self._out[:written]

    def _read(self) -> None:
        data = os.read(self._stdout.fileno(), _READ)
        if not data:
            raise self._failed("it has exited")
        self._in += data

    def _failed(self, problem: str) -> TsharkError:
        """Return an error for `problem` that includes the last line of tshark's stderr."""
        self._errors.seek(0)
        lines = [line for line in self._errors.read().decode(errors="replace").splitlines() if line.strip()]
        lines = [line for line in lines if "Running as user" not in line]
        quoted = f" ({lines[-1].strip()})" if lines else ""
        advice = f"Wireshark {_OLDEST} or later with Lua is required; check tshark --version"
        return TsharkError(f"{problem}{quoted}; {advice}")


def _start(program: str, question: str, preferences: Sequence[str], errors: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start tshark with an empty configuration and as a non-root user, since Wireshark 4.4 runs no scripts as root."""
    # The script is passed as an open copy: the original may be in a zipapp, or in a folder that only root can enter.
    with tempfile.TemporaryFile() as script:
        script.write(package_file(_SCRIPT))
        script.seek(0)
        os.fchmod(script.fileno(), 0o444)
        words = [program, "-q", "-n", "-r", "-"]
        words += ["-X", f"lua_script:/dev/fd/{script.fileno()}", "-X", f"lua_script1:{question}"]
        words += [word for preference in preferences for word in ("-o", preference)]

        def start(user: int | None, group: int | None) -> subprocess.Popen[bytes]:
            return subprocess.Popen(
                words,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                env={**os.environ, "WIRESHARK_CONFIG_DIR": _NOWHERE, "XDG_CONFIG_HOME": _NOWHERE},
                bufsize=0,
                start_new_session=True,  # so that only our process gets Ctrl-C
                pass_fds=(script.fileno(),),
                user=user,
                group=group,
                extra_groups=None if user is None else (),
            )

        try:
            if os.geteuid() == 0:
                with suppress(OSError, KeyError):  # a container may lack that user, or the right to become it
                    nobody = getpwnam("nobody")
                    return start(nobody.pw_uid, nobody.pw_gid)
            return start(None, None)
        except OSError as error:
            errors.close()
            raise TsharkError(f"{program} cannot be started: {error.strerror or error}", _ADVICE) from error
