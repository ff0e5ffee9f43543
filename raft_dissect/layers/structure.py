"""The base class of all layers, and the structures inside messages: entries, servers and configurations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from scapy.config import conf
from scapy.fields import ConditionalField, RawVal
from scapy.packet import Packet
from scapy.themes import AnsiColorTheme
from scapy.volatile import VolatileValue

from raft_dissect import wire
from raft_dissect.layers.fields import ABSENT, BytesField, ConditionalPart, ContentField, ListField, TextNullField, part
from raft_dissect.util.escape import visible
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from scapy.fields import AnyField

_NAME_COLUMN = 10
"""The width to which Scapy pads field names."""


def by_name(fields: Iterable[table.Field]) -> dict[str, table.Field]:
    """Return the fields from the wire table, keyed by name."""
    return {field.name: field for field in fields}


class Structure(Packet):
    """A structure of the wire table.

    Dissection accepts any bytes and never raises; missing fields read as None. The packet is always rebuilt from its
    fields, so edits take effect, and an unmodified packet rebuilds to the same bytes.
    """

    sizes: ClassVar[Mapping[str, table.Field]] = {}
    """The table's fields, by their names in this layer."""

    def width(self, name: str) -> int:
        """The size of a field in bytes."""
        return self.sizes[name].size

    def has(self, name: str) -> bool:  # noqa: ARG002 - used by subclasses
        """Whether the structure has this field at all."""
        return True

    def ends_in(self, name: str) -> bool:  # noqa: ARG002 - used by subclasses
        """Whether the data was truncated inside the field that was just read."""
        return False

    def read(self, fields: Iterable[AnyField], s: bytes) -> bytes:
        """Set the fields from `s`, and return the remaining bytes.

        Once a field is absent, all later fields are absent too.
        """
        cut = False
        for field in fields:
            if not self.has(field.name):
                continue
            value: Any = [] if field.islist else ABSENT
            if not cut:
                s, value = field.getfield(self, s)
            self.fields[field.name] = value
            cut = cut or value is ABSENT or self.ends_in(field.name)
        return s

    def do_dissect(self, s: bytes) -> bytes:
        """Scapy's hook: set the fields, and return the remaining bytes."""
        self.explicit = 1
        return self.read(self.fields_desc, s)

    def self_build(self) -> bytes:
        """Scapy's hook: freeze the random values first, so that computed lengths match the bytes that are written."""
        return Packet.self_build(_settled(self) if _is_random(self) else self)

    def _show_or_dump(
        self, dump: bool = False, indent: int = 3, lvl: str = "", label_lvl: str = "", first_call: bool = True
    ) -> str | None:
        """Scapy's hook for show(): align the values, also after names that are longer than Scapy's column."""
        text = super()._show_or_dump(dump, indent, lvl, label_lvl, first_call=False) or ""
        theme = AnsiColorTheme() if dump else conf.color_theme
        shown = [f for f in self.fields_desc if not isinstance(f, ConditionalField) or f._evalcond(self)]
        width = max(_NAME_COLUMN, *(len(field.name) + 1 for field in shown), 0)
        for field in shown:
            name = (theme.emph_field_name if field in conf.emph else theme.field_name)(field.name)
            start, equals = f"\n{label_lvl}{lvl}  {name}", theme.punct("=")
            old, new = (" " * (column - len(field.name)) for column in (_NAME_COLUMN, width))
            text = text.replace(start + old + equals, start + new + equals, 1)
        if first_call and not dump:
            print(text)
            return None
        return text

    def value(self, name: str) -> Any:
        """Return a field's value, or None if it is absent. Unlike attribute access, this never searches the payload."""
        found = self.getfieldval(name) if name in self.fieldtype and self.has(name) else None
        return None if found is ABSENT else found

    def built(self, fields: Iterable[AnyField]) -> bytes:
        """Return the encoded bytes of `fields`."""
        found = b""
        for field in fields:
            value = self.getfieldval(field.name)
            if isinstance(value, RawVal):
                found += bytes(value)
            else:
                found = field.addfield(self, found, value)
        return found

    def built_length(self, *names: str) -> int:
        """Return the encoded size of the named fields in bytes."""
        return len(self.built(self.get_field(name) for name in names))

    def shown(self, name: str) -> str:
        """Return a field's value as show() prints it, or `?` if it is absent."""
        found = self.value(name)
        if found is None:
            return "?"
        if isinstance(found, bytes):
            return visible(wire.text_of(found))
        return str(self.get_field(name).i2repr(self, found))


def _is_random(value: Any) -> bool:
    """Whether a value is or contains a Scapy volatile value, which changes each time it is built."""
    if isinstance(value, Structure):
        return any(_is_random(value.getfieldval(field.name)) for field in value.fields_desc)
    return any(map(_is_random, value)) if isinstance(value, list) else isinstance(value, VolatileValue)


