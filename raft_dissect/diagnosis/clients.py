"""Findings about slow SQL statements, and where their time was spent."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server
from raft_dissect.util.addresses import split
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.clients import Statement
    from raft_dissect.clients.statements import Holder
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.dissection.client_waits import Waited
    from raft_dissect.values import Endpoint, Place

_LONG_SECONDS = 1.0
"""A statement that takes at least this long is reported as a warning."""
_LONGEST_TEXT = 120
"""Maximum number of characters of a statement to display."""


def client_waits(facts: ClusterFacts, waited: Waited | None) -> Iterator[Finding]:
    """Report the statements for which a cluster's clients waited longest."""
    if waited is None:
        return
    of_cluster = [
        (name, statement)
        for statement in waited.statements
        if (name := _server_at(facts, statement.stream.destination)) is not None
    ]
    slow = [(name, one) for name, one in of_cluster if one.failure is None or not one.failure.is_busy]
    if slow:
        yield _long_wait(*max(slow, key=lambda item: item[1].seconds or 0.0))


def _long_wait(name: ServerName, statement: Statement) -> Finding:
    seconds = statement.seconds or 0.0
    breakdown, advice = _time_breakdown(statement, name)
    return Finding.of(
        "warning" if seconds >= _LONG_SECONDS else "note",
        "long_wait",
        Description(
            f"client {statement.stream.source} waited {duration(seconds)} for {server(name)} to answer "
            f"{_sql(statement)}",
            breakdown,
        ),
        Advice(advice, "`raft-dissect sql --top` shows the total time of each statement."),
        (name,),
        (statement.begun,),
        ended=statement.ended,
    )


def quoted(body: bytes) -> str:
    """Return the SQL of an observed request for use in a sentence, with its values redacted."""
    from raft_dissect.clients.observed import sql_of  # imported lazily: start-up time

    sql = sql_of(body)
    return "a statement that was prepared before the capture" if sql is None else _shortened(sql.normal)


def _shortened(sql: str) -> str:
    return f"`{sql[:_LONGEST_TEXT]}{'...' * (len(sql) > _LONGEST_TEXT)}`"


def _sql(statement: Statement) -> str:
    sql = statement.understood
    return "a statement" if sql is None else _shortened(sql.normal)


def _server_at(facts: ClusterFacts, endpoint: Endpoint) -> ServerName | None:
    """Return the server that listens at an endpoint. A server that is alone on its host may be known by host only."""
    hosts = {endpoint.host, f"[{endpoint.host}]"}
    found = [known for known in facts.servers if str(endpoint) in known.addresses] or [
        known for known in facts.servers if any(at in hosts or split(at)[0] == endpoint.host for at in known.addresses)
    ]
    return found[0].name if len(found) == 1 else None


def _time_breakdown(statement: Statement, name: ServerName) -> tuple[str, str]:
    """Return the largest component of a statement's latency, and the advice for it."""
    waits = statement.waits
    if waits is not None and waits.longest == "followers":
        stored = f"the followers took {duration(waits.followers)} of that to persist it"
        return stored, "check their disks with `iostat -x`, and the network to them"
    if waits is not None and waits.longest == "leader":
        stored = f"the leader took {duration(waits.leader)} of that to persist it"
        return stored, f"check the disk of {server(name)} with `iostat -x`"
    if statement.locked_by is not None and statement.ended is not None:
        return _concurrent_writer(statement.locked_by, statement.ended), "check what keeps its transaction open"
    if statement.failure is not None:
        return f"then it failed ({statement.failure.text})", "check the cluster's events at that time"
    if waits is None:
        return _without_entry(statement)
    return _executed(f"{duration(waits.execution)} of that")


def _concurrent_writer(holder: Holder, ended: Place) -> str:
    """Describe the clients that were writing while the statement waited. Each database has its own lock."""
    wrote = duration(holder.seconds(holder.until or ended))
    perhaps = "" if holder.is_certain else ", perhaps to the same database"
    return f"meanwhile client {holder.stream.source} was writing for {wrote}{perhaps}"


def _without_entry(statement: Statement) -> tuple[str, str]:
    """Describe the latency of a statement that replicated no log entry."""
    if statement.rows is not None:
        return _executed("that long")
    return "the capture does not show why", "check the other statements at that time"


def _executed(took: str) -> tuple[str, str]:
    advice = "check for long transactions and for queries without an index"
    return f"SQLite took {took} to execute it or earlier statements", advice
