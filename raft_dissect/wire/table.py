"""The wire table: every structure of the C-Raft protocol, field by field, in each release's layout.

This is the single source for the name, size and meaning of each field. The codecs (`codec`, `handshake`,
`configuration`), the Scapy layers, the Wireshark dissector and the field reference are derived from it. All integers
are little-endian and unsigned.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

Kind = Literal[
    "uint",
    "boolean",
    "bits",
    "count",
    "length",
    "unused",
    "entries",
    "configuration",
    "address",
    "text",
    "blob",
    "parameters",
    "parameters32",
    "rows",
    "rows_before_error",
    "list",
]
"""How the bytes of a field are interpreted.

- `uint`: an integer. `boolean`: an integer, true if not zero. `bits`: one boolean per named bit.
- `count`: the number of entries or servers that follow. `length`: the size of another part.
- `unused`: bytes that the protocol does not use, which may contain uninitialized memory of the sender.
- `entries`: 16 bytes per entry. `configuration`, `address`: variable-size structures.

The remaining kinds belong to dqlite's client protocol; see `client_table`.
"""

Dialect = Literal["canonical", "cowsql"]


class Releases(NamedTuple):
    """Consecutive releases of one lineage."""

    lineage: str
    first: str
    last: str

    def __str__(self) -> str:
        return f"{self.lineage} {self.first}..{self.last}"


class Layout(NamedTuple):
    """One version of the wire format, and the releases that write it."""

    label: str
    dialect: Dialect
    """Which of the two preamble formats the layout uses. cowsql/raft before v0.20.0 uses that of canonical/raft."""
    releases: tuple[Releases, ...]
    change: str
    """The difference from the previous layout."""
    zeroed: Literal["nothing", "trailers", "all"] = "nothing"
    """Which unused bytes are written as zero. The others contain uninitialized memory."""


class Field(NamedTuple):
    """One field of a structure, in wire order."""

    name: str
    size: int
    """Size in bytes; 0 for a variable-size field, whose `meaning` explains its size."""
    meaning: str
    kind: Kind = "uint"
    bits: tuple[str, ...] = ()
    """For `bits`, the name of each bit, starting with bit 0."""
    items: tuple[Field, ...] = ()
    """For `list`: the fields of each item."""


class Form(NamedTuple):
    """One variant of a message header: the layouts that use it, their version byte, and the header fields."""

    layouts: tuple[str, ...]
    version: int
    fields: tuple[Field, ...]


class MessageType(NamedTuple):
    """One RPC message type: its number in the preamble, its name, and its header forms, oldest first."""

    number: int
    name: str
    meaning: str
    forms: tuple[Form, ...]
    payload: str = ""
    """A description of the payload; empty if there is none."""


_C, _W, _D = "canonical/raft", "cowsql/raft", "dqlite"
NOT_RELEASED = "after v1.18.6"
"""Placeholder for dqlite's next release, which hardens message decoding and has no version number yet."""
LAYOUTS: tuple[Layout, ...] = (
    Layout("c-0.9.0", "canonical", (Releases(_C, "v0.9.0", "v0.9.14"),), "the first layout; no TimeoutNow"),
    Layout(
        "c-0.9.15",
        "canonical",
        (Releases(_C, "v0.9.15", "v0.9.20"),),
        "adds TimeoutNow, and disrupt_leader in RequestVote",
    ),
    Layout(
        "c-0.9.21",
        "canonical",
        (Releases(_C, "v0.9.21", "v0.11.2"),),
        "RequestVote has flags: disrupt_leader, pre_vote",
    ),
    Layout(
        "c-0.11.3",
        "canonical",
        (Releases(_C, "v0.11.3", "v0.17.1"),),
        "RequestVoteResult has flags: pre_vote",
    ),
    Layout(
        "c-0.18.0",
        "canonical",
        (
            Releases(_C, "v0.18.0", "v0.18.1"),
            Releases(_D, "v1.16.3", "v1.18.6"),
            Releases(_W, "v0.17.2", "v0.17.3"),
        ),
        "AppendEntriesResult has features",
    ),
    Layout(
        "c-main",
        "canonical",
        (Releases(_D, NOT_RELEASED, "main"),),
        "InstallSnapshot has no trailer; also in 1.17 releases after v1.17.3",
    ),
    Layout(
        "w-0.17.4",
        "canonical",
        (Releases(_W, "v0.17.4", "v0.19.1"),),
        "c-0.18.0 with zeroed trailers",
        "trailers",
    ),
    Layout(
        "w-0.20.0",
        "cowsql",
        (Releases(_W, "v0.20.0", "v0.22.0"),),
        "version byte; 16-bit features and capacity in both results",
        "trailers",
    ),
    Layout("w-0.22.1", "cowsql", (Releases(_W, "v0.22.1", "main"),), "all unused bytes are zero", "all"),
)

