"""The kinds of facts: what each means, and what the outputs have of it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.cells import column, count, duration, worded
from raft_dissect.report.words import LEADER_ENDS
from raft_dissect.util.addresses import split

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster.facts import ServerFact
    from raft_dissect.report.cells import Cell, Column
    from raft_dissect.report.writer import Writer

Columns = dict[str, str]
"""For each column the fact's attribute that stands in it, or `attribute.part` of a packet, a spread or a stream."""
Keys = dict[str, "str | Columns"]
"""The same for the keys of an object; a value may be an object with keys of its own."""


class Fields(NamedTuple):
    """Some values of a fact."""

    keys: Keys
    """Those in JSON."""
    columns: Columns
    """Those in CSV."""
    shown: tuple[Column, ...] = ()
    """Those in text and HTML that `sections.py` does not have."""
    meaning: str = ""
    """For the documentation, if it needs to be said."""


class Fact(NamedTuple):
    type: str
    """The class of these facts; empty for what is a table in CSV alone."""
    meaning: str
    """For the documentation."""
    place: str
    """The attribute with the first packet that shows it."""
    keys: Keys
    """Those in JSON, behind frame and time of that packet."""
    columns: Columns
    """Those in CSV; there is no table without any."""
    shown: list[Column]
    """Those in text and HTML, beside the columns of the section that has these facts as rows."""


def _json(*names: str, **renamed: str | Columns) -> Fields:
    """Values that only JSON has."""
    return Fields({**{name: name for name in names}, **renamed}, {})


def _csv(*names: str, **renamed: str) -> Fields:
    """Values that only CSV has."""
    return Fields({}, {**{name: name for name in names}, **renamed})


def _both(*names: str, **renamed: str) -> Fields:
    return Fields(_json(*names, **renamed).keys, _csv(*names, **renamed).columns)


def _everywhere(name: str, titles: str, kind: Callable[[str], Cell], meaning: str = "") -> Fields:
    """An attribute that all outputs have: also a column in text and HTML, with its titles and kind of cells."""
    return Fields({name: name}, {name: name}, (column(titles, kind(name)),), meaning and f"`{name}` is {meaning}")


def _packet(place: str, key: str = "") -> Fields:
    """When another packet was, and in CSV which one."""
    key = key or place
    return Fields({key: f"{place}.time"}, {key: f"{place}.time", f"{place}_frame": f"{place}.frame"})


def _spread(name: str) -> Fields:
    return Fields({name: name}, {f"{name}_{part}": f"{name}.{part}" for part in ("p50", "p95", "p99", "max")})


def _fact(type_: str, meaning: str, *fields: Fields, place: str = "place", placed: bool = True) -> Fact:
    """A kind of fact; in CSV its rows begin with the packet that shows it, unless they are not `placed`."""
    meanings = (meaning, *(some.meaning for some in fields))
    fact = Fact(type_, "; ".join(filter(None, meanings)), place, {}, {}, [])
    if placed:
        fact.columns.update(time=f"{place}.time", frame=f"{place}.frame", file=f"{place}.file")
    for some in fields:
        fact.keys.update(some.keys)
        fact.columns.update(some.columns)
        fact.shown.extend(some.shown)
    return fact


