"""Repeatable randomness for code that draws its own: the anonymizer's keys and Scapy's `fuzz`."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from raft_dissect.anonymous import identifiers, payloads, pseudonyms

if TYPE_CHECKING:
    import pytest


def seed_randomness(patch: pytest.MonkeyPatch) -> None:
    """Restart the global generator, and replace the anonymizer's random source until `patch` is undone."""
    random.seed(0)
    chance = random.Random(0)
    patch.setattr(pseudonyms, "_RANDOM", chance)
    for module in (identifiers, payloads, pseudonyms):
        patch.setattr(module, "token_bytes", lambda size=32: chance.randbytes(size))
