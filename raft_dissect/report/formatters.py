"""Cell formatters for particular columns of the report's tables. `cells.py` has the general ones."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from raft_dissect.cluster.thresholds import MEASURABLE_LOSSES
from raft_dissect.report.rates import data_unknown, leading_seconds, per_second, rate
from raft_dissect.report.words import (
    ELECTION_CAUSES,
    LINK_FAULTS,
    REASONS,
    TERM_CAUSES,
    TRANSFER_REASONS,
    roles,
)
from raft_dissect.util import units
from raft_dissect.util.addresses import is_place, split

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import (
        Absence,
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
        Unreached,
        Written,
    )
    from raft_dissect.report.cells import Cell
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.text.page import Page
    from raft_dissect.report.writer import Writer


def latest_role(fact: ServerFact, writer: Writer, facts: ClusterFacts) -> str:
    configuration = facts.configuration
    if not fact.roles:
        return next((member.role for name, member in facts.listed if name == fact.name and member.role), writer.nothing)
    if configuration and all(member.id != fact.name for member in configuration.servers):
        return "removed"
    return str(fact.roles[-1])


def families(facts: ClusterFacts) -> list[str]:
    """Return the Raft implementations that the servers' wire formats prove."""
    return sorted({server.family for server in facts.servers} - {"unknown"})


def family_if_mixed(fact: ServerFact, writer: Writer, facts: ClusterFacts) -> str:
    """Format a server's family if the cluster has several. A single one is stated below the table."""
    return fact.family if len(families(facts)) > 1 else writer.nothing


def seen_period(fact: ServerFact, page: Page, _: object) -> str:
    return f"{page.time(fact.first_seen)} - {page.time(fact.last_seen)}" if fact.first_seen else "never"


def absence_end(fact: Absence, writer: Writer, _: object) -> str:
    return writer.time(fact.ended) if fact.ended else "end not seen" if fact.unwatched else "ongoing"


def granted_count(fact: Election, *_: object) -> str:
    return f"{'?' if fact.unread else len(fact.granted)} of {len(fact.requests)}"


def granted_by(fact: Election, context: Context, _: object) -> str:
    return context.servers(fact.granted) + (f"; not captured: {context.servers(fact.unread)}" if fact.unread else "")


def refused_by(refused: Sequence[Refusal], context: Context) -> str:
    # Repeated requests get repeated refusals.
    reasons = dict.fromkeys((refusal.voter, refusal.reason) for refusal in refused)
    return ", ".join(f"{context.server(voter)} ({REASONS[reason]})" for voter, reason in reasons)


def election_cause(fact: Election, *_: object) -> str:
    silent = "" if fact.silent_seconds is None else f" for {units.duration(fact.silent_seconds)}"
    return ELECTION_CAUSES[fact.cause] + silent


def entries_per_second(fact: ReplicationFact, writer: Writer, facts: ClusterFacts) -> str:
    return rate(per_second(fact.entries, leading_seconds(fact, facts.leaders)), writer.nothing)


def data_size(fact: ReplicationFact, writer: Writer, _: object) -> str:
    return writer.nothing if data_unknown(fact) else units.size(fact.bytes)


def data_per_second(fact: ReplicationFact, writer: Writer, facts: ClusterFacts) -> str:
    data = None if data_unknown(fact) else per_second(fact.bytes, leading_seconds(fact, facts.leaders))
    return writer.nothing if data is None else units.size(round(data))


def peak_lag(fact: ReplicationFact, writer: Writer, _: object) -> str:
    return f"{max(lag.entries for lag in fact.lag):,}" if fact.lag else writer.nothing


def commit_latency(part: str) -> Cell:
    """Format the commit latency, or an upper bound for it if the commit is visible only in a later heartbeat."""

    def cell(fact: ReplicationFact, writer: Writer, _: object) -> str:
        if fact.commit_seconds is not None:
            return units.duration(getattr(fact.commit_seconds, part))
        most = fact.commit_at_most_seconds
        return writer.nothing if most is None else f"< {units.duration(getattr(most, part))}"

    return cell


def snapshot_end(fact: Snapshot, writer: Writer, _: object) -> str:
    return "/".join(writer.unknown if part is None else str(part) for part in (fact.last_index, fact.last_term))


def target_address(fact: Unreached, page: Page, _: object) -> str:
    """Return the address of a failed delivery; only its `:port` if the receiver is shown by the same host."""
    host, port = split(fact.address)
    return f":{port}" if host == page.server(fact.receiver) != fact.address else fact.address


def failed_attempts(kind: str) -> Cell:
    """Format the total of a link's delivery failures of one kind, which also include those of a traced process."""

    def cell(fact: PathFact, writer: Writer, facts: ClusterFacts) -> str:
        link = fact.sender, fact.receiver, kind
        times = sum(lost.times for lost in facts.unreached if (lost.sender, lost.receiver, lost.kind) == link)
        return f"{times:,}" if times else writer.nothing

    return cell


