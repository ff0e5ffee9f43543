"""Builds the Lua dissector from the wire table and the hand-written parts in `lua/`."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.installation import package_file
from raft_dissect.wire import table
from raft_dissect.wireshark.clients import client_tables
from raft_dissect.wireshark.filters import Filter

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

PARTS = (
    "head",
    "octets",
    "protocol",
    "headers",
    "openings",
    "frames",
    "answers",
    "framing",
    "words",
    "tree",
    "clients",
    "dissector",
    "statistics",
)
"""The files in `lua/`, in the order of concatenation. The generated tables are inserted after the first file."""

_VARIABLE = ("entries", "configuration", "address")
_NAMES: Mapping[str, tuple[str, Mapping[int, str]]] = {
    "craft.type": ("MESSAGE_NAMES", table.MESSAGE_NAMES),
    "craft.entry.type": ("ENTRY_TYPES", table.ENTRY_TYPES),
    "craft.server.role": ("ROLES", table.ROLES),
    "craft.handshake.type": ("DQLITE.names", table.DQLITE_REQUESTS),
    "craft.client": ("DQLITE.names", table.DQLITE_REQUESTS),
}
"""For each enum field, the Lua name of its value table, and the table itself."""


class Expert(NamedTuple):
    """One kind of expert info."""

    name: str
    """The expert info's name in display filters."""
    key: str
    """The expert info's key in the Lua table `E`."""
    group: str
    severity: str
    meaning: str


GENERATED = (
    Filter("craft.layouts", "string", "wire format versions that match the message", "every message"),
    Filter("craft.dialect", "string", "canonical or cowsql, if their wire formats differ", "every message"),
    Filter("craft.payload_length", "uint64", "bytes that follow the header", "every message"),
    Filter("craft.partial", "bool", "whether part of the message was not captured", "a partial message"),
    Filter("craft.sender_id", "uint64", "sender's id, from its handshake", "every message"),
    Filter(
        "craft.receiver_id",
        "uint64",
        "receiver's id, from its own handshake",
        "every message",
    ),
    Filter("craft.response_in", "framenum", "frame of the response", "requests", "Response in"),
    Filter("craft.response_to", "framenum", "frame of the request", "results", "Response to"),
    Filter("craft.response_time", "relative_time", "time since the request", "results"),
    Filter("craft.extra", "bytes", "header bytes after the last known field", "an oversized header"),
    Filter("craft.data", "bytes", "the snapshot", "InstallSnapshot", "Snapshot"),
    Filter("craft.entry", "none", "one log entry", "AppendEntries"),
    Filter("craft.entry.index", "uint64", "log index, derived from prev_log_index", "AppendEntries"),
    Filter("craft.entry.data", "bytes", "the entry's data", "AppendEntries"),
    Filter("craft.configuration", "none", "the servers of the cluster", "InstallSnapshot, changes"),
    Filter("craft.configuration.padding", "bytes", "bytes after the last server", "configuration"),
    Filter("craft.server", "none", "one server", "configuration"),
    Filter("craft.handshake", "string", "raft or dqlite", "handshake"),
    Filter("craft.handshake.padding", "bytes", "bytes after the address", "handshake"),
    Filter("craft.client", "uint8", "first request of a dqlite client on the same port", "no Raft"),
    Filter("craft.http", "string", "first line of the HTTP request or response before the handshake", "HTTP upgrade"),
    Filter("craft.passed_over", "uint64", "bytes skipped to find the next message", "after framing was lost"),
    Filter("craft.gap", "uint64", "bytes missing before this segment", "after a gap"),
    Filter(
        "craft.payload_of", "framenum", "frame with the header of the message that this payload continues", "payload"
    ),
)
"""Fields that the dissector derives, in addition to those of the wire table."""

