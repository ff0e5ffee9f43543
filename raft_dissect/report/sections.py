"""The tables of the report. Each is defined once, for both text and HTML."""

from __future__ import annotations

from operator import attrgetter
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple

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
from raft_dissect.report.rates import data_unknown, leading_seconds, per_second, rate
from raft_dissect.report.tables import FACTS
from raft_dissect.report.words import (
    ABSENCES,
    BURSTS,
    COMMITTED,
    ELECTION_CAUSES,
    LEADERLESS_CAUSES,
    LEADERLESS_ENDS,
    LINK_FAULTS,
    REASONS,
    REJECTIONS,
    SNAPSHOT_OUTCOMES,
    TERM_CAUSES,
    TRANSFER_REASONS,
    UNREACHED,
    roles,
)
from raft_dissect.util import units
from raft_dissect.util.addresses import is_place

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import (
        ConfigurationFact,
        Election,
        LinkFault,
        PathFact,
        Refusal,
        Rejection,
        ReplicationFact,
        ServerFact,
        Snapshot,
        TermChange,
        Transfer,
        Written,
    )
    from raft_dissect.report.cells import Cell, Column
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.text.page import Page
    from raft_dissect.report.writer import Writer


class Section(NamedTuple):
    title: str
    rows: Callable[[ClusterFacts], Sequence[Any]]
    columns: Sequence[Column]
    topic: str = "log"
    """The HTML page orders its sections by `TOPICS`."""
    note: str = ""
    """Legend of the text table."""
    html_note: str = ""
    """Legend of the HTML table."""


# Cell formatters


def _role(fact: ServerFact, writer: Writer, facts: ClusterFacts) -> str:
    configuration = facts.configuration
    if not fact.roles:
        return writer.nothing
    if configuration and all(member.id != fact.name for member in configuration.servers):
        return "removed"
    return str(fact.roles[-1])


def _seen(fact: ServerFact, page: Page, _: object) -> str:
    return f"{page.time(fact.first_seen)} - {page.time(fact.last_seen)}" if fact.first_seen else "never"


def _granted(fact: Election, *_: object) -> str:
    return f"{'?' if fact.unread else len(fact.granted)} of {len(fact.requests)}"


def _granted_by(fact: Election, context: Context, _: object) -> str:
    return context.servers(fact.granted) + (f"; not captured: {context.servers(fact.unread)}" if fact.unread else "")


def _refused_by(refused: Sequence[Refusal], context: Context) -> str:
    # Repeated requests get repeated refusals.
    reasons = dict.fromkeys((refusal.voter, refusal.reason) for refusal in refused)
    return ", ".join(f"{context.server(voter)} ({REASONS[reason]})" for voter, reason in reasons)


def _absence(fact: Election, *_: object) -> str:
    silent = "" if fact.silent_seconds is None else f" for {units.duration(fact.silent_seconds)}"
    return ELECTION_CAUSES[fact.cause] + silent


def _per_second(fact: ReplicationFact, writer: Writer, facts: ClusterFacts) -> str:
    return rate(per_second(fact.entries, leading_seconds(fact, facts.leaders)), writer.nothing)


def _data(fact: ReplicationFact, writer: Writer, _: object) -> str:
    return writer.nothing if data_unknown(fact) else units.size(fact.bytes)


def _data_per_second(fact: ReplicationFact, writer: Writer, facts: ClusterFacts) -> str:
    data = None if data_unknown(fact) else per_second(fact.bytes, leading_seconds(fact, facts.leaders))
    return writer.nothing if data is None else units.size(round(data))


def _most_behind(fact: ReplicationFact, writer: Writer, _: object) -> str:
    return f"{max(lag.entries for lag in fact.lag):,}" if fact.lag else writer.nothing


def _commit(part: str) -> Cell:
    """Format the commit latency, or an upper bound for it if the commit is visible only in a later heartbeat."""

    def cell(fact: ReplicationFact, writer: Writer, _: object) -> str:
        if fact.commit_seconds is not None:
            return units.duration(getattr(fact.commit_seconds, part))
        most = fact.commit_at_most_seconds
        return writer.nothing if most is None else f"< {units.duration(getattr(most, part))}"

    return cell


