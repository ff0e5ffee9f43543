"""Poll for asynchronous changes in a cluster."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

TIMEOUT = 60.0
"""Timeout in seconds for a cluster to react: many times what it needs on a busy machine."""


def wait_for[Value](what: str, ask: Callable[[], Value | None], timeout: float = TIMEOUT) -> Value:
    """Poll `ask` until it returns something other than None or False, and return that.

    Raises TimeoutError with a description of what did not happen.
    """
    end = time.monotonic() + timeout
    while True:
        value = ask()
        if value is not None and value is not False:
            return value
        if time.monotonic() > end:
            raise TimeoutError(f"{what}: not within {timeout:g} s")
        time.sleep(0.005)
