"""Every server id in JSON has a twin that a reader with 53-bit numbers gets exactly."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.captures import truth
from tests.support.drive.command import run
from tests.support.effort import thorough

if TYPE_CHECKING:
    from collections.abc import Iterator

RUN = "dq4-dqlite-1.18.6"


def ids_with_twins(value: Any, ids: set[int]) -> Iterator[tuple[str, Any, Any]]:
    """Each key that holds one of some ids, with its value and that of its twin."""
    if isinstance(value, dict):
        for key, item in value.items():
            items = item if isinstance(item, list) else [item]
            if any(isinstance(item, int) and item in ids for item in items):
                yield key, item, value.get(f"{key}_str")
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from ids_with_twins(item, ids)


@pytest.mark.parametrize(
    "command",
    [
        "report --json",
        "report --json --at 2",
        "messages --json",
        "events --json",
        "health --json",
        "audit --json",
        "audit --sarif -",
    ],
)
@pytest.mark.parametrize("name", [RUN, pytest.param("dq7-dqlite-1.18.6", marks=thorough)])
def test_every_id_has_a_string_twin(name: str, command: str) -> None:
    out = run(*command.split(), f"{name}.pcap").out
    parsed = json.loads(out) if out.startswith("{\n") else [json.loads(line) for line in out.splitlines()]
    found = list(ids_with_twins(parsed, {int(id_) for id_ in truth(name)["raft_ids"].values()}))
    assert found
    for key, value, twin in found:
        assert twin == ([*map(str, value)] if isinstance(value, list) else str(value)), key


def test_the_twin_of_an_unknown_id_is_null() -> None:
    health = json.loads(run("health", "--json", "--port", "1", f"{RUN}.pcap").out)
    assert (health["leader_str"], health["voters_str"]) == (None, [])
