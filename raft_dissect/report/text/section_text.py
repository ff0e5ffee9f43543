"""Renders the sections of `sections.py` as text tables with their notes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.report.formatters import families, refusals
from raft_dissect.report.sections import NOTABLE_SECONDS
from raft_dissect.report.text.terminal import room, wrapped
from raft_dissect.report.words import LEADER_UNKNOWN
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Election, Lag, PathFact, ReplicationFact
    from raft_dissect.report.sections import Section
    from raft_dissect.report.text.page import Page
    from raft_dissect.tls.estimates import SealedFacts

    Rows = list[tuple[str, ...]]

_SPARKS = 20
"""Maximum width of a sparkline."""
_MAX_WRITTEN = 10
"""Maximum number of database tables and indexes to list; an application may have hundreds."""
_MAX_ROWS = 3
"""Maximum number of database tables for which the most frequently written row is shown."""
_MAX_LINES = 40
"""Maximum lines per table, and per list of notes. The JSON report has all rows."""
_MIN_COLUMNS = 3
"""A table with fewer columns has only names and frames, and is left out."""
_FEW_PATHS = 6
"""If there are more network paths than this, only those with errors are listed."""


def section_lines(key: str, section: Section, facts: Any, page: Page) -> list[str]:
    """Return a section's table and notes; empty if there is nothing to show, or the section is HTML-only.

    `facts` is a `ClusterFacts`, or a `SealedFacts` for the sections about encrypted traffic.
    """
    every = section.rows(_NOTABLE_FACTS[key](facts) if key in _NOTABLE_FACTS else facts)
    titles, rows, legend = section.table(every[:_MAX_LINES], page, facts)
    lines = []
    if len(titles) >= _MIN_COLUMNS:
        if key == "replication" and _add_sparklines(titles, rows, every, page):
            legend.append("each sparkline has its own scale")
        right = [number for number, title in enumerate(titles) if title.startswith("#")]
        flexible = next((number for number, title in enumerate(titles) if title.startswith("~")), 0)
        lines = page.table([title.lstrip("#~") for title in titles], rows, right, flexible)
        lines, printed = _with_votes(lines, every, page) if key == "elections" else (lines, len(rows))
        lines += _more(len(every) - printed)
        if legend:
            lines += page.note("; ".join(legend), "  ")
    return _ADDITIONS[key](lines, facts, page) if key in _ADDITIONS else lines


def _more(hidden: int) -> list[str]:
    return [f"  and {hidden:,} more; --json and --csv list all"] if hidden else []


# Row filters


def _long_leaderless(facts: ClusterFacts) -> ClusterFacts:
    return facts._replace(leaderless=tuple(period for period in facts.leaderless if period.seconds >= NOTABLE_SECONDS))


def _other_rejections(facts: ClusterFacts) -> ClusterFacts:
    """Drop the refused votes that are already listed under their election."""
    listed = {(refusal.voter, election.candidate) for election in facts.elections for refusal in election.refused}
    votes = ("request_vote", "pre_vote")
    others = (fact for fact in facts.rejections if fact.kind not in votes or (fact.by, fact.of) not in listed)
    return facts._replace(rejections=tuple(others))


def _troubled_paths(facts: ClusterFacts) -> ClusterFacts:
    if len(facts.paths) <= _FEW_PATHS:
        return facts
    return facts._replace(paths=tuple(path for path in facts.paths if _has_trouble(path)))


def _has_trouble(path: PathFact) -> bool:
    """Whether a path had failed attempts, resets, retransmissions or zero windows."""
    return any((path.refused, path.unanswered, path.resets, path.retransmissions, path.zero_windows))


def _most_written(facts: ClusterFacts) -> ClusterFacts:
    return facts._replace(writes=facts.writes[:_MAX_WRITTEN])


_NOTABLE_FACTS: dict[str, Callable[[ClusterFacts], ClusterFacts]] = {
    "leaderless": _long_leaderless,
    "rejections": _other_rejections,
    "paths": _troubled_paths,
    "writes": _most_written,
}
"""For each section, a filter that drops the facts that are too minor to list."""

# Sparklines


def _add_sparklines(titles: list[str], rows: Rows, links: Sequence[ReplicationFact], page: Page) -> bool:
    """Insert a sparkline of the lag before the last column if there is room. Return whether it was inserted."""
    characters, title = _room(titles, rows, page)
    if not characters or not any(fact.lag for fact in links[: len(rows)]):
        return False
    begin = min(fact.place.time_ns for fact in links)
    end = max(fact.last.time_ns for fact in links)
    titles.insert(-1, title)
    for number, fact in enumerate(links[: len(rows)]):
        sparkline = page.style.sparkline(_over_time(fact.lag, begin, end, characters))
        rows[number] = (*rows[number][:-1], sparkline, rows[number][-1])
    return True


def _room(titles: Sequence[str], rows: Rows, page: Page) -> tuple[int, str]:
    """Return the width available for sparklines, and a title that fits it."""
    wide, narrow = room([title.lstrip("#~") for title in titles], rows, page.width)
    for characters, title in ((wide, "lag over time"), (narrow, "lag over time"), (narrow, "over time")):
        if characters >= len(title):
            return min(characters, _SPARKS), title
    return 0, ""


def _over_time(lags: Sequence[Lag], begin: int, end: int, count: int) -> list[float | None]:
    """Return the maximum lag in each of `count` equal intervals, with None for intervals that have no samples."""
    parts: list[float | None] = [None] * count
    for lag in lags:
        part = (lag.place.time_ns - begin) * count // max(end - begin, 1)
        part = min(max(part, 0), count - 1)
        parts[part] = max(lag.entries, parts[part] or 0)
    return parts


# Notes below tables and rows


def _about_servers(lines: list[str], facts: ClusterFacts, page: Page) -> list[str]:
    listed_ids = {name: member.id for name, member in facts.listed}
    for server in facts.servers:
        short, id_ = page.server(server.name), server.id or listed_ids.get(server.name)
        if id_ is not None and short != str(id_):
            lines.append(f"  server {short} has id {id_}")
        if server.restarts:
            when = ", ".join(f"{page.time(place)} (frame {page.frame(place)})" for place in server.restarts)
            lines += page.note(f"server {short} restarted at {when}", "  ")
    if len(known := families(facts)) == 1:
        lines.append(f"  family: {known[0]}")
    for text, names in facts.releases.items():
        start = f"wire format of server{'s' * (len(names) > 1)} {page.servers(names)}: "
        first, *others = text.split(", ")
        lines += wrapped(start + first, page.width, "  ")
        lines += (line for other in others for line in page.note(f"or {other}"))
    return lines


def _unseen_leaders(lines: list[str], facts: ClusterFacts, page: Page) -> list[str]:
    notes = [
        f"server {page.server(unseen.leader)}, term {unseen.term}: responses from {page.time(unseen.first)} to "
        f"{page.time(unseen.last)}, frame {page.frame(unseen.first)}"
        for unseen in facts.unseen_leaders[:_MAX_LINES]
    ]
    more = _more(len(facts.unseen_leaders) - len(notes))
    return _with_notes(lines, "Leaders known only from their followers' responses:", notes, page) + more


def _unknown_leaders(lines: list[str], facts: ClusterFacts, page: Page) -> list[str]:
    notable = [unknown for unknown in facts.leader_unknown if unknown.seconds >= NOTABLE_SECONDS]
    notes = [
        f"from {page.time(unknown.first)} for {duration(unknown.seconds)}: {LEADER_UNKNOWN[unknown.cause]}"
        for unknown in notable[:_MAX_LINES]
    ]
    more = _more(len(notable) - len(notes))
    return _with_notes(lines, "Periods in which the leader is unknown:", notes, page) + more


def _with_notes(lines: list[str], head: str, notes: Sequence[str], page: Page) -> list[str]:
    """Append notes under `head` to a table."""
    if not notes:
        return lines
    added = [line for note in notes for line in page.note(note)]
    return [*lines, *page.note(head, "  "), *added]


def _with_votes(lines: list[str], elections: Sequence[Election], page: Page) -> tuple[list[str], int]:
    """Add the votes below each election's row. Return the lines, and the number of elections that fit."""
    head, *rows = lines
    found = [head]
    for number, (line, election) in enumerate(zip(rows, elections, strict=False)):
        about = [line, *_votes(election, page)]
        if number and len(found) + len(about) > _MAX_LINES + 1:
            return found, number
        found += about
    return found, len(rows)


