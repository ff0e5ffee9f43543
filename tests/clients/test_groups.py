"""Aggregation of statements, including what is kept when there are very many."""

from __future__ import annotations

import json

from raft_dissect.clients import Statement, StatementTracker
from raft_dissect.clients.groups import Groups
from tests.support.build.clients import CLIENTS, Dialogue, client_events
from tests.support.drive.command import run


def test_the_slowest_groups_survive_any_number_of_others() -> None:
    """Each statement takes a millisecond."""
    dialogue = Dialogue()
    for number in range(10):
        dialogue.execute("UPDATE busy SET a = 1").execute(f"INSERT INTO t{number} VALUES (1)")
    groups = Groups(most=4)
    for statement in StatementTracker().close(client_events(dialogue.packets())):
        assert isinstance(statement, Statement)
        groups.add(statement)
    first, *others = groups.by_time()
    assert (first.sql, first.count) == ("UPDATE busy SET a = ?", 10)
    assert len(others) <= 4
    assert sum(group.count for group in others) == sum(group.changes for group in others) == 10
    assert round(sum(group.seconds for group in (first, *others)), 6) == 0.02


def test_top_shows_why_statements_failed() -> None:
    """All 382 statements of this capture fail."""
    path = str(CLIENTS / "write-lock-held.inside.pcapng.xz")
    assert "382 database is locked REPLACE INTO kine" in " ".join(run("sql", "--top", path).out.split())
    (group,) = json.loads(run("sql", "--top", "--json", path).out)
    assert group["errors"] == [{"error": "database is locked", "count": 382}]