PREAMBLE: tuple[Field, ...] = (
    Field("type", 1, "message type"),
    Field("reserved1", 1, "always 0", "unused"),
    Field("version", 1, "header version; 0 in the canonical dialect, whose type has 64 bits"),
    Field("reserved2", 5, "always 0", "unused"),
    Field("header_length", 8, "header size in bytes", "length"),
)

ENTRY: tuple[Field, ...] = (
    Field("term", 8, "term in which the leader created the entry"),
    Field("type", 1, "1 command, 2 barrier, 3 configuration change"),
    Field("unused", 3, "uninitialized before cowsql/raft v0.22.1", "unused"),
    Field("size", 4, "size of the entry's data in bytes", "length"),
)

CONFIGURATION: tuple[Field, ...] = (
    Field("format", 1, "always 1"),
    Field("n_servers", 8, "number of servers", "count"),
)

SERVER: tuple[Field, ...] = (
    Field("id", 8, "server id, never 0"),
    Field("address", 0, "NUL-terminated text", "address"),
    Field("role", 1, "0 standby (replicates, no vote), 1 voter, 2 spare (neither)"),
)

RAFT_HANDSHAKE: tuple[Field, ...] = (
    Field("protocol", 8, "always 1"),
    Field("id", 8, "the connecting server's id"),
    Field(
        "address_length",
        8,
        "padded address size in bytes, a multiple of 8",
        "length",
    ),
    Field(
        "address",
        0,
        "advertised address, NUL, padding (uninitialized before cowsql/raft v0.22.1)",
        "address",
    ),
)

DQLITE_HANDSHAKE: tuple[Field, ...] = (
    Field("protocol", 8, "1, or 0x86104dd760433fe5 from dqlite v1.0.0..v1.5.0"),
    Field("words", 4, "size of id and address in 8-byte words", "length"),
    Field("type", 1, "11, CONNECT"),
    Field("schema", 1, "0; uninitialized before dqlite v1.12.0"),
    Field("extra", 2, "0; uninitialized before dqlite v1.12.0"),
    Field("id", 8, "the connecting server's id"),
    Field(
        "address",
        0,
        "advertised address, NUL, zero padding to a multiple of 8",
        "address",
    ),
)

DQLITE_PROTOCOL = 1
DQLITE_PROTOCOL_LEGACY = 0x86104DD760433FE5
DQLITE_CONNECT = 11
DQLITE_REQUESTS: dict[int, str] = {
    0: "LEADER",
    1: "CLIENT",
    2: "HEARTBEAT",
    3: "OPEN",
    4: "PREPARE",
    5: "EXEC",
    6: "QUERY",
    7: "FINALIZE",
    8: "EXEC_SQL",
    9: "QUERY_SQL",
    10: "INTERRUPT",
    11: "CONNECT",
    12: "ADD",
    13: "PROMOTE_OR_ASSIGN",
    14: "REMOVE",
    15: "DUMP",
    16: "CLUSTER",
    17: "TRANSFER",
    18: "DESCRIBE",
    19: "WEIGHT",
}
"""Request types of dqlite's client protocol, which shares the port; only CONNECT starts Raft traffic."""

HTTP_UPGRADE_RESPONSE = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: dqlite\r\n\r\n"
"""go-dqlite's response when the embedding daemon upgrades an HTTP connection to the dqlite protocol."""

