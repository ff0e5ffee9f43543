"""The table of dqlite's client protocol: every request and every response, field by field.

The codec (`client_codec`), the Scapy layers, the Wireshark dissector and the field reference are derived from it. A
client sends a protocol version word; then requests and responses alternate, each with a header and a body. Integers are
little-endian, and variable-size fields are zero-padded to a multiple of 8 bytes:

- `text`: NUL-terminated bytes.
- `blob`: an 8-byte size, then the bytes.
- `list`: an 8-byte count, then the fields of each item.
- `parameters`: a 1-byte count, one type byte per parameter, then the values. `parameters32` has a 4-byte count.
- `rows`: for each row, a 4-bit type per column (low nibble first), then the values. The preceding list of names gives
  the number of columns. A word from `ROWS_ENDS` ends the rows.
- `rows_before_error`: rows without an end marker. They end at the error code, i.e. the last word that contains a NUL,
  not counting the final word of the body.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from raft_dissect.wire.table import DQLITE_REQUESTS, Field


class ClientForm(NamedTuple):
    """One possible layout of a message body."""

    fields: tuple[Field, ...]
    schema: int = 0
    """The schema byte of the header."""
    legacy: bool = False
    """Whether the form is used only with the legacy protocol version of dqlite before 1.6."""


class ClientMessageType(NamedTuple):
    """One request or response type, with the possible forms of its body.

    If several forms have the same schema, the first one that consumes the whole body applies.
    """

    number: int
    name: str
    meaning: str
    forms: tuple[ClientForm, ...]
    answer: str = ""
    """For a request, the name of the response that indicates success."""


CLIENT_HEAD: tuple[Field, ...] = (
    Field("words", 4, "body size in 8-byte words", "length"),
    Field("type", 1, "request or response type"),
    Field("schema", 1, "version of the body's format"),
    Field("extra", 2, "always 0", "unused"),
)

VALUE_TYPES: dict[int, str] = {
    1: "integer",
    2: "float",
    3: "text",
    4: "blob",
    5: "null",
    9: "unix time",
    10: "ISO 8601",
    11: "boolean",
}
"""Types of parameters and columns. `text`, `blob` and `ISO 8601` have a variable size; all others take 8 bytes."""

MAX_BODY = 16 << 20
"""Maximum number of body bytes that are read. A longer body produces a diagnostic. The protocol itself has no limit."""

ROWS_DONE, ROWS_GO_ON = 0xFFFFFFFFFFFFFFFF, 0xEEEEEEEEEEEEEEEE
ROWS_ENDS: dict[int, str] = {ROWS_DONE: "done", ROWS_GO_ON: "more rows follow in another response"}

ROLES: dict[int, Literal["voter", "standby", "spare"]] = {0: "voter", 1: "standby", 2: "spare"}
"""Server roles. Their numbers differ from those in Raft configurations."""

FAILURES: dict[int, str] = {
    1: "error",
    5: "database is locked",
    9: "interrupted",
    19: "constraint failed",
    1001: "protocol error",
    1002: "not found",
    1005: "parse error",
    10250: "not leader",
    10506: "leadership lost",
}
"""Descriptions of FAILURE codes: SQLite's result codes, and dqlite's own from 1001 on."""
BUSY, NOT_LEADER, LEADERSHIP_LOST = 5, 10250, 10506
CONSTRAINT_TRIGGER = 1811
"""The result code of RAISE() in a trigger. The accompanying error message is arbitrary text."""
_OWN_CODES = range(1001, 1024)


def primary_code(code: int) -> int:
    """Return SQLite's primary result code (the low byte of an extended code).

    dqlite's own codes are returned unchanged.
    """
    return code if code in _OWN_CODES else code & 0xFF


_DATABASE = Field("database", 8, "database id on this connection, from DB")
_OF_STATEMENT = (
    Field("database", 4, "database id on this connection, from DB"),
    Field("statement", 4, "prepared statement id, from STMT"),
)
_SQL = Field("sql", 0, "SQL text of one or more statements", "text")
_PARAMETERS = Field("parameters", 0, "parameter values; omitted if there are none", "parameters")
_PARAMETERS32 = _PARAMETERS._replace(kind="parameters32")
_ID = Field("id", 8, "the server's id")
_ADDRESS = Field("address", 0, "the server's address", "text")
_ROLE = Field("role", 8, ", ".join(f"{number} {name}" for number, name in ROLES.items()))


def _with_parameters(*fields: Field) -> tuple[ClientForm, ...]:
    return (
        ClientForm((*fields, _PARAMETERS)),
        ClientForm(fields),
        ClientForm((*fields, _PARAMETERS32), schema=1),
        ClientForm(fields, schema=1),
    )


def _request(number: int, meaning: str, answer: str, *forms: ClientForm) -> ClientMessageType:
    return ClientMessageType(number, DQLITE_REQUESTS[number], meaning, forms, answer)


REQUESTS: tuple[ClientMessageType, ...] = (
    _request(0, "gets the leader", "SERVER", ClientForm((Field("unused", 8, "any value", "unused"),))),
    _request(1, "registers the client", "WELCOME", ClientForm((Field("id", 8, "the client's id"),))),
    _request(
        3,
        "opens or creates a database",
        "DB",
        ClientForm(
            (
                Field("filename", 0, "database name", "text"),
                Field("flags", 8, "flags of SQLite's sqlite3_open_v2; not used"),
                Field("vfs", 0, "not used", "text"),
            )
        ),
    ),
    _request(4, "prepares a statement", "STMT", ClientForm((_DATABASE, _SQL)), ClientForm((_DATABASE, _SQL), schema=1)),
    _request(5, "executes a prepared statement", "RESULT", *_with_parameters(*_OF_STATEMENT)),
    _request(6, "runs a prepared query", "ROWS", *_with_parameters(*_OF_STATEMENT)),
    _request(7, "frees a prepared statement", "EMPTY", ClientForm(_OF_STATEMENT)),
    _request(8, "executes SQL statements", "RESULT", *_with_parameters(_DATABASE, _SQL)),
    _request(9, "runs a query", "ROWS", *_with_parameters(_DATABASE, _SQL)),
    _request(10, "aborts the current query; one response answers both", "EMPTY", ClientForm((_DATABASE,))),
    _request(12, "adds a spare server", "EMPTY", ClientForm((_ID, _ADDRESS))),
    _request(
        13,
        "assigns a role; always voter before dqlite 1.3",
        "EMPTY",
        ClientForm((_ID, _ROLE)),
        ClientForm((_ID,)),
    ),
    _request(14, "removes a server", "EMPTY", ClientForm((_ID,))),
    _request(15, "gets a database's files", "FILES", ClientForm((Field("filename", 0, "database name", "text"),))),
    _request(
        16,
        "lists the servers",
        "SERVERS",
        ClientForm((Field("format", 8, "0 without roles, 1 with them"),)),
    ),
    _request(17, "transfers leadership", "EMPTY", ClientForm((_ID,))),
    _request(18, "gets the server's metadata", "METADATA", ClientForm((Field("format", 8, "always 0"),))),
    _request(19, "sets the server's weight", "EMPTY", ClientForm((Field("weight", 8, "the server's weight"),))),
)

_CODE = Field("code", 8, "SQLite's code, or dqlite's own from 1001 on")
_MESSAGE = Field("message", 0, "error message", "text")
_SERVER_ITEMS = (_ID, _ADDRESS)
_COLUMNS = Field("columns", 0, "column names", "list", items=(Field("column", 0, "name of a column", "text"),))

RESPONSES: tuple[ClientMessageType, ...] = (
    ClientMessageType(
        0,
        "FAILURE",
        "the request failed",
        (
            ClientForm((_CODE, _MESSAGE)),
            ClientForm((Field("stray", 8, "remnant of an aborted response (dqlite 1.11.1)"), _CODE, _MESSAGE)),
            # If a query fails midway, dqlite appends the error to the response that it has already started.
            ClientForm((_COLUMNS, Field("rows", 0, "rows before the error", "rows_before_error"), _CODE, _MESSAGE)),
        ),
    ),
    ClientMessageType(
        1,
        "SERVER",
        "the leader; id 0 if unknown",
        (ClientForm((_ID, _ADDRESS)), ClientForm((_ADDRESS,), legacy=True)),
    ),
    ClientMessageType(
        2, "WELCOME", "the client is registered", (ClientForm((Field("heartbeat_timeout", 8, "milliseconds"),)),)
    ),
    ClientMessageType(
        3,
        "SERVERS",
        "the cluster's members",
        (
            ClientForm(
                (Field("servers", 0, "id, address and role of each server", "list", items=(*_SERVER_ITEMS, _ROLE)),)
            ),
            ClientForm((Field("servers", 0, "id and address of each server", "list", items=_SERVER_ITEMS),)),
        ),
    ),
    ClientMessageType(
        4,
        "DB",
        "the database is open",
        (ClientForm((Field("database", 4, "the new database id"), Field("unused", 4, "always 0", "unused"))),),
    ),
    ClientMessageType(
        5,
        "STMT",
        "the statement is prepared",
        (
            ClientForm((*_OF_STATEMENT, Field("n_parameters", 8, "number of parameters"))),
            ClientForm(
                (
                    *_OF_STATEMENT,
                    Field("n_parameters", 8, "number of parameters"),
                    Field("rest", 8, "offset of the next statement in the SQL text"),
                ),
                schema=1,
            ),
        ),
    ),
    ClientMessageType(
        6,
        "RESULT",
        "success; the numbers describe the connection's last write",
        (ClientForm((Field("last_insert_id", 8, "rowid"), Field("rows_affected", 8, "number of changed rows"))),),
    ),
    ClientMessageType(
        7,
        "ROWS",
        "query results",
        (
            ClientForm(
                (
                    _COLUMNS,
                    Field("rows", 0, "row values", "rows"),
                    Field("end", 8, "all bytes 0xff if done, 0xee if more rows follow"),
                )
            ),
        ),
    ),
    ClientMessageType(8, "EMPTY", "done", (ClientForm((Field("unused", 8, "always 0", "unused"),)),)),
    ClientMessageType(
        9,
        "FILES",
        "a database's files",
        (
            ClientForm(
                (
                    Field(
                        "files",
                        0,
                        "name and content of each file",
                        "list",
                        items=(Field("filename", 0, "file name", "text"), Field("content", 0, "file content", "blob")),
                    ),
                )
            ),
        ),
    ),
    ClientMessageType(
        10,
        "METADATA",
        "the server's metadata",
        (
            ClientForm(
                (Field("failure_domain", 8, "the server's failure domain"), Field("weight", 8, "the server's weight"))
            ),
        ),
    ),
)

REQUEST_NUMBERS: dict[str, int] = {message.name: message.number for message in REQUESTS}
RESPONSE_NUMBERS: dict[str, int] = {message.name: message.number for message in RESPONSES}
FAILURE, ROWS, EMPTY = RESPONSE_NUMBERS["FAILURE"], RESPONSE_NUMBERS["ROWS"], RESPONSE_NUMBERS["EMPTY"]
CLIENT_HEAD_LENGTH = sum(field.size for field in CLIENT_HEAD)
