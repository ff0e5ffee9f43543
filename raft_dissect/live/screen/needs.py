"""Checks that the terminal supports the full-screen view, and reads keys from /dev/tty if a capture is piped in."""

from __future__ import annotations

import os
import shutil
import sys
from contextlib import contextmanager
from importlib import import_module
from typing import TYPE_CHECKING

from raft_dissect.util.installation import install_command

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

MIN_WIDTH, MIN_HEIGHT = 80, 24
"""The smallest terminal that fits the layout."""
_DUMB = ("", "dumb", "unknown")


def what_is_missing(environment: Mapping[str, str] = os.environ) -> str | None:
    """Return a message that describes an unmet requirement of the full-screen view; None if all are met."""
    if not _has_textual():
        return f"--screen requires the textual package: {install_command('textual>=8.2')}"
    if not (sys.stdout.isatty() and sys.stderr.isatty()):
        return "--screen requires a terminal on standard output and standard error; omit it for line output"
    if not sys.stdin.isatty() and not _has_keyboard():
        return "--screen requires a terminal for keyboard input; omit it for line output"
    if environment.get("TERM", "") in _DUMB:
        term = environment.get("TERM") or "not set"
        return f"--screen requires a terminal with cursor control, but TERM is {term}; omit it for line output"
    width, height = shutil.get_terminal_size()
    if width < MIN_WIDTH or height < MIN_HEIGHT:
        return (
            f"--screen requires a terminal of {MIN_WIDTH}x{MIN_HEIGHT}, but this one is {width}x{height}; "
            "enlarge it, or omit --screen for line output"
        )
    return None


def _has_textual() -> bool:
    try:
        import_module("textual")
    except ImportError:
        return False
    return True


def _has_keyboard() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY))
    except OSError:
        return False
    return True


@contextmanager
def keyboard() -> Iterator[None]:
    """Read keys from /dev/tty if standard input is not a terminal, as when a capture is piped in."""
    if sys.__stdin__ is not None and sys.__stdin__.isatty():
        yield
        return
    before = sys.__stdin__
    with open("/dev/tty", encoding="utf-8", errors="replace") as terminal:
        sys.__stdin__ = terminal  # type: ignore[misc] # this is where Textual reads keys from
        try:
            yield
        finally:
            sys.__stdin__ = before  # type: ignore[misc] # as above