ENTRY_TYPES: dict[int, str] = {1: "command", 2: "barrier", 3: "change"}
ROLES: dict[int, str] = {0: "standby", 1: "voter", 2: "spare"}
COMMAND, BARRIER, CHANGE = 1, 2, 3
STANDBY, VOTER, SPARE = 0, 1, 2
CONFIGURATION_FORMAT = 1
RAFT_PROTOCOL = 1

_SINCE_VERSION_BYTE = ("w-0.20.0", "w-0.22.1")
_ALL = tuple(layout.label for layout in LAYOUTS)


def _layouts(first: str, last: str) -> tuple[str, ...]:
    return _ALL[_ALL.index(first) : _ALL.index(last) + 1]


_TERM = Field("term", 8, "the sender's current term")
_UNUSED_TRAILER = Field("trailer", 8, "ignored; uninitialized in canonical releases", "unused")

_REQUEST_VOTE = (
    Field("term", 8, "the candidate's term; in a pre-vote, its current term + 1"),
    Field("candidate_id", 8, "the candidate's id"),
    Field("last_log_index", 8, "the candidate's last log index (last persisted, since v0.18.0)"),
    Field("last_log_term", 8, "term of that entry"),
)
_REQUEST_VOTE_FLAGS = Field(
    "flags",
    8,
    "disrupt_leader: a leadership transfer, so voters respond even if they have a leader; "
    "pre_vote: a trial vote that changes no term",
    "bits",
    ("disrupt_leader", "pre_vote"),
)
_REQUEST_VOTE_RESULT = (
    Field("term", 8, "the voter's term; in a pre-vote since v0.14.0, the request's term"),
    Field("vote_granted", 8, "1 if the vote is granted", "boolean"),
)
_VOTE_RESULT_FLAGS = "pre_vote: the result of a pre-vote"
_APPEND_RESULT = (
    _TERM,
    Field("rejected", 8, "0 on success, otherwise the rejected index"),
    Field("last_log_index", 8, "the follower's last stored index; on rejection, a hint"),
)
_FEATURES = "bit 0: capacity is valid; 0 in canonical releases"
_CAPACITY = "free preallocated log space in KiB, modulo 65536"
_APPEND_ENTRIES = (
    Field("term", 8, "the leader's term"),
    Field("prev_log_index", 8, "index of the entry preceding the new ones"),
    Field("prev_log_term", 8, "term of that entry"),
    Field("leader_commit", 8, "the leader's commit index"),
    Field("n_entries", 8, "number of entries; 0 in a heartbeat", "count"),
    Field("entries", 0, "16 bytes per entry", "entries"),
    _UNUSED_TRAILER,
)
_INSTALL_SNAPSHOT = (
    Field("term", 8, "the leader's term"),
    Field("last_index", 8, "last log index in the snapshot"),
    Field("last_term", 8, "term of that entry"),
    Field("conf_index", 8, "log index of the configuration"),
    Field("conf_length", 8, "padded configuration size in bytes", "length"),
    Field("configuration", 0, "conf_length bytes", "configuration"),
    Field("data_length", 8, "snapshot size in bytes", "length"),
)

