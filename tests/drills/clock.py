"""Waiting that costs little CPU and can be cancelled, so that an interrupted batch cleans up at once."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

_POLL_SECONDS = 0.2
cancelled = threading.Event()


class CancelledError(Exception):
    """The batch was interrupted."""


def sleep(seconds: float) -> None:
    if cancelled.wait(max(seconds, 0)):
        raise CancelledError


def sleep_until(moment: float) -> None:
    sleep(moment - time.time())


def happens(condition: Callable[[], object], timeout: float) -> bool:
    """Wait for a condition; False if it did not hold in time."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        sleep(_POLL_SECONDS)
    return True


def require(what: str, condition: Callable[[], object], timeout: float) -> None:
    """Wait for a condition; raises TimeoutError."""
    if not happens(condition, timeout):
        raise TimeoutError(f"{what}: not within {timeout:g} s")