EXPERTS = (
    Expert("craft.malformed", "malformed", "malformed", "error", "Malformed message"),
    Expert("craft.malformed_handshake", "refused_handshake", "malformed", "error",
           "Malformed handshake"),
    Expert("craft.rejection", "rejected", "response_code", "warn", "Entries or snapshot rejected"),
    Expert("craft.refusal", "not_granted", "response_code", "note", "Vote not granted"),
    Expert("craft.stale", "stale", "security", "chat", "Unused bytes leak the sender's memory"),
    Expert("craft.reserved", "reserved", "protocol", "warn", "Reserved preamble bytes are not zero"),
    Expert("craft.reserved_type", "reserved_type", "undecoded", "warn", "Reserved message type"),
    Expert("craft.odd_length", "odd_length", "protocol", "warn", "Unexpected header length"),
    Expert("craft.odd_value", "odd_value", "protocol", "warn", "Unexpected value"),
    Expert("craft.unaligned", "unaligned", "protocol", "warn",
           "Unaligned entry size: receivers misread the following entries"),
    Expert("craft.partial.note", "partial", "reassemble", "note", "Message only partly captured"),
    Expert("craft.gap.note", "gap", "sequence", "warn", "Bytes missing before this segment"),
    Expert("craft.passed_over.note", "passed_over", "sequence", "note",
           "Bytes skipped to resynchronize after lost framing"),
    Expert("craft.transfer", "transfer", "sequence", "chat", "Leadership transfer"),
    Expert("craft.many", "many", "undecoded", "note", "Too many entries or servers to display"),
)  # fmt: skip


def _preamble(field: table.Field) -> str:
    """Return the filter name of a preamble field.

    Reserved bytes get the prefix `preamble`, to distinguish them from the reserved bytes in responses.
    """
    return f"craft.preamble.{field.name}" if field.kind == "unused" else f"craft.{field.name}"


_STRUCTURES = (
    ("ENTRY", "craft.entry", "entry", table.ENTRY),
    ("CONFIGURATION", "craft.configuration", "configuration", table.CONFIGURATION),
    ("SERVER", "craft.server", "configuration", table.SERVER),
    ("RAFT_HANDSHAKE", "craft.handshake", "raft handshake", table.RAFT_HANDSHAKE),
    ("DQLITE_HANDSHAKE", "craft.handshake", "dqlite handshake", table.DQLITE_HANDSHAKE),
)


def _places() -> Iterator[tuple[str, str, table.Field]]:
    """Yield every field of the wire table with its filter name and the structure that contains it."""
    for field in table.PREAMBLE:
        yield _preamble(field), "every message", field
    for message in table.MESSAGES:
        for form in message.forms:
            for field in form.fields:
                yield f"craft.{field.name}", message.name, field
    for _, prefix, where, fields in _STRUCTURES:
        for field in fields:
            yield f"{prefix}.{field.name}", where, field


def _type_of(fields: Iterable[table.Field]) -> str:
    kinds = {field.kind for field in fields}
    sizes = {field.size for field in fields}
    if kinds == {"address"}:
        return "string"
    if kinds == {"unused"}:
        return "bytes"
    if "boolean" in kinds:
        return "bool"
    if kinds == {"bits"}:
        return "hex"
    (size,) = sizes if len(sizes) == 1 else (8,)
    return f"uint{size * 8}"


def filters() -> list[Filter]:
    """Return all fields, those of the wire table first."""
    by_name: dict[str, list[tuple[str, table.Field]]] = {}
    for name, where, field in _places():
        if field.kind not in ("entries", "configuration"):
            by_name.setdefault(name, []).append((where, field))
        for bit in field.bits:
            meanings = dict(part.split(": ", 1) for part in field.meaning.split("; ") if ": " in part)
            boolean = table.Field(bit, field.size, meanings[bit], "boolean")
            by_name.setdefault(f"craft.{bit}", []).append((where, boolean))
    found = []
    for name, places in by_name.items():
        meanings_of = dict.fromkeys(field.meaning for _, field in places)
        locations = dict.fromkeys(where for where, _ in places)
        kind = _type_of([field for _, field in places])
        found.append(Filter(name, kind, "; or ".join(meanings_of), ", ".join(locations)))
    return [*found, *GENERATED]


def _flags() -> list[dict[str, object]]:
    """Return one field per flag and bit position, because a flag's position depends on the message."""
    bits = {(f"craft.{name}", bit) for _, _, field in _places() for bit, name in enumerate(field.bits)}
    return [
        {"name": each.name, "type": "flag", "title": each.label, "bit": bit, "meaning": each.meaning}
        for each in filters()
        for name, bit in sorted(bits)
        if name == each.name
    ]


# Conversion to Lua


class _Word(str):
    """A Lua identifier, which is written without quotes."""

    __slots__ = ()


def _lua(value: object, indent: str = "") -> str:
    """Return a value as a Lua literal, with one line per nested table. Keys whose value is None are omitted."""
    if isinstance(value, int | _Word):
        return str(value)
    if isinstance(value, str | bytes):
        data = value.encode("ascii") if isinstance(value, str) else value
        return '"' + "".join(chr(c) if 32 <= c < 127 and c not in b'"\\' else f"\\{c:03}" for c in data) + '"'
    inner = f"{indent}  "
    if isinstance(value, dict):
        known = {key if isinstance(key, str) else f"[{key}]": each for key, each in value.items() if each is not None}
        parts = [f"{key} = {_lua(each, inner)}" for key, each in known.items()]
    else:
        assert isinstance(value, list)
        parts = [_lua(each, inner) for each in value]
    if any("{" in part for part in parts):
        return "{\n" + "".join(f"{inner}{part},\n" for part in parts) + indent + "}"
    return "{" + ", ".join(parts) + "}"