def _votes(election: Election, page: Page) -> list[str]:
    """Return an election's notes: which voters refused or did not respond, and how long the leader was silent."""
    asked = election.requests
    parts = []
    if election.refused or len(election.granted) < len(asked):
        parts.append(f"requested from {page.servers(asked)}")
        if election.granted:
            parts.append(f"granted by {page.servers(election.granted)}")
        parts += refusals(election.refused, page)
        answered = {*election.granted, *election.unread, *(refusal.voter for refusal in election.refused)}
        if silent := [voter for voter in asked if voter not in answered]:
            parts.append(f"no response from {page.servers(silent)}")
    if election.unread:
        parts.append(f"response from {page.servers(election.unread)} only partly captured")
    if election.silent_seconds is not None and election.leader is not None:
        again = f" ({counted(election.retransmissions, 'retransmission')})" if election.retransmissions else ""
        leader = page.server(election.leader)
        parts.append(f"{duration(election.silent_seconds)} after the last message from leader {leader}{again}")
    return page.note("; ".join(parts)) if parts else []


def _hidden_paths(lines: list[str], facts: ClusterFacts, _: Page) -> list[str]:
    shown = _troubled_paths(facts).paths
    if hidden := len(facts.paths) - len(shown):
        lines.append(f"  {'and' if shown else 'all'} {hidden:,} without errors")
    return lines


