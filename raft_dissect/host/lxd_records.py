"""Reads the `nodes` table of LXD or Incus from the end of a member's Raft log.

The leader rewrites that table after each round of its heartbeats, so every voter and stand-by has a recent copy.
"""

from __future__ import annotations

import time
from contextlib import suppress
from datetime import datetime
from itertools import islice, pairwise
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.content.names import known_table
from raft_dissect.disk.sources import log_tail
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values.host import HEARTBEAT_ROUND_SECONDS, JOINING, NodeRecord
from raft_dissect.wire.btree import Btree, values
from raft_dissect.wire.dqlite import decode_command
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.values.host import HostFacts


_TAIL_COMMANDS = 512
"""Once the heartbeats stop, other writes push the last round this far back before it is lost from sight."""
_VERSIONS = 32
_MISSED_ROUNDS = 2
"""LXD calls a member offline after this many rounds without a response, whatever the interval between them."""
_MIN_OFFLINE_SECONDS = 10
"""A change of roles starts extra rounds in quick succession."""


class _Row(NamedTuple):
    address: str
    schema: int
    extensions: int
    heartbeat: float
    """The time of the member's last response on the leader's clock, in seconds since the epoch."""


def with_lxd_records(facts: HostFacts, folder: str) -> HostFacts:
    """Add `records` and `log_idle_seconds` from a Raft directory, unless its log is unreadable or has no command."""
    with suppress(OSError):  # the server may close a segment meanwhile
        commands, written_ns = log_tail(folder, _TAIL_COMMANDS)
        if written_ns is not None:
            idle_seconds = max(time.time_ns() - written_ns, 0) // SECOND_NS
            versions = list(islice(filter(None, map(_rows, commands)), _VERSIONS))
            facts = facts._replace(heartbeat_overdue_seconds=_overdue_seconds(versions, time.time()))
            return facts._replace(records=_node_records(versions), log_idle_seconds=idle_seconds)
    return facts


def _overdue_seconds(versions: Sequence[Sequence[_Row]], now: float) -> int:
    """Return the age of the last round, if that is unusual. Earlier rounds show whether the interval is raised."""
    rounds = sorted({max(row.heartbeat for row in rows) for rows in versions})
    usual = min((later - earlier for earlier, later in pairwise(rounds)), default=0)
    age = int(now - rounds[-1]) if rounds else 0
    return age if age > max(HEARTBEAT_ROUND_SECONDS, _MISSED_ROUNDS * usual) else 0


def _node_records(versions: Sequence[Sequence[_Row]]) -> tuple[NodeRecord, ...]:
    """Return the latest rows, given the versions of the table from the newest to the oldest."""
    if not versions:
        return ()
    latest, earlier = versions[0], _before_rounds(versions)
    newest = max(row.heartbeat for row in latest)
    silences = (round(newest - row.heartbeat) if earlier.get(row.address) == row.heartbeat else 0 for row in latest)
    return tuple(
        NodeRecord(*row[:3], seconds if seconds >= _MIN_OFFLINE_SECONDS else 0)
        for row, seconds in zip(latest, silences, strict=True)
    )


def _before_rounds(versions: Sequence[Sequence[_Row]]) -> dict[str, float]:
    """Return each member's heartbeat before the last `_MISSED_ROUNDS` rounds; none if there were fewer.

    The order of the log counts, because the leaders' clocks may differ. A member that joins does not make a round.
    """
    heartbeats = ({row.address: row.heartbeat for row in rows} for rows in versions)
    before = (old for new, old in pairwise(heartbeats) if any(new[key] != old[key] for key in new.keys() & old.keys()))
    return next(islice(before, _MISSED_ROUNDS - 1, None), {})


def _rows(command: bytes) -> list[_Row]:
    try:
        frames = decode_command(command)
    except MalformedError:
        return []
    return [row for page in zip(frames.pages, frames.page_numbers, strict=True) for row in _page_rows(*page)]


def _page_rows(page: bytes, number: int) -> Iterator[_Row]:
    with suppress(MalformedError, ValueError):
        tree = Btree(page, number)
        for cell in tree.cells() if known_table(tree, "utf-8") == "nodes" else ():
            address, schema, extensions, heartbeat, state = [*values(cell.record)][3:8]
            if isinstance(schema, int) and isinstance(extensions, int) and state != JOINING:
                yield _Row(str(address), schema, extensions, _seconds(str(heartbeat)))


def _seconds(text: str) -> float:
    """Parse Go's `2006-01-02 15:04:05.999999999-07:00` to the second. SQLite's default value has no zone."""
    zone = text[-6:] if text[-6:-5] in ("+", "-") else "+00:00"
    return datetime.fromisoformat(text[:19] + zone).timestamp()