MESSAGES: tuple[MessageType, ...] = (
    MessageType(
        1,
        "AppendEntries",
        "the leader replicates entries or sends a heartbeat",
        (Form(_ALL, 0, _APPEND_ENTRIES),),
        "the entries' data, concatenated without padding",
    ),
    MessageType(
        2,
        "AppendEntriesResult",
        "the response to AppendEntries and InstallSnapshot",
        (
            Form(_layouts("c-0.9.0", "c-0.11.3"), 0, _APPEND_RESULT),
            Form(_layouts("c-0.18.0", "w-0.17.4"), 0, (*_APPEND_RESULT, Field("features", 8, _FEATURES))),
            Form(
                _SINCE_VERSION_BYTE,
                2,
                (
                    *_APPEND_RESULT,
                    Field("features", 2, _FEATURES),
                    Field("capacity", 2, _CAPACITY),
                    Field("reserved", 4, "always 0", "unused"),
                ),
            ),
        ),
    ),
    MessageType(
        3,
        "RequestVote",
        "a candidate requests a vote",
        (
            Form(("c-0.9.0",), 0, _REQUEST_VOTE),
            Form(
                ("c-0.9.15",),
                0,
                (*_REQUEST_VOTE, Field("disrupt_leader", 8, "1 in a leadership transfer", "boolean")),
            ),
            Form(_layouts("c-0.9.21", "w-0.17.4"), 0, (*_REQUEST_VOTE, _REQUEST_VOTE_FLAGS)),
            Form(_SINCE_VERSION_BYTE, 2, (*_REQUEST_VOTE, _REQUEST_VOTE_FLAGS)),
        ),
    ),
    MessageType(
        4,
        "RequestVoteResult",
        "the response to RequestVote",
        (
            Form(_layouts("c-0.9.0", "c-0.9.21"), 0, _REQUEST_VOTE_RESULT),
            Form(
                _layouts("c-0.11.3", "w-0.17.4"),
                0,
                (*_REQUEST_VOTE_RESULT, Field("flags", 8, _VOTE_RESULT_FLAGS, "bits", ("pre_vote",))),
            ),
            Form(
                _SINCE_VERSION_BYTE,
                2,
                (
                    *_REQUEST_VOTE_RESULT,
                    Field("flags", 1, _VOTE_RESULT_FLAGS, "bits", ("pre_vote",)),
                    Field("reserved1", 1, "always 0", "unused"),
                    Field("features", 2, _FEATURES),
                    Field("capacity", 2, _CAPACITY),
                    Field("reserved2", 2, "always 0", "unused"),
                ),
            ),
        ),
    ),
    MessageType(
        5,
        "InstallSnapshot",
        "the leader sends a whole snapshot in one message",
        (
            Form(("c-main",), 0, _INSTALL_SNAPSHOT),
            Form(tuple(label for label in _ALL if label != "c-main"), 0, (*_INSTALL_SNAPSHOT, _UNUSED_TRAILER)),
        ),
        "the uncompressed snapshot",
    ),
    MessageType(
        6,
        "TimeoutNow",
        "a leadership transfer: the receiver starts an election immediately",
        (
            Form(
                _layouts("c-0.9.15", "w-0.22.1"),
                0,
                (
                    Field("term", 8, "the leader's term"),
                    Field("last_log_index", 8, "the leader's last log index"),
                    Field("last_log_term", 8, "term of that entry"),
                ),
            ),
        ),
    ),
    *(
        MessageType(number, name, "reserved in dqlite main, encoded by no release; layout unknown", ())
        for number, name in (
            (7, "Signature"),
            (8, "SignatureResult"),
            (9, "InstallSnapshotResult"),
            (10, "Mv"),
            (11, "MvResult"),
            (12, "Cp"),
            (13, "CpResult"),
        )
    ),
)

MESSAGE_NAMES: dict[int, str] = {message.number: message.name for message in MESSAGES}
MESSAGE_NUMBERS: dict[str, int] = {message.name: message.number for message in MESSAGES}
RESERVED: frozenset[int] = frozenset(message.number for message in MESSAGES if not message.forms)
VERSIONS: frozenset[int] = frozenset(form.version for message in MESSAGES for form in message.forms)
"""The values of the version byte that known releases send."""
APPEND_ENTRIES = 1
APPEND_ENTRIES_RESULT = 2
REQUEST_VOTE = 3
REQUEST_VOTE_RESULT = 4
INSTALL_SNAPSHOT = 5
TIMEOUT_NOW = 6

HANDSHAKE_ADDRESS_AT = 24
"""Offset of the address in either kind of handshake."""
PREAMBLE_LENGTH = sum(field.size for field in PREAMBLE)
ENTRY_LENGTH = sum(field.size for field in ENTRY)
MAX_HEADER_LENGTH = 16 * 1024 * 1024
"""The maximum header size that raft-dissect accepts, in bytes.

This is four times the 4 MiB limit on dqlite's main branch. Earlier decoders have no limit.
"""
MAX_RAFT_HEADER, MAX_RAFT_PAYLOAD = 4 * 1024 * 1024, 500 * 1024 * 1024
"""The size limits in bytes that receivers enforce in dqlite after v1.17.3 and v1.18.6.

A receiver closes the connection if a message exceeds either limit.
"""