def _up_to(fact: Snapshot, writer: Writer, _: object) -> str:
    return "/".join(writer.unknown if part is None else str(part) for part in (fact.last_index, fact.last_term))


def _resent(fact: PathFact, page: Page, _: object) -> str:
    if not fact.retransmissions:
        return page.nothing
    share = f" {100 * fact.retransmissions / fact.segments:.2g}%" if fact.segments else ""
    return f"{fact.retransmissions:,}{share}"


def refusals(refused: Sequence[Refusal], page: Page) -> list[str]:
    """Return one phrase for each reason why votes were refused, listing each refusing voter once."""
    by_reason: dict[str, set[str]] = {}
    for refusal in refused:
        by_reason.setdefault(REASONS[refusal.reason], set()).add(page.server(refusal.voter))
    return [f"refused by {', '.join(sorted(voters))} ({reason})" for reason, voters in sorted(by_reason.items())]


def _because(fact: Transfer, page: Page, _: object) -> str:
    if fact.reason is None:
        return page.nothing
    return ", ".join(refusals(fact.refused, page)) or TRANSFER_REASONS[fact.reason]


def _because_of(fact: Transfer, context: Context, _: object) -> str:
    if fact.reason is None:
        return context.nothing
    return TRANSFER_REASONS[fact.reason] + (f" by {_refused_by(fact.refused, context)}" if fact.refused else "")


def _by_role(fact: ConfigurationFact, writer: Writer) -> dict[str | int, list[str]]:
    """Group the names in a configuration by role, in order of first appearance."""
    by_role: dict[str | int, list[str]] = {}
    for member in fact.servers:
        by_role.setdefault(member.role_name, []).append(writer.server(member.id))
    return by_role


def _roles(fact: ConfigurationFact, page: Page, _: object) -> str:
    return roles(_by_role(fact, page))


def _in_role(role: str) -> Cell:
    return lambda fact, context, _: " ".join(_by_role(fact, context).get(role, ())) or context.nothing


def _spares(fact: ConfigurationFact, context: Context, _: object) -> str:
    """List the spares, and servers with an undefined role."""
    spares = (member for member in fact.servers if member.role_name == "spare")
    others = (member for member in fact.servers if isinstance(member.role_name, int))
    names = [context.server(member.id) for member in spares]
    names += [f"{context.server(member.id)} (role {member.role})" for member in others]
    return " ".join(names) or context.nothing


def _why(fact: TermChange, *_: object) -> str:
    return "first seen" if fact.old is None and fact.cause != "election" else TERM_CAUSES[fact.cause]


def _rejected(facts: ClusterFacts) -> list[SimpleNamespace]:
    """Group rejections by kind, servers, term and reason. Each row shows a group's first rejection and its count."""
    groups: dict[tuple[object, ...], list[Rejection]] = {}
    for fact in facts.rejections:
        groups.setdefault((fact.kind, fact.by, fact.of, fact.term, fact.reason), []).append(fact)
    return [SimpleNamespace(**same[0]._asdict(), times=len(same), all=same) for same in groups.values()]


def _indexes(fact: SimpleNamespace, writer: Writer, _: object) -> str:
    indexes = [rejection.rejected for rejection in fact.all if rejection.rejected is not None]
    return _range(min(indexes), max(indexes)) if indexes else writer.nothing


def _tree(fact: Written, *_: object) -> str:
    if fact.kind == "other":
        return "other pages"
    if fact.likely_table is not None:
        probably = "index, probably of" if fact.kind == "index" else "probably"
        return f"{probably} {fact.likely_table}, page {fact.page}"
    name = fact.index_name or (f"of {fact.table}" if fact.table else f"at page {fact.page}")
    return fact.table if fact.kind == "table" and fact.table else f"{fact.kind} {name}"


def _row(fact: Written, writer: Writer, _: object) -> str:
    return writer.nothing if fact.row is None else f"{fact.row} ({fact.row_entries:,} entries)"


