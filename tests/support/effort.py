"""Test effort: each behaviour once on every change, and every variant in thorough runs."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from hypothesis import settings

EVERY = bool(os.environ.get("RAFT_DISSECT_EVERY_VARIANT"))
"""Whether to try everything: every capture, every variant, many examples (see docs/CONTRIBUTING.md)."""

thorough = pytest.mark.thorough
"""Marks a test that repeats a quicker one in more variants. It runs only in thorough runs."""


def few(examples: int) -> settings:
    """Limit a slow property test to `examples` examples, except in thorough runs."""
    from hypothesis import settings  # imported lazily: test subprocesses need only `EVERY`

    return settings() if EVERY else settings(max_examples=examples)
