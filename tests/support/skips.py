"""Skipping tests whose real servers cannot run here. This is not in `rig/`, which also works without pytest."""

from __future__ import annotations

import os

import pytest

from tests.support.rig.needs import missing


def needs_clusters() -> pytest.MarkDecorator:
    """The mark of tests that run real clusters."""
    return pytest.mark.skipif(bool(missing()), reason=missing())


def skip_module(reason: str) -> None:
    """Skip a module if something is missing. In CI, which installs everything, that is a failure."""
    if reason and os.environ.get("CI"):
        pytest.fail(reason)
    if reason:
        pytest.skip(reason, allow_module_level=True)