def retransmissions(fact: PathFact, writer: Writer, _: object) -> str:
    if not fact.retransmissions:
        return writer.nothing
    share = f" ({100 * fact.retransmissions / fact.segments:.2g}%)" if fact.segments else ""
    return f"{fact.retransmissions:,}{share}"


def refusals(refused: Sequence[Refusal], page: Page) -> list[str]:
    """Return one phrase for each reason why votes were refused, listing each refusing voter once."""
    by_reason: dict[str, set[str]] = {}
    for refusal in refused:
        by_reason.setdefault(REASONS[refusal.reason], set()).add(page.server(refusal.voter))
    return [f"refused by {', '.join(sorted(voters))} ({reason})" for reason, voters in sorted(by_reason.items())]


def transfer_reason(fact: Transfer, page: Page, _: object) -> str:
    if fact.reason is None:
        return page.nothing
    return ", ".join(refusals(fact.refused, page)) or TRANSFER_REASONS[fact.reason]


def transfer_reason_html(fact: Transfer, context: Context, _: object) -> str:
    if fact.reason is None:
        return context.nothing
    return TRANSFER_REASONS[fact.reason] + (f" by {refused_by(fact.refused, context)}" if fact.refused else "")


def _by_role(fact: ConfigurationFact, writer: Writer) -> dict[str | int, list[str]]:
    """Group the names in a configuration by role, in order of first appearance."""
    by_role: dict[str | int, list[str]] = {}
    for member in fact.servers:
        by_role.setdefault(member.role_name, []).append(writer.server(member.id))
    return by_role


def configuration_roles(fact: ConfigurationFact, page: Page, _: object) -> str:
    return roles(_by_role(fact, page))


def in_role(role: str) -> Cell:
    return lambda fact, context, _: " ".join(_by_role(fact, context).get(role, ())) or context.nothing


def spares(fact: ConfigurationFact, context: Context, _: object) -> str:
    """List the spares, and servers with an undefined role."""
    spares = (member for member in fact.servers if member.role_name == "spare")
    others = (member for member in fact.servers if isinstance(member.role_name, int))
    names = [context.server(member.id) for member in spares]
    names += [f"{context.server(member.id)} (role {member.role})" for member in others]
    return " ".join(names) or context.nothing


def term_cause(fact: TermChange, *_: object) -> str:
    return "first seen" if fact.old is None and fact.cause != "election" else TERM_CAUSES[fact.cause]


def grouped_rejections(facts: ClusterFacts) -> list[SimpleNamespace]:
    """Group rejections by kind, servers, term and reason. Each row shows a group's first rejection and its count."""
    groups: dict[tuple[object, ...], list[Rejection]] = {}
    for fact in facts.rejections:
        groups.setdefault((fact.kind, fact.by, fact.of, fact.term, fact.reason), []).append(fact)
    return [SimpleNamespace(**same[0]._asdict(), times=len(same), all=same) for same in groups.values()]


def rejected_indexes(fact: SimpleNamespace, writer: Writer, _: object) -> str:
    indexes = [rejection.rejected for rejection in fact.all if rejection.rejected is not None]
    return index_range(min(indexes), max(indexes)) if indexes else writer.nothing


def table_or_index(fact: Written, *_: object) -> str:
    if fact.kind == "other":
        return "other pages"
    if fact.likely_table is not None:
        probably = "index, probably of" if fact.kind == "index" else "probably"
        return f"{probably} {fact.likely_table}, page {fact.page}"
    name = fact.index_name or (f"of {fact.table}" if fact.table else f"at page {fact.page}")
    return fact.table if fact.kind == "table" and fact.table else f"{fact.kind} {name}"


def top_row(fact: Written, writer: Writer, _: object) -> str:
    return writer.nothing if fact.row is None else f"{fact.row} ({fact.row_entries:,} entries)"


def link_fault(fact: LinkFault, *_: object) -> str:
    """Describe a link fault, with its loss rate if that was measured."""
    is_measured = fact.loss_rate is not None and fact.times >= MEASURABLE_LOSSES
    return LINK_FAULTS[fact.kind] + (f" ({fact.loss_rate:.0%})" if is_measured else "")


def estimated_duration(fact: Any, page: Page, _: object) -> str:
    return f"~{page.between(fact.first, fact.last)}"


def real_address(address: str) -> str:
    return address if is_place(address) else "(placeholder)"


def encrypted_server(name: str) -> Cell:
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


def index_range(first: int, last: int) -> str:
    return str(first) if last <= first else f"{first}-{last}"
