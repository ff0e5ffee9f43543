"""The kinds of facts, with their JSON keys, CSV columns and descriptions for the manual."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.cells import column, count, display_word, duration
from raft_dissect.report.words import LEADER_ENDS
from raft_dissect.util.addresses import split

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster.facts import ServerFact
    from raft_dissect.report.cells import Cell, Column
    from raft_dissect.report.writer import Writer

Columns = dict[str, str]
"""Maps each column to an attribute of the fact, or to `attribute.part` of a packet, distribution or stream."""
Keys = dict[str, "str | Columns"]
"""Maps each JSON key to an attribute, or to the keys of a nested object."""


class Fields(NamedTuple):
    """A group of a fact's values, and the output formats in which they appear."""

    keys: Keys
    """JSON keys."""
    columns: Columns
    """CSV columns."""
    shown: tuple[Column, ...] = ()
    """Text and HTML columns, in addition to those in `sections.py`."""
    meaning: str = ""
    """Description for the manual, if one is needed."""


class Fact(NamedTuple):
    type: str
    """Name of the facts' class; empty for a table that exists only in CSV."""
    meaning: str
    """Description for the manual."""
    place: str
    """The attribute that holds the fact's first packet."""
    keys: Keys
    """The JSON keys that follow the frame and time of the fact's first packet."""
    columns: Columns
    """The CSV columns. A kind of fact without columns has no CSV table."""
    shown: list[Column]
    """Text and HTML columns, in addition to those in `sections.py`."""


def _json(*names: str, **renamed: str | Columns) -> Fields:
    """Define values that appear only in JSON."""
    return Fields({**{name: name for name in names}, **renamed}, {})


def _csv(*names: str, **renamed: str) -> Fields:
    """Define values that appear only in CSV."""
    return Fields({}, {**{name: name for name in names}, **renamed})


def _both(*names: str, **renamed: str) -> Fields:
    return Fields(_json(*names, **renamed).keys, _csv(*names, **renamed).columns)


def _everywhere(name: str, titles: str, kind: Callable[[str], Cell], meaning: str = "") -> Fields:
    """Define a value for JSON, CSV, text and HTML; `titles` and `kind` describe its table column."""
    return Fields({name: name}, {name: name}, (column(titles, kind(name)),), meaning and f"`{name}` is {meaning}")


def _packet(place: str, key: str = "") -> Fields:
    """Define an additional packet of a fact. The output has its time and, in CSV, also its frame."""
    key = key or place
    return Fields({key: f"{place}.time"}, {key: f"{place}.time", f"{place}_frame": f"{place}.frame"})


def _spread(name: str) -> Fields:
    return Fields({name: name}, {f"{name}_{part}": f"{name}.{part}" for part in ("p50", "p95", "p99", "max")})


def _fact(type_: str, meaning: str, *fields: Fields, place: str = "place", placed: bool = True) -> Fact:
    """Define a kind of fact. If `placed`, its CSV rows start with the time, frame and file of its first packet."""
    meanings = (meaning, *(group.meaning for group in fields))
    fact = Fact(type_, "; ".join(filter(None, meanings)), place, {}, {}, [])
    if placed:
        fact.columns.update(time=f"{place}.time", frame=f"{place}.frame", file=f"{place}.file")
    for group in fields:
        fact.keys.update(group.keys)
        fact.columns.update(group.columns)
        fact.shown.extend(group.shown)
    return fact


def _unless_advertised(name: str) -> Cell:
    """Format a server's source host, unless one of the server's addresses already contains that host."""

    def cell(fact: ServerFact, writer: Writer, _: object) -> str:
        host = getattr(fact, name)
        return (
            writer.nothing if host is None or host in {split(address)[0] for address in fact.addresses} else str(host)
        )

    return cell


def _estimated(type_: str, *names: str, **renamed: str) -> Fact:
    return _fact(type_, "", _BEGIN, _json(*names, to="last.time", **renamed), place="first", placed=False)


