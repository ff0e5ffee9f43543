"""The table of docs/limits.md. Its values are read from the constants that enforce them."""

from __future__ import annotations

from pkgutil import resolve_name
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


def _size(value: int) -> str:
    shift, unit = next(
        pair for pair in ((30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "B")) if value % (1 << pair[0]) == 0
    )
    return f"{value >> shift:,} {unit}"


def _count(value: int) -> str:
    return f"{value:,}"


def _words(value: int) -> str:
    return _size(8 * value)


def _seconds(nanoseconds: int) -> str:
    return f"{nanoseconds // 10**9} s"


def _years(nanoseconds: int) -> str:
    return f"{nanoseconds // (10**9 * 86400 * 365)} years"


class Limit(NamedTuple):
    subject: str
    constant: str
    """`module:NAME`, below `raft_dissect`."""
    format: Callable[[int], str]
    beyond: str
    """What happens to input that exceeds it."""


_DAMAGED = "reported as damage and skipped; exit code 3"
_DECOMPRESS = "refused with exit code 3; decompress the file first"
_REFUSED = "refused with exit code 3"
_GAP = "`limit` diagnostic; the missing bytes become a gap"
_NO_TEXT = "further statements are listed without their text"
_MERGED = "the groups that took least time are merged into one"
_EARLY = "they are printed early, possibly out of order"

