"""TLS secrets from a key log, in the format that NSS, OpenSSL, GnuTLS and Go write.

Source: draft-ietf-tls-keylogfile.
"""

from __future__ import annotations

import codecs
import os
import re
import select
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import UnavailableError

if TYPE_CHECKING:
    from collections.abc import Collection

_LINE = re.compile(rb"(?<![A-Z0-9_])([A-Z][A-Z0-9_]*) ([0-9A-Fa-f]{64}) ((?:[0-9A-Fa-f]{32}){2,4})(?![0-9A-Fa-f])")
"""Matches one secret, even if the line has a prefix, as in syslog."""
_BEFORE_1_3 = b"CLIENT_RANDOM"
_OF_1_3 = frozenset(
    f"{side}_{what}".encode()
    for side in ("CLIENT", "SERVER")
    for what in ("HANDSHAKE_TRAFFIC_SECRET", "TRAFFIC_SECRET_0")
)
_LONGEST_LINE = 1024
_READ = 1024 * 1024
_PIPE_START_SECONDS = 2.0
"""How long to wait for the first secrets of a growing pipe, which the packets that are already captured need."""
_ADVICE = ("a key log has lines such as CLIENT_RANDOM <hex> <hex>; see `raft-dissect explain tls`",)


def _decoder_of(data: bytes) -> codecs.IncrementalDecoder | None:
    """Return a decoder if the file starts with a UTF-16 byte order mark; otherwise None."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):  # PowerShell writes UTF-16
        return codecs.getincrementaldecoder("utf-16")("replace")
    return None


def _open_without_blocking(path: str, flags: int) -> int:
    return os.open(path, flags | getattr(os, "O_NONBLOCK", 0))


class Secrets:
    """The known secrets, by client random."""

    def __init__(self) -> None:
        self._lines: dict[bytes, dict[bytes, bytes]] = {}

    def __len__(self) -> int:
        return len(self._lines)

    def add(self, content: bytes) -> None:
        """Add complete lines of a key log."""
        for line in content.splitlines():
            found = _LINE.search(line)
            if found is not None:
                random = bytes.fromhex(found[2].decode())
                self._lines.setdefault(random, {})[found[1]] = found[0]

    def add_last(self, line: bytes) -> None:
        """Add an unterminated last line, if it holds a secret."""
        if _LINE.search(line):
            self.add(line)

    def of(self, random: bytes) -> Collection[bytes]:
        """The key log lines for the connection with this client random."""
        return self._lines.get(random, {}).values()

    def is_complete(self, random: bytes) -> bool:
        """Whether all secrets needed to decrypt the connection with this client random are known."""
        labels = self._lines.get(random, {}).keys()
        return _BEFORE_1_3 in labels or labels >= _OF_1_3


class KeyLog:
    """A key log file that may still grow. It is kept open, so that it stays readable after privileges are dropped."""

    def __init__(self, path: str, *, grows: bool = False) -> None:
        """Read the file. Raises UnavailableError if it is unreadable, or has no secret and `grows` is false.

        A pipe is read to its end, unless it `grows`: then its writer may keep it open, or may not have opened it yet.
        """
        self.path = path
        self.grows = grows
        self.secrets = Secrets()
        self._rest = b""
        self._position = 0
        self._decoder: codecs.IncrementalDecoder | None = None
        opener = _open_without_blocking if grows else None
        try:
            self._file = open(path, "rb", buffering=0, opener=opener)  # noqa: SIM115 - closed by `close`
        except OSError as error:
            raise self._unreadable(error) from error
        except ValueError as error:
            raise UnavailableError(path, "invalid file name") from error
        try:
            if grows and not self._file.seekable():
                select.select([self._file], [], [], _PIPE_START_SECONDS)
            self.refresh()
            if not len(self.secrets) and not grows:
                raise UnavailableError(path, self._without_secrets(), _ADVICE)
        except BaseException:
            self.close()
            raise

    def refresh(self) -> None:
        """Read what has been appended since the last call."""
        try:
            if self._file.seekable():
                if self._file.seek(0, os.SEEK_END) < self._position:  # the file was truncated
                    self._position, self._rest = 0, b""
                self._file.seek(self._position)
            while data := self._file.read(_READ):
                if self._position == 0:
                    self._decoder = _decoder_of(data)
                self._position += len(data)
                self._take(data if self._decoder is None else self._decoder.decode(data).encode())
        except OSError as error:
            raise self._unreadable(error) from error

    def close(self) -> None:
        self._file.close()

    def _unreadable(self, error: OSError) -> UnavailableError:
        return UnavailableError(self.path, f"the key log cannot be read: {error.strerror or error}")

    def _without_secrets(self) -> str:
        if not self._position:
            return "this key log is empty; was it set before the servers were started?"
        return "this is not a key log: no line holds a TLS secret"

    def _take(self, data: bytes) -> None:
        whole, newline, rest = (self._rest + data).replace(b"\r", b"\n").rpartition(b"\n")
        # The last line may be unterminated or incomplete. It is parsed now, and again once it is complete.
        self.secrets.add(whole + newline)
        self._rest = rest[:_LONGEST_LINE]
        self.secrets.add_last(self._rest)
