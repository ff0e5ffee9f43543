"""Skipping tests whose real servers cannot run here. This is not in `rig/`, which also works without pytest."""

from __future__ import annotations

import pytest

from tests.support.rig.needs import missing


def needs_clusters() -> pytest.MarkDecorator:
    """The mark of tests that run real clusters."""
    return pytest.mark.skipif(bool(missing()), reason=missing())


def skip_module(reason: str) -> None:
    """Skip a module if something is missing. This is not a failure in CI, where installing it would take too long."""
    if reason:
        pytest.skip(reason, allow_module_level=True)