_BEGIN, _END = _json(**{"from": "first.time"}), _packet("last", "to")

FACTS: dict[str, Fact] = {
    "findings": _fact(
        "",
        "",
        _csv("severity", "kind", "text", "advice", "servers", frames="evidence.file:frame"),
        _csv("caused_by"),
        _packet("ended"),
        placed=False,
    ),
    "servers": _fact(
        "ServerFact",
        "while `id` is unknown, it is null and `name` is a host. `roles` are oldest first; `restarts` lists the first "
        "packet after each",
        _json("id"),
        _both("name", "addresses", "roles"),
        _json(implementation={"family": "family", "releases": "releases"}),
        _csv("family", "releases", "known_by"),
        _packet("first_seen"),
        _packet("last_seen"),
        _json("known_by", "restarts"),
        _csv(restarts="restarts.time"),
        _everywhere("host", "src host|source host", _unless_advertised, "the source of its last connection"),
        place="first_seen",
        placed=False,
    ),
    "leaders": _fact(
        "Leadership",
        "from the first to the last message as leader",
        _both("term", "leader"),
        _BEGIN,
        _END,
        _csv("seconds"),
        _everywhere("ended_by", "~ended by", display_word(LEADER_ENDS)),
        place="first",
    ),
    "leaderless": _fact(
        "Leaderless",
        "periods without a leader. `elections` excludes pre-votes",
        _BEGIN,
        _END,
        _both("seconds", "cause", "ended_by", "elections"),
        place="first",
    ),
    "unseen_leaders": _fact(
        "UnseenLeader",
        "leaders known only from their followers' responses",
        _both("term", "leader"),
        _BEGIN,
        _END,
        place="first",
    ),
    "leader_unknown": _fact(
        "LeaderUnknown",
        "periods in which the capture may have missed a leader. `cause`: it has messages from `one_sender`, has "
        "responses to an `unseen_leader`, was `begun_midway`, or was taken at `one_place`; a `voter_has_leader`; "
        "messages were `unreadable`, packets `dropped`, or connections `one_way`",
        _BEGIN,
        _END,
        _both("seconds", "cause"),
        place="first",
    ),
    "elections": _fact(
        "Election",
        "vote and pre-vote rounds. `refused` has `{voter, reason}`; `unread` lists voters whose response was "
        "truncated. `leader` is the candidate's previous leader, which had been silent for `silent_seconds`, with "
        "`retransmissions` in that time",
        _both("term", "candidate", "pre_vote"),
        _csv("cause"),
        _both("requests", "granted"),
        _json("refused"),
        _both("unread", "outcome", "seconds"),
        _json("cause"),
        _both("leader", "silent_seconds", "retransmissions"),
    ),
    "refusals": _fact("", "", _csv("term", "candidate", "pre_vote", "voter", "reason")),
    "term_changes": _fact(
        "TermChange",
        "`old` is null when the server is first seen",
        _both("server", "old", "new", "cause"),
    ),
    "rejections": _fact(
        "Rejection",
        "`by` rejected a request that `of` sent",
        _both("kind", "by", "of", "term", "reason", "rejected", "last_log_index"),
    ),
    "snapshots": _fact(
        "Snapshot",
        "InstallSnapshot transfers",
        _both("leader", "follower", "term", "last_index", "last_term", "bytes"),
        _csv("seconds"),
        _json(started="started.time"),
        _packet("finished"),
        _packet("answered"),
        _json("seconds", "bytes_per_second"),
        _both("outcome"),
        place="started",
    ),
    "transfers": _fact(
        "Transfer",
        "[leadership transfers](#transfers). `refused` has `{voter, reason}`",
        _both("leader", "target", "term", "outcome", "reason"),
        _json("refused"),
        _everywhere("seconds", "#took", duration),
    ),
    "configurations": _fact(
        "ConfigurationFact",
        "`servers` has `{id, address, role}`; `term` is null if it came from a snapshot. `committed` is false if it "
        "was rolled back; `decided_at` is the packet that proves it. `change` is relative to the previous valid "
        "configuration",
        _both(index="conf_index"),
        _both("term"),
        _json("servers"),
        _both("change"),
        _csv(server="id", address="address", role="role_name"),
        _both("committed"),
        _json("decided_at"),
        _csv(decided_at="decided_at.time", decided_frame="decided_at.frame"),
    ),
    "address_changes": _fact(
        "AddressChange",
        "addresses changed by the configuration at `index`",
        _both("server", "old", "new", index="conf_index"),
    ),
    "traffic": _fact(
        "Traffic",
        "`messages` has a count per type",
        _both("sender", "receiver"),
        _csv("message"),
        _both("messages"),
        _json("bytes"),
        place="first",
    ),
    "incompatible": _fact(
        "Incompatibility",
        "`reader` cannot decode these message types from `writer`; `certain` is false if that depends on its exact "
        "release",
        _json("writer", "reader", "messages", "consequence", "certain"),
        placed=False,
    ),
    "paths": _fact(
        "PathFact",
        "[TCP connections](#paths) from one server to another",
        _both("sender", "receiver", "opened", "refused", "unanswered", "resets", "closed", "segments"),
        _both("retransmissions", "zero_windows"),
        _spread("round_trip_seconds"),
        _json(events="first_events"),
    ),
    "path_events": _fact(
        "PathEvent", "", _csv("sender", "receiver"), _both("kind", "times", to="last.time"), _both("stream")
    ),
    "absences": _fact(
        "Absence",
        "periods in which a server was missing. `kind`: `down` (process not running), `gone` (no TCP ACKs), `hung` "
        "(TCP ACKs, but no responses), `cut_off` (from the leader), `unresponsive` (cause unknown). `evidence`: it "
        "`refused` or `closed` connections, `exited`, left segments `unacknowledged`, was `isolated` from all peers, "
        "ran a `campaign` despite a leader, or stalled a `handshake`; otherwise `silence`. After `unwatched`, the "
        "server may have returned unseen",
        _both("server", "kind"),
        _json(**{"from": "begun.time"}),
        _csv(begun="begun.time"),
        _packet("ended"),
        _both("evidence"),
        _packet("unwatched"),
    ),
    "link_faults": _fact(
        "LinkFault",
        "packet loss while the receiver's host was up. `kind`: `rejected` (ICMP/RST from `by`), `filtered` "
        "(connection attempts dropped), `blocked` (established connection stalled), `forgotten` (only some connections "
        "work), `mtu` (large segments lost), `loss` (random, at `loss_rate` from 0 to 1). `times` counts failed "
        "attempts or lost segments; `size` is the smallest lost payload",
        _both("sender", "receiver", "kind", "times"),
        _packet("last"),
        _packet("ended"),
        _both("size", "by", "loss_rate"),
    ),
    "backlogs": _fact(
        "Backlog",
        "followers that still lag at the end. With `evidence` `entries`, the lag is `entries` and `bytes`, its trend "
        "`entries_per_second` (negative while catching up), and the time to catch up `seconds_left`. Under TLS, the "
        "follower was sent `bytes` and another one `usual_bytes`; `evidence` is `surplus` traffic, transfers `resent` "
        "(`times`), a `saturated` connection, or repeated `snapshots`",
        _both("follower", "leader", "evidence", "entries", "entries_per_second", "seconds_left"),
        _both("bytes", "usual_bytes", "times"),
    ),
    "vantage": _fact("", "", _csv(server="vantage"), placed=False),
    "unreached": _fact(
        "Unreached",
        "failures to reach `address`. `kind`: `refused` or `unanswered` connection attempts, `unacknowledged` "
        "segments (of `size` bytes), `untaken` (zero window), `unresolved` (ARP), or ICMP from `by`: `unreachable`, "
        "`rejected`, `too_big` (with `mtu`). `alive` is true if the host sent anything meanwhile",
        _both("sender", "receiver", "address", "kind", "times"),
        _packet("last"),
        _packet("ended"),
        _both("alive", "size", "by", "mtu"),
    ),
    "two_hosts": _fact("TwoHosts", "hosts that used one server id simultaneously", _both("server", "hosts")),
    "replication": _fact(
        "ReplicationFact",
        "[totals](#replication) per leader and follower",
        _both("leader", "follower"),
        _json(last="last.time"),
        _both("requests", "heartbeats", "answered", "unanswered", "entries", "bytes", "again"),
        _json("types"),
        _spread("sizes"),
        _spread("heartbeat_seconds"),
        _spread("ack_seconds"),
        _both("network_seconds"),
        _spread("follower_seconds"),
        _spread("store_seconds"),
        _spread("commit_seconds"),
        _spread("commit_at_least_seconds"),
        _spread("commit_at_most_seconds"),
        _json("lag", "behind"),
    ),
    "lag": _fact("Lag", "", _csv("leader", "follower"), _both("entries", "bytes")),
    "catch_ups": _fact(
        "CatchUp",
        "from the first rejection until the follower caught up. The logs matched at index `matched`, when it was "
        "`behind` by that many entries",
        _both("leader", "follower", "term", "rejections", "matched", "behind", "snapshot", "seconds"),
        _packet("finished"),
    ),
    "truncations": _fact(
        "Truncation",
        "entries that a leader overwrote in a follower's log",
        _json("follower"),
        _both("leader"),
        _csv("follower"),
        _both("term", "first_index"),
        _everywhere("entries", "#entries", count),
    ),
    "silences": _fact(
        "Silence",
        "a follower did not respond to its leader for at least two seconds",
        _json("follower"),
        _both("leader"),
        _csv("follower"),
        _both("term", "seconds"),
        _packet("ended"),
    ),
    "writes": _fact(
        "Written",
        "[writes](../databases.md) per table or index, in the first `of_entries` entries that modify a database. If "
        "`table` is null, `likely_table` is a guess. `page` is the topmost known page; `kind` is `table`, `index` or "
        "`other`. `--values` adds the most written `row` and its `row_entries`",
        _both("database", "table", "likely_table", index="index_name"),
        _both("kind", "page", "entries", "of_entries", "pages", "bytes", "changed_bytes", "row", "row_entries"),
    ),
    "diagnostics": _fact(
        "",
        "",
        _csv("kind", stream="stream.number", source="stream.source", destination="stream.destination"),
        _csv("offset", "size", "detail"),
    ),
}
"""The kinds of facts, in the order of the JSON report. Each key names a list in `ClusterFacts`, JSON and CSV."""
ENCRYPTED = (
    _estimated("SealedPeer", "address", "connections", "short_connections", records="sent", bytes="sent_bytes"),
    _estimated("SealedLeader", "leader", answered="rounds"),
    _estimated("SealedBurst", "records", "bytes", "looks_like", src="sender", dst="receiver"),
    _estimated("SealedSilence", "server"),
)
"""The facts about encrypted traffic, which have no CSV tables."""
ESTIMATED = (
    "servers",
    "leaders",
    "leaderless",
    "leader_unknown",
    "absences",
    "link_faults",
    "backlogs",
    "vantage",
    "unreached",
)
"""The kinds of facts that are available for an estimated cluster. Their CSV tables end with `estimate`."""
UNREADABLE = ("term", "elections", "last_seen", "last_seen_frame")
"""Keys and columns that are empty for an estimated cluster, because only Raft messages show them."""
TABLES: dict[str, Columns] = {
    name: fact.columns | ({"estimate": "estimated"} if name in ESTIMATED else {})
    for name, fact in FACTS.items()
    if fact.columns
}
"""The CSV tables and their columns. Tables about clusters have the cluster number as their first column."""