def link_fault(fact: LinkFault, *_: object) -> str:
    """Describe a link fault, with its loss rate if that was measured."""
    return LINK_FAULTS[fact.kind] + ("" if fact.loss_rate is None else f" ({fact.loss_rate:.0%})")


def _lasted(fact: Any, page: Page, _: object) -> str:
    return f"~{page.between(fact.first, fact.last)}"


def _real_address(address: str) -> str:
    return address if is_place(address) else "(placeholder)"


def _endpoint(name: str) -> Cell:
    """Format a server that was inferred from TLS traffic.

    Show its full address if it shares a host with another server, and `all` if the attribute is None.
    """

    def cell(fact: Any, page: Page, facts: Any) -> str:
        endpoint = getattr(fact, name)
        if endpoint is None:
            return "all"
        shares_host = sum(peer.address.host == endpoint.host for peer in facts.peers) > 1
        return page.server(str(endpoint) if shares_host else endpoint.host)

    return cell


def _range(first: int, last: int) -> str:
    return str(first) if last <= first else f"{first}-{last}"


# Section definitions


def _columns(kind: Callable[[str], Cell], /, **titles: str) -> list[Column]:
    """Define columns with one formatter; `titles` maps attributes to titles."""
    return [column(title, kind(name)) for name, title in titles.items()]


def _section(title: str, rows: str | Callable[[ClusterFacts], Sequence[Any]], *columns: Column, **more: str) -> Section:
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

