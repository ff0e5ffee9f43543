"""The tables of the report. Each is defined once, for both text and HTML."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.report import formatters
from raft_dissect.report.cells import (
    column,
    count,
    display_word,
    duration,
    estimated,
    frame,
    pair,
    part_of,
    server,
    size,
    some,
    text,
    time,
)
from raft_dissect.report.names import addresses_of
from raft_dissect.report.tables import FACTS
from raft_dissect.report.words import (
    BURSTS,
    COMMITTED,
    ELECTION_CAUSES,
    LEADERLESS_CAUSES,
    LEADERLESS_ENDS,
    REASONS,
    REJECTIONS,
    SNAPSHOT_OUTCOMES,
    UNREACHED,
    absence_state,
)
from raft_dissect.util import units

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.report.cells import Cell, Column
    from raft_dissect.report.writer import Writer


class Table(NamedTuple):
    """The formatted content of a section."""

    titles: list[str]
    """With the prefixes that `Column` describes."""
    rows: list[tuple[Any, ...]]
    legend: list[str]


class Section(NamedTuple):
    title: str
    source: Callable[[ClusterFacts], Sequence[Any]]
    columns: Sequence[Column]
    topic: str = "log"
    """The HTML page orders its sections by `TOPICS`."""
    order: str | None = "place"
    """The attribute that holds a fact's first packet, by which rows are sorted; None if the rows are not events."""
    legend: Mapping[str, str] = {}
    """The parts of the text table's legend, by the title of the column that needs them."""
    html_legend: Mapping[str, str] = {}

    def rows(self, facts: ClusterFacts) -> Sequence[Any]:
        """Return the fact of each row."""
        found = self.source(facts)
        return found if self.order is None else sorted(found, key=attrgetter(self.order))

    def table(self, shown: Sequence[Any], writer: Writer, facts: ClusterFacts, *, is_html: bool = False) -> Table:
        """Format the facts `shown`, and leave out the columns that have no value in any row."""
        columns = []
        for text_title, html_title, cell in self.columns:
            title = html_title if is_html else text_title
            cells = [cell(fact, writer, facts) for fact in shown] if title else []
            if any(content not in ("", writer.nothing, writer.unknown) for content in cells):
                columns.append((title, cells))
        titles = [title for title, _ in columns]
        bare = {title.lstrip("#~") for title in titles}
        legend = [part for title, part in (self.html_legend if is_html else self.legend).items() if title in bare]
        return Table(titles, list(zip(*(cells for _, cells in columns), strict=True)), legend)


def _columns(kind: Callable[[str], Cell], /, **titles: str) -> list[Column]:
    """Define columns with one formatter; `titles` maps attributes to titles."""
    return [column(title, kind(name)) for name, title in titles.items()]


def _section(title: str, rows: str | Callable[[ClusterFacts], Sequence[Any]], *columns: Column, **more: Any) -> Section:
    """Define a section.

    `rows` is either a function that returns the section's facts, or the name of a list in `FACTS`. In the second case,
    the list's shared columns are added to the section.
    """
    if not isinstance(rows, str):
        return Section(title, rows, columns, **more)
    *before, last = columns  # the frame stays the last column
    return Section(title, attrgetter(rows), (*before, *FACTS[rows].shown, last), **more)


_TIME = column("time", time("place"))
_TERM = column("#term", text("term"))
_FRAME = column("#frame", frame("place"))
_REPLICATION = attrgetter("replication")
_LINK = column("~link|", pair("leader", "follower"))
_LEADER_AND_FOLLOWER = (_LINK, *_columns(server, leader="|leader", follower="|follower"))