def _heartbeats(lines: list[str], facts: SealedFacts, page: Page) -> list[str]:
    if facts.heartbeat_seconds is None:
        if lines:
            return [*lines, *page.note("heartbeat interval: unknown (too little idle traffic)", "  ")]
        return page.note("too little periodic traffic to identify the heartbeats or the leader", "  ")
    interval = f"heartbeat interval: ~{duration(facts.heartbeat_seconds)} (~{counted(facts.heartbeats, 'sample')})"
    return [*lines, *page.note(interval, "  ")]


def _about_writes(lines: list[str], facts: ClusterFacts, page: Page) -> list[str]:
    """Add the sample size to the table of writes. With `--values`, also add the most frequently written rows."""
    if not facts.writes:
        return lines
    added = [f"based on the first {counted(facts.writes[0].of_entries, 'log entry')} that modify a database"]
    if len(facts.writes) > _MAX_WRITTEN:
        added.insert(0, f"and {counted(len(facts.writes) - _MAX_WRITTEN, 'other')} with less data")
    for written in [written for written in facts.writes if written.row is not None][:_MAX_ROWS]:
        share = f"{100 * written.row_entries / written.entries:.0f}%"
        added.append(f"{share} of the writes to {written.table or f'page {written.page}'} change {written.row}")
    return [*lines, *(line for note in added for line in page.note(note, "  "))]


_ADDITIONS: dict[str, Callable[[list[str], Any, Page], list[str]]] = {
    "servers": _about_servers,
    "leaders": _unseen_leaders,
    "leaderless": _unknown_leaders,
    "paths": _hidden_paths,
    "writes": _about_writes,
    "encrypted_leaders": _heartbeats,
}
"""For each section, a function that adds notes to the section's table."""
