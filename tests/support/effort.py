"""How much the tests try: each behaviour once on every change, and everything when there is time for it."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from hypothesis import settings

EVERY = bool(os.environ.get("RAFT_DISSECT_EVERY_VARIANT"))
"""Whether to try everything: every capture, every variant, many examples (see docs/CONTRIBUTING.md)."""

thorough = pytest.mark.thorough
"""Marks a test that tries again, in more ways, what a quicker one shows: it runs only when everything is tried."""


def few(examples: int) -> settings:
    """Try so many examples of what takes long for each of them, unless there is time for everything."""
    from hypothesis import settings  # here, because programs that tests start need no more than `EVERY`

    return settings() if EVERY else settings(max_examples=examples)
