"""The databases that a cluster replicates, as text and as JSON records."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.records import place_record
from raft_dissect.report.text.terminal import table, wrapped
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.content import Content, Database
    from raft_dissect.report.records import Record
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock

    Written = Mapping[tuple[int, str], str]
    """Paths of the extracted files, by cluster and database name."""

_HEAD = ("database", "size", "pages", "state")
_MAX_RUNS = 5
"""Maximum number of missing page ranges to list."""


def databases_text(
    contents: Sequence[Content | None], written: Written, clock: Clock, style: Style, width: int | None
) -> Iterator[str]:
    """Yield a table of databases per cluster, with a note on missing entries."""
    for number, content in enumerate(contents):
        if content is None or not content.databases:
            continue
        which = f"Cluster {number + 1}: databases" if len(contents) > 1 else "Databases"
        when = f"{clock.day(content.place.time_ns)} (frame {content.place.frame})"
        yield from wrapped(f"{which} at log index {content.last_index:,}, committed by {when}", width, "", "  ")
        yield from table(_HEAD, map(_row, content.databases), style, frozenset((1, 2)), width=width, flexible=3)
        if content.missing is not None:
            yield from wrapped(_missing_entries_note(content, content.missing), width)
        yield from (f"  written to {visible(file)}" for (cluster, _), file in written.items() if cluster == number)


def _row(database: Database) -> tuple[str, ...]:
    if database.size is None:
        unknown = "-" if database.is_deleted else "?"
        return database.name, unknown, unknown, state(database)
    return database.name, size(database.size), f"{database.n_pages:,}", state(database)


def state(database: Database) -> str:
    """Return text that says whether a database is complete and, if not, what is missing."""
    if database.is_whole or database.is_deleted:
        return "deleted" if database.is_deleted else "complete"
    if database.is_invalid:
        return "not an SQLite database: invalid header"
    if database.n_pages is None and database.page_size is not None:
        return f"page count unknown (0 in the header); {counted(len(database.pages), 'page')} known"
    if database.n_pages is None:
        return f"header page missing; {counted(len(database.pages), 'other page')} known"
    runs = [str(first) if first == last else f"{first}-{last}" for first, last in database.missing]
    more = " ..." if len(runs) > _MAX_RUNS else ""
    lacking = sum(last - first + 1 for first, last in database.missing)
    return f"{counted(lacking, 'page')} missing: {', '.join(runs[:_MAX_RUNS])}{more}"


def _missing_entries_note(content: Content, missing: tuple[int, int]) -> str:
    """Explain the effect of log entries that are missing from the capture."""
    first, last = missing
    entries = f"Entry {last:,} is" if first == last else f"Entries {first:,} to {last:,} are"
    if last == content.last_index:
        return f"{entries} committed, but not fully captured. Try --at with an earlier time."
    if all(database.is_whole or database.is_deleted for database in content.databases):
        return f"{entries} not fully captured, so only databases with later writes are listed."
    return (
        f"{entries} not fully captured, and the capture has no later snapshot. Only the pages and databases that were "
        "written afterwards are known."
    )


def database_records(
    contents: Sequence[Content | None], written: Written, files: Sequence[str], clock: Clock
) -> Iterator[Record]:
    """Yield one record per database."""
    for number, content in enumerate(contents):
        for database in content.databases if content is not None else ():
            assert content is not None
            yield {
                "cluster": number,
                "database": database.name,
                "page_size": database.page_size,
                "pages": database.n_pages,
                "bytes": database.size,
                "whole": database.is_whole,
                "deleted": database.is_deleted,
                "missing_pages": database.missing,
                "missing_entries": content.missing,
                "last_index": content.last_index,
                **place_record(content.place, files, clock),
                "written_to": written.get((number, database.name)),
            }