LIMITS = {
    "Capture files": (
        Limit(
            "packet in a pcap file, unless its snaplen is larger", "capture.records:MIN_LARGEST_RECORD", _size, _DAMAGED
        ),
        Limit("pcap record or pcapng block", "capture.records:LARGEST_RECORD", _size, _DAMAGED),
        Limit("interfaces in a pcapng section", "capture.pcapng_blocks:MAX_INTERFACES", _count, _DAMAGED),
        Limit("timestamp, before or after 1970", "capture.pcapng:_LARGEST_TIME", _years, _DAMAGED),
        Limit(
            "records examined to recover from damage",
            "capture.recovery:MAX_STEPS",
            _count,
            "the rest of the file is skipped; exit code 3",
        ),
        Limit("memory to decompress xz (`xz -9` needs 65 MiB)", "capture.compression:_XZ_MEMORY", _size, _DECOMPRESS),
        Limit("zstd window (enough for `--ultra -22`)", "capture.compression:_ZSTD_WINDOW", _size, _DECOMPRESS),
    ),
    "Packets and streams": (
        Limit(
            "nested IP and tunnel headers",
            "streams.segments:_MAX_NESTING",
            _count,
            "`report` counts the packet as nested too deeply",
        ),
        Limit(
            "IP fragments that await reassembly",
            "streams.fragments:MAX_HELD",
            _size,
            "`limit` diagnostic; the oldest are dropped",
        ),
        Limit(
            "wait for a missing IP fragment",
            "streams.fragments:TIMEOUT_NS",
            _seconds,
            "`report` counts the fragments as skipped",
        ),
        Limit("out-of-order data of one TCP stream", "streams.reassembly:MAX_PENDING", _size, _GAP),
        Limit("out-of-order data of all TCP streams", "streams.engine:MAX_HELD", _size, _GAP),
        Limit(
            "concurrent TCP connections",
            "streams.engine:MAX_CONNECTIONS",
            _count,
            "`limit` diagnostic; idle connections are forgotten",
        ),
    ),
    "Raft": (
        Limit(
            "HTTP header before a handshake",
            "wire.handshake:MAX_HTTP_HEAD",
            _size,
            "the connection is counted as not Raft",
        ),
        Limit("address in a handshake", "wire.handshake:_MAX_ADDRESS", _size, "the connection is counted as not Raft"),
        Limit(
            "message header (current dqlite accepts 4 MiB)",
            "wire.table:MAX_HEADER_LENGTH",
            _size,
            "`malformed` diagnostic; decoding resumes at the next message",
        ),
        Limit(
            "message header directly after a gap",
            "streams.plausibility:MAX_SOUGHT_HEADER",
            _size,
            "the message counts as part of the gap",
        ),
        Limit(
            "configuration entries of one message",
            "streams.payload:MAX_CHANGE",
            _size,
            "the configuration is not decoded",
        ),
        Limit(
            "payload kept by `keep_payload` in Python",
            "streams.payload:MAX_KEPT",
            _size,
            "`payload` is `None`; `Dissection` takes `largest_payload`",
        ),
    ),
    "Member lists": (
        Limit("file of `--members`", "capture.member_files:MAX_BYTES", _size, "refused"),
        Limit("list in a Cluster response", "streams.member_lists:_MAX_WORDS", _words, "the list is not used"),
    ),
    "Data directories": (
        Limit("folders searched", "disk.sources:_MAX_SEARCHED_FOLDERS", _count, _REFUSED),
        Limit("summaries of an input's files", "disk.sources:_MAX_RETAINED_BYTES", _size, _REFUSED),
        Limit("segment file", "disk.segments:_MAX_FILE_BYTES", _size, "no start is predicted"),
    ),
    "SQL of clients": (
        Limit("request that a finding quotes", "observed.client_activity:MAX_TEXT", _size, "the rest is not read"),
        Limit(
            "runs of failures, and long waits, per server",
            "observed.client_activity:MAX_RUNS",
            _count,
            "the oldest are no longer reported",
        ),
        Limit("error messages per group of `--top`", "clients.groups:MAX_ERRORS", _count, "counted as `other errors`"),
        Limit(
            "request or response",
            "wire.client_table:MAX_BODY",
            _size,
            "`limit` diagnostic; the statement is listed, the rest is not read",
        ),
        Limit("values in a message (SQLite's maximum)", "wire.client_codec:MAX_ITEMS", _count, "treated as malformed"),
        Limit("columns of a row (SQLite's maximum)", "wire.client_rows:MAX_COLUMNS", _count, "treated as malformed"),
        Limit("characters of a statement without its values", "clients.normal:MAX_NORMAL", _count, "cut with `...`"),
        Limit(
            "statements in one request",
            "clients.normal:MAX_STATEMENTS",
            _count,
            "of the rest, only the last is classified",
        ),
        Limit(
            "characters of an error message",
            "clients.errors:MAX_MESSAGE",
            _count,
            "only its start and end are examined",
        ),
        Limit("prepared statements per connection", "clients.follower:MAX_PREPARED", _count, _NO_TEXT),
        Limit("their texts together", "clients.follower:MAX_PREPARED_TEXT", _size, _NO_TEXT),
        Limit("groups of `--top`", "clients.groups:_MAX_GROUPS", _count, _MERGED),
        Limit("their texts together", "clients.groups:MAX_GROUP_TEXT", _size, _MERGED),
        Limit("statements held back for ordering", "clients.tracker:MAX_WAITING", _count, _EARLY),
        Limit("their size together", "clients.tracker:MAX_WAITING_BYTES", _size, _EARLY),
    ),
    "Databases": (
        Limit("databases in a snapshot", "content.payloads:MAX_DATABASES", _count, "the snapshot counts as missing"),
        Limit("name of a database", "content.payloads:MAX_NAME", _size, "the snapshot or entry counts as missing"),
        Limit(
            "depth of a b-tree (SQLite's maximum is 20)",
            "content.trees:MAX_DEPTH",
            _count,
            "the page is not attributed to a table",
        ),
    ),
    "`anonymize`": (
        Limit("nested headers", "anonymous.packets:_MAX_HEADERS", _count, "the rest of the packet is zeroed"),
        Limit(
            "out-of-order data of all TCP streams",
            "anonymous.positions:_MAX_PENDING",
            _size,
            "the missing bytes become a gap",
        ),
    ),
    "Live capture": (
        Limit(
            "interfaces that match patterns",
            "capture.interfaces.kernel_filter:MAX_INTERFACES",
            _count,
            "the others are not captured",
        ),
        Limit(
            "ports in the kernel's filter",
            "capture.interfaces.kernel_filter:MAX_PORTS",
            _count,
            "all TCP is captured, and `--write` keeps it",
        ),
        Limit(
            "packets and plaintext that wait to be matched",
            "tls.plaintext_merger:MAX_QUEUED",
            _size,
            "the oldest are analyzed early, perhaps without their TCP timing",
        ),
    ),
    "TLS": (
        Limit(
            "concurrent decrypted connections",
            "tls.decryption:MAX_CONNECTIONS",
            _count,
            "older connections are forgotten",
        ),
        Limit(
            "data decrypted by one tshark process",
            "tls.decryption:MAX_SENT_BYTES",
            _size,
            "tshark is restarted; open connections are no longer decrypted, with a diagnostic",
        ),
        Limit(
            "concurrent connections without keys",
            "tls.estimates.traffic:MAX_CONNECTIONS",
            _count,
            "finished and old connections are forgotten",
        ),
        Limit(
            "pairs of hosts without keys",
            "tls.estimates.traffic:MAX_LINKS",
            _count,
            "further records are only counted (`dropped_records`)",
        ),
    ),
    "Analysis": (
        Limit(
            "TCP events per pair of servers",
            "cluster.network.paths:MAX_EVENTS",
            _count,
            "the first and the latest are kept; counts stay exact",
        ),
        Limit(
            "unreachable periods per pair of servers",
            "cluster.network.reach:MAX_TIMES",
            _count,
            'the latest are kept; counts say "at least"',
        ),
        Limit(
            "observed pairs of host and address",
            "observed.observations:MAX_ROUTES",
            _count,
            "the least recently used are forgotten",
        ),
        Limit(
            "periods of activity per pair",
            "observed.activity:MAX_INTERVALS",
            _count,
            "the oldest are merged; their pauses are no longer evidence",
        ),
        Limit("diagnostics in a report", "results.model:MAX_DIAGNOSTICS", _count, "later ones are only counted"),
        Limit("findings of an audit", "audit.judge:_MAX_FINDINGS", _count, "later ones are only counted"),
        Limit(
            "terms that the audit remembers",
            "util.bounded:MAX_TERMS",
            _count,
            "rules that need an older one are not evaluated",
        ),
        Limit(
            "log entries that the audit remembers",
            "audit.knowledge.log:_MAX_CAPACITY",
            _count,
            "rules that need an older one are not evaluated",
        ),
    ),
    "Output": (
        Limit("characters of a captured text", "util.escape:_LONGEST", _count, "cut with `...`, except in JSON"),
        Limit(
            "rows of a table in HTML",
            "report.html.tables:_MAX_ROWS",
            _count,
            "the rest is counted; JSON and CSV have all",
        ),
        Limit(
            "messages in the HTML ladder",
            "report.html.excerpt:MAX_MESSAGES",
            _count,
            "choose a period with `--ladder-from`",
        ),
        Limit("clusters in the metrics", "live.metrics.known:MAX_CLUSTERS", _count, "the others have no series"),
        Limit(
            "servers per cluster in the metrics", "live.metrics.known:MAX_SERVERS", _count, "the others have no series"
        ),
        Limit(
            "concurrent connections to `--metrics`",
            "live.metrics.endpoint:_MAX_CONNECTIONS",
            _count,
            "further ones are closed",
        ),
        Limit("Scapy layers per segment", "layers.base:MAX_CHAIN", _count, "the rest stays raw bytes"),
        Limit("entries or servers per Scapy layer", "layers.fields:MAX_ELEMENTS", _count, "the rest stays raw bytes"),
    ),
}


def limit_rows() -> Iterator[tuple[str, str, str]]:
    for area, limits in LIMITS.items():
        yield f"**{area}**", "", ""
        previous = None
        for limit in limits:
            value = limit.format(resolve_name(f"raft_dissect.{limit.constant}"))
            yield limit.subject, value, "as above" if limit.beyond == previous else limit.beyond
            previous = limit.beyond