def _unless_said(name: str) -> Cell:
    """A server's host, unless one of its addresses says the same."""

    def cell(fact: ServerFact, writer: Writer, _: object) -> str:
        host = getattr(fact, name)
        return writer.nothing if host is None or host in {split(one)[0] for one in fact.addresses} else str(host)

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
        "`id` is null and `name` an address while the id is unknown; `roles` are those that configurations gave "
        "it, oldest first (a removed server is missing from the last of `configurations`); `known_by` says how "
        "its id is known, and is null while it is unknown; `restarts` are its first packets after each restart, "
        "each `{frame, time}`",
        _json("id"),
        _both("name", "addresses", "roles"),
        _json(implementation={"family": "family", "releases": "releases"}),
        _csv("family", "releases", "known_by"),
        _packet("first_seen"),
        _packet("last_seen"),
        _json("known_by", "restarts"),
        _csv(restarts="restarts.time"),
        _everywhere(
            "host", "src host|source host", _unless_said, "where its last connection came from, whatever it advertises"
        ),
        place="first_seen",
        placed=False,
    ),
    "leaders": _fact(
        "Leadership",
        "from its first to its last message as leader; what arrives late because its connection was lost does not "
        "count",
        _both("term", "leader"),
        _BEGIN,
        _END,
        _csv("seconds"),
        _everywhere("ended_by", "~ended by", worded(LEADER_ENDS)),
        place="first",
    ),
    "leaderless": _fact(
        "Leaderless",
        "times in which nobody led: from the last message of one leader to the first of the next, or of the same "
        "one if servers missed it in between. `cause` says why the leader before was no longer heard, "
        "`elections` counts the rounds of votes, without pre-votes",
        _BEGIN,
        _END,
        _both("seconds", "cause", "ended_by", "elections"),
        place="first",
    ),
    "unseen_leaders": _fact(
        "UnseenLeader",
        "leaders that are known only from the answers of their followers, from the first answer to the last",
        _both("term", "leader"),
        _BEGIN,
        _END,
        place="first",
    ),
    "leader_unknown": _fact(
        "LeaderUnknown",
        "times in which no leader was heard, but there may have been one that the capture lacks. `cause` says "
        "why: `one_sender`, the capture has the messages of only one server; `unseen_leader`, one of "
        "`unseen_leaders` was answered in this time; `begun_midway`, no election was seen since the capture "
        "began; `one_place`, all packets come from or go to one server, and the others may have had a leader "
        "that this one did not hear; `voter_has_leader`, a voter refused its vote because it had a leader; "
        "`unreadable`, what the last leader sent could not be read for most of this time; `dropped`, the capture "
        "dropped packets",
        _BEGIN,
        _END,
        _both("seconds", "cause"),
        place="first",
    ),
    "elections": _fact(
        "Election",
        "rounds of votes and of pre-votes. `refused` has `{voter, reason}`; `unread` are voters whose answer was "
        "captured without the vote; `leader` is the leader that the candidate had followed, null when it had "
        "none or that is unknown; `silent_seconds` is the time from that leader's last message to the candidate "
        "until the first request for a vote, and `retransmissions` counts the segments that were sent again "
        "between the two in that time",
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
        "a server's own term, as its messages prove it; `old` is null when the server is first seen; pre-votes "
        "change no term",
        _both("server", "old", "new", "cause"),
    ),
    "rejections": _fact(
        "Rejection",
        "requests that were answered with a no",
        _both("kind", "by", "of", "term", "reason", "rejected", "last_log_index"),
    ),
    "snapshots": _fact(
        "Snapshot",
        "the snapshots that leaders sent, and what became of them",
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
        "the outcome is `ignored` when the target asked for no votes, and `failed` when it did and was not "
        "elected; `refused` has `{voter, reason}`; see [below](#transfers)",
        _both("leader", "target", "term", "outcome", "reason"),
        _json("refused"),
        _everywhere("seconds", "#took", duration),
    ),
    "configurations": _fact(
        "ConfigurationFact",
        "`servers` has `{id, address, role}`; `term` is null when only a snapshot showed it; `committed` is true "
        "when a leader that has the entry said so (`leader_commit`) or when a snapshot contains it, false when "
        "another entry was committed at this index, null when the capture does not say; `decided_at` is `{frame, "
        "time}` of the first packet that proves it, or null; `change` compares it with the last configuration "
        "before it that was not rolled back",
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
        "servers to which a configuration, the log entry at `index`, gives another address than the one before",
        _both("server", "old", "new", index="conf_index"),
    ),
    "traffic": _fact(
        "Traffic",
        "what one server sent to another; `messages` has the number of each kind by its name",
        _both("sender", "receiver"),
        _csv("message"),
        _both("messages"),
        _json("bytes"),
        place="first",
    ),
    "incompatible": _fact(
        "Incompatibility",
        "the releases of `reader` cannot decode these kinds of messages, which `writer` sent to it; `certain` is "
        "false when only some of the releases that write what `reader` wrote cannot",
        _json("writer", "reader", "messages", "consequence", "certain"),
        placed=False,
    ),
    "paths": _fact(
        "PathFact",
        "the TCP connections that one server opened to another, see [below](#paths)",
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
        "times in which a server was missing. `kind` is `down`, its process did not run; `gone`, its host acknowledged "
        "nothing; `hung`, its host acknowledged requests, but the server did not respond; `cut_off`, it ran, but its "
        "link to the leader was blocked; `unresponsive`, it did not respond, and the capture cannot show whether its "
        "process or the network failed. `ended` is null when it did not come back. `evidence` is what shows it: "
        "connections were `refused`; it `closed` all its connections; the followed process `exited`; segments were "
        "`unacknowledged`; the capture's host was `isolated` from all others; its `campaign` for votes while another "
        "server led; or only its `silence`",
        _both("server", "kind"),
        _json(**{"from": "begun.time"}),
        _csv(begun="begun.time"),
        _packet("ended"),
        _both("evidence"),
    ),
    "link_faults": _fact(
        "LinkFault",
        "times in which packets from one server to another were lost while the receiver's host was up. `kind` is "
        "`rejected`, a firewall answered with ICMP errors from the host `by`; `filtered`, connection attempts got no "
        "response; `blocked`, an established connection delivered nothing; `mtu`, large segments were lost while "
        "small ones arrived; `loss`, segments were lost at random, at a `loss_rate` from 0 to 1. `times` counts the "
        "failed attempts or lost segments, `size` is the payload of the smallest segment that was never acknowledged, "
        "and `ended` is null when the link was not seen to recover",
        _both("sender", "receiver", "kind", "times"),
        _packet("last"),
        _packet("ended"),
        _both("size", "by", "loss_rate"),
    ),
    "backlogs": _fact(
        "Backlog",
        "followers that are still behind at the end, and do not count towards fault tolerance. With the `evidence` "
        "`entries`, the lag is `entries` and `bytes`; `entries_per_second` is its trend, negative while the follower "
        "catches up, and `seconds_left` the time until it has caught up at that rate. Inside TLS `bytes` is what the "
        "follower was sent, and `usual_bytes` what another one was: `surplus`, it is sent much more; `resent`, each "
        "of `times` transfers repeats the one before; `saturated`, its connection has a permanent backlog; "
        "`snapshots`, it is sent large transfers repeatedly",
        _both("follower", "leader", "evidence", "entries", "entries_per_second", "seconds_left"),
        _both("bytes", "usual_bytes", "times"),
    ),
    "vantage": _fact("", "", _csv(server="vantage"), placed=False),
    "unreached": _fact(
        "Unreached",
        "times in which one server could not reach another. `kind` is what shows it: `refused` (RST), `unanswered` "
        "attempts to connect, segments that were `unacknowledged`, or `untaken` by a process (a window of zero), "
        "ARP requests that are `unresolved`, and ICMP errors: `unreachable`, `rejected` by a firewall, `too_big`. "
        "`address` is where it was looked for, `alive` whether anything came from its host in that time, `size` the "
        "bytes of data of the segment, `by` who sent the error, `mtu` what would pass",
        _both("sender", "receiver", "address", "kind", "times"),
        _packet("last"),
        _packet("ended"),
        _both("alive", "size", "by", "mtu"),
    ),
    "two_hosts": _fact("TwoHosts", "hosts that spoke as one server at the same time", _both("server", "hosts")),
    "replication": _fact(
        "ReplicationFact",
        "for each leader and follower, all terms together, see [below](#replication)",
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
        "from the first rejection until the follower had everything that the leader had when their logs matched; "
        "`matched` is the index at which they matched, and `behind` the number of entries from there to the end "
        "of the leader's log, null when that was not seen",
        _both("leader", "follower", "term", "rejections", "matched", "behind", "snapshot", "seconds"),
        _packet("finished"),
    ),
    "truncations": _fact(
        "Truncation",
        "entries that a follower was known to have, and that it replaced by others from its leader",
        _json("follower"),
        _both("leader"),
        _csv("follower"),
        _both("term", "first_index"),
        _everywhere("entries", "#entries", count),
    ),
    "silences": _fact(
        "Silence",
        "times of two seconds or more in which a follower answered nothing although its leader went on to send "
        "to it; from the first request without an answer until the follower was heard again, `ended`, or until "
        "the last request if it was not",
        _json("follower"),
        _both("leader"),
        _csv("follower"),
        _both("term", "seconds"),
        _packet("ended"),
    ),
    "writes": _fact(
        "Written",
        "what leaders replicated of each table and index of a database, in the first `of_entries` entries that change "
        "one, see [Databases](../databases.md). `table` is null when the capture does not name it; then "
        "`likely_table` is what it probably is, if anything says that. `page` is the topmost page that is known of it; "
        "`kind` is `table`, `index` or `other`; `changed_bytes` is how many of the `bytes` were other than before; "
        "`row` and `row_entries` are there with `--values`: the row that was written most often, by the first text in "
        "it, and in how many entries",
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
"""By the name that a kind of fact has in the analysis, in JSON and in CSV; in the order of JSON."""
SEALED = (
    _estimated("SealedPeer", "address", "connections", "short_connections", records="sent", bytes="sent_bytes"),
    _estimated("SealedLeader", "leader", answered="rounds"),
    _estimated("SealedBurst", "records", "bytes", "looks_like", src="sender", dst="receiver"),
    _estimated("SealedSilence", "server"),
)
"""What is estimated of servers inside TLS, which is not in CSV."""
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
"""The facts that an estimated cluster has too. Their tables in CSV end with the column `estimate`."""
UNREADABLE = ("term", "elections", "last_seen", "last_seen_frame")
"""Keys and columns that are empty for an estimated cluster, because only Raft messages show them."""
TABLES: dict[str, Columns] = {
    name: fact.columns | ({"estimate": "estimated"} if name in ESTIMATED else {})
    for name, fact in FACTS.items()
    if fact.columns
}
"""The tables of CSV and their columns; those of clusters have the number of the cluster before them."""