def _fields(name: str, fields: Iterable[table.Field]) -> list[dict[str, object]]:
    """Describe the fields of a structure for Lua."""
    return [
        {
            "name": _preamble(field) if name == "preamble" else f"{name}.{field.name}",
            "size": field.size,
            "kind": field.kind,
            "bits": list(field.bits) or None,
        }
        for field in fields
    ]


def _form(form: table.Form) -> dict[str, object]:
    """Describe a message form for Lua, splitting its fields into those before and after the variable-size field."""
    variable = [place for place, field in enumerate(form.fields) if field.kind in _VARIABLE]
    split = variable[0] if variable else len(form.fields)
    head, tail = form.fields[:split], form.fields[split + 1 :]
    layouts = [layout for layout in table.LAYOUTS if layout.label in form.layouts]
    dialects = {layout.dialect for layout in layouts}
    return {
        "version": form.version,
        "layouts": " ".join(layout.label for layout in layouts),
        "stale": " ".join(layout.label for layout in layouts if layout.zeroed == "nothing"),
        "dialect": dialects.pop() if len(dialects) == 1 else None,
        "variable": form.fields[split].kind if variable else None,
        "head_size": sum(field.size for field in head),
        "head": _fields("craft", head),
        "tail_size": sum(field.size for field in tail),
        "tail": _fields("craft", tail),
    }


def tables() -> str:
    """Return the wire table as Lua source."""
    from raft_dissect import __version__  # avoids a circular import

    protocols = (table.DQLITE_PROTOCOL, table.DQLITE_PROTOCOL_LEGACY)
    values: dict[str, object] = {
        "VERSION": __version__,
        "APPEND_ENTRIES": table.APPEND_ENTRIES,
        "APPEND_ENTRIES_RESULT": table.APPEND_ENTRIES_RESULT,
        "REQUEST_VOTE": table.REQUEST_VOTE,
        "REQUEST_VOTE_RESULT": table.REQUEST_VOTE_RESULT,
        "INSTALL_SNAPSHOT": table.INSTALL_SNAPSHOT,
        "TIMEOUT_NOW": table.TIMEOUT_NOW,
        "PREAMBLE_LENGTH": table.PREAMBLE_LENGTH,
        "ENTRY_LENGTH": table.ENTRY_LENGTH,
        "MAX_HEADER_LENGTH": table.MAX_HEADER_LENGTH,
        "CHANGE": table.CHANGE,
        "COMMAND": table.COMMAND,
        "CONFIGURATION_FORMAT": table.CONFIGURATION_FORMAT,
        "DQLITE_CONNECT": table.DQLITE_CONNECT,
        "PROTOCOLS": [number.to_bytes(8, "little") for number in protocols],
        "DQLITE": {"names": dict(table.DQLITE_REQUESTS), **client_tables()},
        **{name: dict(names) for name, names in _NAMES.values() if "." not in name},
        "LAYOUTS": [layout.label for layout in table.LAYOUTS],
        "PREAMBLE": _fields("preamble", table.PREAMBLE),
        **{name: _fields(prefix, fields) for name, prefix, _, fields in _STRUCTURES},
        "MESSAGES": {
            kind.number: {"name": kind.name, "forms": list(map(_form, kind.forms))} for kind in table.MESSAGES
        },
        "DECLARED": {
            "fields": [
                {
                    "name": each.name,
                    "type": each.type,
                    "title": each.label,
                    "values": _Word(_NAMES[each.name][0]) if each.name in _NAMES else None,
                    "meaning": each.meaning,
                }
                for each in filters()
            ],
            "flags": _flags(),
            "experts": [
                {**each._asdict(), "group": each.group.upper(), "severity": each.severity.upper()} for each in EXPERTS
            ],
        },
    }
    return "-- The wire table.\n" + "".join(f"\nlocal {name} = {_lua(value)}\n" for name, value in values.items())


def script() -> str:
    """Return the complete dissector."""
    first, *others = (package_file(f"wireshark/lua/{name}.lua").decode() for name in PARTS)
    return "\n".join([first, tables(), *others])