TOPICS = ("leadership", "log", "network")
SECTIONS: dict[str, Section] = {
    "servers": _section(
        "Servers",
        "servers",
        *_columns(server, name="server|"),
        column("~address|", lambda fact, *_: " ".join(addresses_of(fact))),
        column("|server", lambda fact, context, _: context.titled_server(fact.name)),
        column("|addresses", lambda fact, context, _: " ".join(addresses_of(fact)) or context.nothing),
        column("role", _role),
        *_columns(text, family="family"),
        column("active|", _seen),
        column("|first seen", lambda fact, page, _: page.time(fact.first_seen) if fact.first_seen else "never"),
        *_columns(time, last_seen="|last seen"),
        column("|restarts", lambda fact, context, _: context.frames(fact.restarts)),
        *_columns(text, known_by="|id from"),
        *_columns(frame, first_seen="|#frame"),
        topic="leadership",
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
    ),
    "leaderless": _section(
        "Leaderless periods",
        "leaderless",
        *_columns(time, first="from"),
        *_columns(time, last="|to"),
        *_columns(duration, seconds="#duration"),
        *_columns(display_word(LEADERLESS_CAUSES), cause="~cause"),
        *_columns(text, elections="#rounds|"),
        *_columns(display_word(LEADERLESS_ENDS), ended_by="ended by"),
        *_columns(text, elections="|#elections"),
        *_columns(frame, first="#frame"),
        topic="leadership",
    ),
    "absences": _section(
        "Missing servers",
        "absences",
        *_columns(server, server="server"),
        *_columns(display_word(ABSENCES), kind="~state"),
        *_columns(time, begun="from", ended="to"),
        *_columns(frame, place="#frame"),
        topic="leadership",
    ),
    "link_faults": _section(
        "Link faults",
        "link_faults",
        column("link", pair("sender", "receiver")),
        column("~fault", link_fault),
        *_columns(time, place="from", ended="to"),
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
        column("|cause", _absence),
        column("granted|", _granted),
        column("|requested from", lambda fact, context, _: context.servers(fact.requests)),
        column("|granted by", _granted_by),
        column("|refused by", lambda fact, context, _: _refused_by(fact.refused, context) or context.nothing),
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
        column("#per s|#per second", _per_second),
        column("#data", _data),
        column("#per s|#per second", _data_per_second),
        *_columns(count, again="#resent"),
        column("#lag|#max lag", _most_behind),
        _FRAME,
        note="per s: rate while leader; resent: entries sent more than once; lag: maximum, in entries",
        html_note="Rates cover the time as leader between the first and the last request to the follower. Resent and "
        "max lag count entries.",
    ),
    "heartbeats": _section(
        "Heartbeats",
        _REPLICATION,
        *_LEADER_AND_FOLLOWER,
        *_columns(count, requests="#sent|#requests", heartbeats="#empty|#without entries"),
        *_columns(part_of("heartbeat_seconds"), p50="#p50", p95="#p95", p99="#p99", max="#max"),
        _FRAME,
        note="sent: AppendEntries; empty: those without entries; p50 to max: interval between them within a term",
        html_note="Requests are AppendEntries messages. The times are the intervals between them within a term; a p99 "
        "far above p50 indicates jitter.",
    ),
    "answers": _section(
        "Latency",
        _REPLICATION,
        *_LEADER_AND_FOLLOWER,
        *_columns(count, answered="#acked|#responses", unanswered="#none|#no response"),
        *_columns(part_of("ack_seconds"), p50="#p50", p99="#p99"),
        *_columns(duration, network_seconds="#network"),
        *_columns(part_of("store_seconds"), p50="#disk p50", p99="#disk p99"),
        *_columns(_commit, p50="#commit|#commit p50", p99="|#commit p99"),
        *_columns(frame, place="|#frame"),
        note="acked, none: requests with and without a response; p50, p99: response time; network: minimum TCP "
        "round-trip time; disk: response time for new entries, including the follower's disk write; commit: median "
        "commit latency (<: upper bound)",
        html_note="p50 and p99 are response times of AppendEntries. Network is the minimum TCP round-trip time. Disk "
        "is the response time for new entries, which includes the follower's disk write. Commit latency runs from "
        "when an entry is first sent until it is committed; < marks an upper bound.",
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
    ),
    "truncations": _section(
        "Log truncations",
        "truncations",
        _TIME,
        _LINK,
        *_columns(server, follower="|follower", leader="|leader"),
        _TERM,
        column("overwritten|", lambda fact, *_: _range(fact.first_index, fact.first_index + fact.entries - 1)),
        *_columns(text, first_index="|#from index"),
        _FRAME,
    ),
    "snapshots": _section(
        "Snapshots",
        "snapshots",
        *_columns(time, started="time"),
        column("link|", pair("leader", "follower")),
        *_columns(server, leader="|leader", follower="|follower"),
        column("up to|#up to", _up_to),
        *_columns(size, bytes="#size"),
        *_columns(duration, seconds="#sent in"),
        column("#response|#response after", lambda fact, writer, _: writer.between(fact.started, fact.answered)),
        *_columns(display_word(SNAPSHOT_OUTCOMES), outcome="~outcome"),
        *_columns(frame, started="#frame"),
    ),
    "writes": _section(
        "Writes",
        attrgetter("writes"),
        *_columns(text, database="database"),
        column("~table or index", _tree),
        *_columns(count, entries="#entries"),
        column("#share|#share of entries", lambda fact, *_: f"{100 * fact.entries / fact.of_entries:.0f}%"),
        *_columns(size, bytes="#data"),
        *_columns(lambda name: text(name, lambda value: f"~{units.size(value)}"), changed_bytes="#changed"),
        column("|most written row", _row),
        _FRAME,
        note="entries: log entries that modified the table or index; data: replicated pages; changed: bytes that "
        "differ from the previous version of these pages",
        html_note="Entries are the log entries that modified the table or index. Data is the size of the replicated "
        "pages, and changed counts the bytes that differ from their previous version.",
    ),
    "paths": _section(
        "TCP connections",
        "paths",
        column("~link|", pair("sender", "receiver")),
        *_columns(some, opened="#open|", refused="#refused|", unanswered="#silent|", resets="#reset|", closed="#fin|"),
        column("#retrans|", _resent),
        *_columns(some, zero_windows="#win0|"),
        *_columns(server, sender="|from", receiver="|to"),
        *_columns(count, opened="|#opened", refused="|#refused", unanswered="|#unanswered", resets="|#reset"),
        *_columns(count, closed="|#closed", segments="|#segments", retransmissions="|#retransmitted"),
        *_columns(count, zero_windows="|#zero windows"),
        *_columns(part_of("round_trip_seconds"), p50="#rtt p50|#RTT p50", p99="#p99|#RTT p99"),
        _FRAME,
        topic="network",
        note="silent: connection attempts without a response; retrans: retransmitted segments; win0: zero windows",
    ),
    "unreached": _section(
        "Delivery failures",
        "unreached",
        _TIME,
        *_columns(server, sender="|from", receiver="|to"),
        column("~link|", pair("sender", "receiver")),
        *_columns(text, address="address"),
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
        column("~reason|", _because),
        column("|reason", _because_of),
        _FRAME,
    ),
    "configurations": _section(
        "Configurations",
        "configurations",
        _TIME,
        *_columns(text, conf_index="#index"),
        *_columns(text, term="|#term"),
        *_columns(text, change="change"),
        column("~servers|", _roles),
        column("|voters", _in_role("voter")),
        column("|standbys", _in_role("standby")),
        column("|spares", _spares),
        column("committed", lambda fact, *_: COMMITTED[fact.committed]),
        column("|#decided in", lambda fact, context, _: context.frame(fact.decided_at, row=False)),
        _FRAME,
    ),
    "addresses": _section(
        "Address changes",
        "address_changes",
        _TIME,
        *_columns(server, server="server"),
        *_columns(lambda name: text(name, _real_address), old="from", new="~to"),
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
        column("~cause", _why),
        _FRAME,
        topic="leadership",
    ),
    "rejections": _section(
        "Rejections",
        _rejected,
        _TIME,
        *_columns(count, times="#n|#times"),
        column("link|", pair("by", "of")),
        *_columns(server, by="|rejected by", of="|sender"),
        _TERM,
        *_columns(display_word(REJECTIONS), kind="rejected|request"),
        column("index|#index", _indexes),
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
    ),
    "estimated_leaders": _section(
        "Leaders (estimated)",
        attrgetter("leaders"),
        *_columns(server, leader="|leader"),
        *_columns(time, first="|from", last="|to"),
        *_columns(duration, seconds="|#duration"),
        *_columns(frame, first="|#frame"),
        topic="leadership",
    ),
    "leaderless": _section(
        "Leaderless periods (estimated)",
        attrgetter("leaderless"),
        *_columns(time, first="from", last="to"),
        *_columns(duration, seconds="#duration"),
        *_columns(display_word(LEADERLESS_ENDS), ended_by="~ended by"),
        *_columns(frame, first="#frame"),
        topic="leadership",
    ),
    **{key: SECTIONS[key] for key in ("absences", "link_faults", "unreached")},
}
"""The sections of an estimated cluster. The text report takes its servers and leaders from `SEALED`."""
SEALED: dict[str, Section] = {
    "sealed_servers": _section(
        "Encrypted traffic: servers (~: estimated from TLS record sizes and timing)",
        attrgetter("peers"),
        column("server", _endpoint("address")),
        *_columns(estimated(count), sent="#records"),
        *_columns(estimated(size), sent_bytes="#bytes"),
        *_columns(estimated(count), connections="#opened", short_connections="#short-lived"),
        column("~active", lambda fact, page, _: f"{page.time(fact.first)} - {page.time(fact.last)}"),
    ),
    "sealed_leaders": _section(
        "Encrypted traffic: leaders (estimated)",
        attrgetter("leaders"),
        column("leader", _endpoint("leader")),
        *_columns(time, first="from", last="to"),
        column("#duration", _lasted),
        *_columns(estimated(count), rounds="#responses"),
        *_columns(frame, first="#frame"),
    ),
    "sealed_bursts": _section(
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
    ),
    "sealed_silences": _section(
        "Encrypted traffic: silent periods (estimated)",
        attrgetter("silences"),
        column("server", _endpoint("server")),
        *_columns(time, first="from", last="to"),
        column("#duration", _lasted),
        *_columns(frame, first="#frame"),
    ),
}
"""The text-only sections about encrypted traffic, whose facts are `SealedFacts`."""