def _settled(value: Any) -> Any:
    """Return `value` with each volatile value replaced by a fixed one."""
    if isinstance(value, Structure):
        fixed = next(Packet.__iter__(value))
        fixed.fields = {field.name: _settled(fixed.getfieldval(field.name)) for field in fixed.fields_desc}
        return fixed
    if isinstance(value, VolatileValue):
        return value._fix()
    return list(map(_settled, value)) if isinstance(value, list) else value


class Inner(Structure):
    """A structure nested in a message. It has no payload layer."""

    def extract_padding(self, s: bytes) -> tuple[bytes, bytes | None]:
        """Scapy's hook: treat the remaining bytes as padding."""
        return b"", s


class Element(Inner):
    """An item of a list of structures."""

    @classmethod
    def end_of(cls, s: bytes, start: int) -> int:
        """Return the end offset of the structure at `start`, or 0 if it is truncated."""
        raise NotImplementedError


class Server(Element):
    """One server of a configuration: `Server(id=1, address="10.0.0.1:9001", role="voter")`."""

    name = "Server"
    sizes = by_name(table.SERVER)
    fields_desc: ClassVar[list[AnyField]] = [
        part(sizes["id"]),
        ConditionalPart(TextNullField("address")),
        part(sizes["role"], names=table.ROLES, default=1),
    ]

    @classmethod
    def end_of(cls, s: bytes, start: int) -> int:
        """Return the end offset of the server at `start`, or 0 if it is truncated."""
        nul = s.find(b"\0", start + cls.sizes["id"].size)
        return nul + 2 if 0 <= nul < len(s) - 1 else 0

    def mysummary(self) -> str:
        """Return a one-line summary with the id, the address and the role."""
        return f"server {self.shown('id')} at {self.shown('address')} {self.shown('role')}"


def _padding(packet: Structure) -> bytes:
    """Zeros up to a multiple of 8 bytes, as cowsql/raft v0.22.1 writes them."""
    return bytes(-len(packet.built(packet.fields_desc[:-1])) % 8)


class Configuration(Inner):
    """The servers of a cluster: `Configuration(servers=[Server(id=1, address="10.0.0.1:9001")])`."""

    name = "Configuration"
    sizes = by_name(table.CONFIGURATION)
    fields_desc: ClassVar[list[AnyField]] = [
        part(sizes["format"]),
        part(sizes["n_servers"], compute=lambda packet: len(packet.getfieldval("servers"))),
        ListField("servers", Server, lambda packet: packet.value("n_servers")),
        ConditionalPart(BytesField("padding", None, _padding)),
    ]

    def mysummary(self) -> str:
        """Return a one-line summary with the number of servers and a description of each."""
        servers = self.value("servers")
        text = ", ".join(server.mysummary() for server in servers)
        return f"configuration of {len(servers)} servers" + (f": {text}" if text else "")


def as_configuration(data: bytes) -> Configuration | bytes:
    """Return a Configuration packet if `data` is a valid configuration, otherwise `data` itself."""
    try:
        wire.decode_configuration(data)
    except wire.MalformedError:
        return data
    return Configuration(data)


class Entry(Element):
    """One log entry: `Entry(term=3, type="command", data=b"...")`.

    The layer builds only the 16-byte entry header. `data` goes into the payload of the enclosing message.
    """

    name = "Entry"
    sizes = by_name(table.ENTRY)
    fields_desc: ClassVar[list[AnyField]] = [
        part(sizes["term"]),
        part(sizes["type"], names=table.ENTRY_TYPES, default=1),
        part(sizes["unused"]),
        part(sizes["size"], compute=lambda packet: len(packet.content())),
        ContentField("data", b""),
    ]

    @classmethod
    def end_of(cls, s: bytes, start: int) -> int:
        """Return the end offset of the entry header at `start`, or 0 if it is truncated."""
        return start + table.ENTRY_LENGTH if len(s) >= start + table.ENTRY_LENGTH else 0

    def do_dissect(self, s: bytes) -> bytes:
        """Scapy's hook: read the entry header. The enclosing message sets `data`."""
        self.explicit = 1
        return self.read(self.fields_desc[:-1], s)

    def self_build(self) -> bytes:
        """Scapy's hook: build only the entry header."""
        return self.built(self.fields_desc[:-1])

    def content(self) -> bytes:
        """The entry's data as bytes."""
        return self.built(self.fields_desc[-1:])

    def take(self, data: bytes) -> None:
        """Set the data. A change entry's data is dissected as a Configuration."""
        self.fields["data"] = as_configuration(data) if self.value("type") == table.CHANGE else data

    def mysummary(self) -> str:
        """Return a one-line summary with the type, the term and the size."""
        return f"{self.shown('type')} of term {self.shown('term')}, {len(self.content())} bytes"
