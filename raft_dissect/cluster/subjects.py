"""Finds the servers that a fact refers to."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from raft_dissect.cluster.facts import ServerName

SUBJECTS = ("name", "server", "leader", "follower", "candidate", "target", "sender", "receiver", "by", "of")
"""The attributes of facts that hold server names."""


def is_about(fact: object, is_selected: Callable[[ServerName], bool]) -> bool:
    """Whether a fact refers to a server that `is_selected` accepts, or to the cluster as a whole."""
    names = [*_names(fact)]
    return not names or any(map(is_selected, names))


def _names(fact: object) -> Iterator[ServerName]:
    for subject in SUBJECTS:
        name = getattr(fact, subject, None)
        if isinstance(name, (int, str)):
            yield name
    yield from getattr(fact, "servers", ()) if type(fact).__name__ in ("Finding", "Effect") else ()