NOTABLE_SECONDS = 0.1
"""The shortest leaderless period that is worth a mention. Even a leadership transfer causes a brief gap."""
TOPICS = ("leadership", "log", "network")
SECTIONS: dict[str, Section] = {
    "servers": _section(
        "Servers",
        "servers",
        *_columns(server, name="server|"),
        column("~address|", lambda fact, *_: " ".join(addresses_of(fact))),
        column("|server", lambda fact, context, _: context.titled_server(fact.name)),
        column("|addresses", lambda fact, context, _: " ".join(addresses_of(fact)) or context.nothing),
        column("role", formatters.latest_role),
        column("family", formatters.family_if_mixed),
        column("active|", formatters.seen_period),
        column("|first seen", lambda fact, page, _: page.time(fact.first_seen) if fact.first_seen else "never"),
        *_columns(time, last_seen="|last seen"),
        column("|restarts", lambda fact, context, _: context.frames(fact.restarts)),
        *_columns(text, known_by="|id from"),
        *_columns(frame, first_seen="|#frame"),
        topic="leadership",
        order=None,
    ),
    "leaders": _section(
        "Leaders",
        "leaders",
        _TERM,
        *_columns(server, leader="leader"),
        *_columns(time, first="from", last="to"),
        *_columns(duration, seconds="#duration"),
        *_columns(frame, first="#frame"),
        topic="leadership",
        order="first",
    ),
    "leaderless": _section(
        "Leaderless periods",
        "leaderless",
        *_columns(time, first="from"),
        *_columns(time, last="|to"),
        *_columns(duration, seconds="#duration"),
        *_columns(display_word(LEADERLESS_CAUSES), cause="~cause"),
        *_columns(text, elections="#elections"),
        *_columns(display_word(LEADERLESS_ENDS), ended_by="ended by"),
        *_columns(frame, first="#frame"),
        topic="leadership",
        order="first",
    ),
    "absences": _section(
        "Missing servers",
        "absences",
        *_columns(server, server="server"),
        column("~state", lambda absence, *_: absence_state(absence)),
        *_columns(time, begun="from"),
        column("to", formatters.absence_end),
        *_columns(frame, place="#frame"),
        topic="leadership",
        order="begun",
    ),
    "link_faults": _section(
        "Link faults",
        "link_faults",
        column("link", pair("sender", "receiver")),
        column("~fault", formatters.link_fault),
        *_columns(time, place="from"),
        column("to", lambda fact, writer, _: writer.time(fact.ended) if fact.ended else "end not seen"),
        *_columns(count, times="|#lost packets"),
        _FRAME,
        topic="network",
    ),
    "elections": _section(
        "Elections",
        "elections",
        _TIME,
        *_columns(server, candidate="server|candidate"),
        _TERM,
        column("round", lambda fact, *_: "pre-vote" if fact.pre_vote else "vote"),
        *_columns(display_word(ELECTION_CAUSES), cause="~cause|"),
        column("|cause", formatters.election_cause),
        column("granted|", formatters.granted_count),
        column("|requested from", lambda fact, context, _: context.servers(fact.requests)),
        column("|granted by", formatters.granted_by),
        column("|refused by", lambda fact, context, _: formatters.refused_by(fact.refused, context) or context.nothing),
        *_columns(text, outcome="outcome"),
        column("|#took", lambda fact, context, _: units.duration(fact.seconds) if fact.seconds else context.nothing),
        _FRAME,
        topic="leadership",
    ),
    "replication": _section(
        "Replication",
        "replication",
        *_LEADER_AND_FOLLOWER,
        *_columns(count, entries="#entries"),
        column("#per s|#per second", formatters.entries_per_second),
        column("#data", formatters.data_size),
        column("#per s|#per second", formatters.data_per_second),
        *_columns(count, again="#resent"),
        column("#lag|#max lag", formatters.peak_lag),
        _FRAME,
        legend={
            "per s": "per s: rate while leader",
            "resent": "resent: entries sent more than once",
            "lag": "lag: maximum, in entries",
        },
        html_legend={
            "per second": "Rates cover the time as leader between the first and the last request to the follower.",
            "resent": "Resent counts entries.",
            "max lag": "Lag is in entries.",
        },
    ),
    "heartbeats": _section(
        "Heartbeats",
        _REPLICATION,
        *_LEADER_AND_FOLLOWER,
        *_columns(count, requests="#sent|#requests", heartbeats="#empty|#without entries"),
        *_columns(part_of("heartbeat_seconds"), p50="#p50", p95="#p95", p99="#p99", max="#max"),
        _FRAME,
        legend={
            "sent": "sent: AppendEntries; empty: those without entries",
            "p50": "p50 to max: interval between them within a term",
        },
        html_legend={
            "requests": "Requests are AppendEntries messages.",
            "p50": "The times are the intervals between them within a term; a p99 far above p50 indicates jitter.",
        },
    ),
    "answers": _section(
        "Latency",
        _REPLICATION,
        *_LEADER_AND_FOLLOWER,
        *_columns(count, answered="#acked|#responses", unanswered="#none|#no response"),
        *_columns(part_of("ack_seconds"), p50="#p50", p99="#p99"),
        *_columns(duration, network_seconds="#network"),
        *_columns(part_of("store_seconds"), p50="#disk p50", p99="#disk p99"),
        *_columns(formatters.commit_latency, p50="#commit|#commit p50", p99="|#commit p99"),
        *_columns(frame, place="|#frame"),
        legend={
            "acked": "acked, none: requests with and without a response",
            "p50": "p50, p99: response time",
            "network": "network: minimum TCP round-trip time from the capture point",
            "disk p50": "disk: response time for new entries, including the follower's disk write",
            "commit": "commit: median commit latency (<: upper bound)",
        },
        html_legend={
            "p50": "p50 and p99 are response times of AppendEntries.",
            "network": "Network is the minimum TCP round-trip time from the capture point.",
            "disk p50": "Disk is the response time for new entries, which includes the follower's disk write.",
            "commit p50": "Commit latency runs from when an entry is first sent until it is committed; < marks an "
            "upper bound.",
        },
    ),
    "catchups": _section(
        "Catch-ups",
        "catch_ups",
        _TIME,
        *_LEADER_AND_FOLLOWER,
        _TERM,
        *_columns(count, rejections="#probes|#rejections"),
        *_columns(text, matched="#matched|#matched index"),
        *_columns(count, behind="#behind|"),
        column("by|", lambda fact, *_: "snapshot" if fact.snapshot else "entries"),
        column("#took|", lambda fact, *_: "not seen" if fact.seconds is None else units.duration(fact.seconds)),
        *_columns(text, behind="|#entries behind"),
        column("|snapshot", lambda fact, *_: "yes" if fact.snapshot else "no"),
        *_columns(duration, seconds="|#took"),
        _FRAME,
        legend={
            "probes": "probes: rejected requests",
            "matched": "matched: last index that both logs shared",
            "behind": "behind: entries after that index",
            "by": "by: how they were sent",
        },
    ),
    "truncations": _section(
        "Log truncations",
        "truncations",
        _TIME,
        _LINK,
        *_columns(server, follower="|follower", leader="|leader"),
        _TERM,
        column(
            "overwritten|",
            lambda fact, *_: formatters.index_range(fact.first_index, fact.first_index + fact.entries - 1),
        ),
        *_columns(text, first_index="|#from index"),
        _FRAME,
    ),
    "snapshots": _section(
        "Snapshots",
        "snapshots",
        *_columns(time, started="time"),
        column("link|", pair("leader", "follower")),
        *_columns(server, leader="|leader", follower="|follower"),
        column("up to|#up to", formatters.snapshot_end),
        *_columns(size, bytes="#size"),
        *_columns(duration, seconds="#sent in"),
        column("#response|#response after", lambda fact, writer, _: writer.between(fact.started, fact.answered)),
        *_columns(display_word(SNAPSHOT_OUTCOMES), outcome="~outcome"),
        *_columns(frame, started="#frame"),
        order="started",
    ),
    "writes": _section(
        "Writes",
        attrgetter("writes"),
        *_columns(text, database="database"),
        column("~table or index", formatters.table_or_index),
        *_columns(count, entries="#entries"),
        column("#share|#share of entries", lambda fact, *_: f"{100 * fact.entries / fact.of_entries:.0f}%"),
        *_columns(size, bytes="#data"),
        *_columns(lambda name: text(name, lambda value: f"~{units.size(value)}"), changed_bytes="#changed"),
        column("|most written row", formatters.top_row),
        _FRAME,
        order=None,
        legend={
            "entries": "entries: log entries that modified the table or index",
            "data": "data: replicated pages",
            "changed": "changed: bytes that differ from the previous version of these pages",
        },
        html_legend={
            "entries": "Entries are the log entries that modified the table or index.",
            "data": "Data is the size of the replicated pages.",
            "changed": "Changed counts the bytes that differ from the previous version of these pages.",
        },
    ),
    "paths": _section(
        "TCP connections",
        "paths",
        column("~link|", pair("sender", "receiver")),
        *_columns(server, sender="|from", receiver="|to"),
        *_columns(some, opened="#open|#opened"),
        *_columns(formatters.failed_attempts, refused="#refused", unanswered="#silent|#unanswered SYNs"),
        *_columns(some, resets="#reset", closed="#fin|#closed", segments="|#segments"),
        column("#retrans|#retransmitted", formatters.retransmissions),
        *_columns(some, zero_windows="#win0|#zero windows"),
        *_columns(part_of("round_trip_seconds"), p50="#rtt p50|#RTT p50", p99="#p99|#RTT p99"),
        _FRAME,
        topic="network",
        legend={
            "silent": "silent: SYNs without a response",
            "retrans": "retrans: retransmitted segments",
            "win0": "win0: zero windows",
            "rtt p50": "rtt: from the capture point to the receiver; both directions add up to the link's RTT",
        },
        html_legend={
            "RTT p50": "RTT is measured from the capture point to the receiver. Both directions add up to the "
            "round-trip time between the servers."
        },
    ),
    "unreached": _section(
        "Delivery failures",
        "unreached",
        _TIME,
        *_columns(server, sender="|from", receiver="|to"),
        column("~link|", pair("sender", "receiver")),
        column("address|", formatters.target_address),
        *_columns(text, address="|address"),
        *_columns(display_word(UNREACHED), kind="symptom"),
        *_columns(count, times="#times"),
        *_columns(time, last="last"),
        _FRAME,
        topic="network",
    ),
    "transfers": _section(
        "Leadership transfers",
        "transfers",
        _TIME,
        column("link|", pair("leader", "target")),
        *_columns(server, leader="|leader", target="|target"),
        _TERM,
        *_columns(text, outcome="outcome"),
        column("~reason|", formatters.transfer_reason),
        column("|reason", formatters.transfer_reason_html),
        _FRAME,
    ),
    "configurations": _section(
        "Configurations",
        "configurations",
        _TIME,
        *_columns(text, conf_index="#index"),
        *_columns(text, term="|#term"),
        *_columns(text, change="change"),
        column("~servers|", formatters.configuration_roles),
        column("|voters", formatters.in_role("voter")),
        column("|standbys", formatters.in_role("standby")),
        column("|spares", formatters.spares),
        column("committed", lambda fact, *_: COMMITTED[fact.committed]),
        column("|#decided in", lambda fact, context, _: context.frame(fact.decided_at, row=False)),
        _FRAME,
        legend={"change": "time: first seen in the capture; change: from the previous index"},
        html_legend={
            "change": "The time is when the capture first shows an entry. A change is from the previous index."
        },
    ),
    "addresses": _section(
        "Address changes",
        "address_changes",
        _TIME,
        *_columns(server, server="server"),
        *_columns(lambda name: text(name, formatters.real_address), old="from", new="~to"),
        *_columns(text, conf_index="#index"),
        _FRAME,
    ),
    "terms": _section(
        "Term changes",
        "term_changes",
        _TIME,
        *_columns(server, server="server"),
        column("term|", lambda fact, page, _: f"{page.unknown if fact.old is None else fact.old} > {fact.new}"),
        *_columns(text, old="|#old", new="|#new"),
        column("~cause", formatters.term_cause),
        _FRAME,
        topic="leadership",
    ),
    "rejections": _section(
        "Rejections",
        formatters.grouped_rejections,
        _TIME,
        *_columns(count, times="#n|#times"),
        column("link|", pair("by", "of")),
        *_columns(server, by="|rejected by", of="|sender"),
        _TERM,
        *_columns(display_word(REJECTIONS), kind="rejected|request"),
        column("index|#index", formatters.rejected_indexes),
        *_columns(display_word(REASONS), reason="~reason"),
        _FRAME,
        topic="leadership",
    ),
    "traffic": _section(
        "Messages",
        "traffic",
        *_columns(server, sender="|from", receiver="|to"),
        column("|messages", lambda fact, *_: ", ".join(f"{n:,} {name}" for name, n in fact.messages.items())),
        *_columns(size, bytes="|#bytes"),
        *_columns(frame, first="|#frame"),
        topic="network",
        order="first",
    ),
}
"""The sections by HTML anchor, in the order of the text report."""
ESTIMATED: dict[str, Section] = {
    "estimated_servers": _section(
        "Servers (estimated)",
        attrgetter("servers"),
        *_columns(server, name="|server"),
        column("|address", lambda fact, *_: " ".join(fact.addresses)),
        *_columns(time, first_seen="|first seen"),
        *_columns(frame, first_seen="|#frame"),
        topic="leadership",
        order=None,
    ),
    "estimated_leaders": _section(
        "Leaders (estimated)",
        attrgetter("leaders"),
        *_columns(server, leader="|leader"),
        *_columns(time, first="|from", last="|to"),
        *_columns(duration, seconds="|#duration"),
        *_columns(frame, first="|#frame"),
        topic="leadership",
        order="first",
    ),
    "leaderless": _section(
        "Leaderless periods (estimated)",
        attrgetter("leaderless"),
        *_columns(time, first="from", last="to"),
        *_columns(duration, seconds="#duration"),
        *_columns(display_word(LEADERLESS_ENDS), ended_by="~ended by"),
        *_columns(frame, first="#frame"),
        topic="leadership",
        order="first",
    ),
    **{key: SECTIONS[key] for key in ("absences", "link_faults", "unreached")},
}
"""The sections of an estimated cluster. The text report takes its servers and leaders from `ENCRYPTED`."""
ENCRYPTED: dict[str, Section] = {
    "encrypted_servers": _section(
        "Encrypted traffic: servers (~: estimated from TLS record sizes and timing)",
        attrgetter("peers"),
        column("server", formatters.encrypted_server("address")),
        *_columns(estimated(count), sent="#records"),
        *_columns(estimated(size), sent_bytes="#bytes"),
        *_columns(estimated(count), connections="#opened", short_connections="#short-lived"),
        column("~active", lambda fact, page, _: f"{page.time(fact.first)} - {page.time(fact.last)}"),
        order=None,
        legend={"opened": "opened: connections to other servers; short-lived: those that ended after a few records"},
    ),
    "encrypted_leaders": _section(
        "Encrypted traffic: leaders (estimated)",
        attrgetter("leaders"),
        column("leader", formatters.encrypted_server("leader")),
        *_columns(time, first="from", last="to"),
        column("#duration", formatters.estimated_duration),
        *_columns(estimated(count), rounds="#responses"),
        *_columns(frame, first="#frame"),
        order="first",
    ),
    "encrypted_bursts": _section(
        "Encrypted traffic: bursts (estimated)",
        attrgetter("bursts"),
        *_columns(time, first="time"),
        column(
            "sender > receiver",
            lambda fact, page, _: " > ".join(page.server(end.host) for end in (fact.sender, fact.receiver)),
        ),
        *_columns(estimated(size), bytes="#bytes"),
        *_columns(display_word(BURSTS), looks_like="~looks like"),
        *_columns(frame, first="#frame"),
        order="first",
    ),
    "encrypted_silences": _section(
        "Encrypted traffic: silent periods (estimated)",
        attrgetter("silences"),
        column("server", formatters.encrypted_server("server")),
        *_columns(time, first="from", last="to"),
        column("#duration", formatters.estimated_duration),
        *_columns(frame, first="#frame"),
        order="first",
    ),
}
"""The text-only sections about encrypted traffic, whose facts are `SealedFacts`."""
