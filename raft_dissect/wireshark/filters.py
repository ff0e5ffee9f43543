"""The definition of a Wireshark field."""

from __future__ import annotations

from typing import NamedTuple


class Filter(NamedTuple):
    """A field of the dissector, usable in display filters."""

    name: str
    """The field's name in display filters."""
    type: str
    """The name of the field's type in Lua's ProtoField."""
    meaning: str
    where: str
    """The messages or structures that contain the field."""
    title: str = ""

    @property
    def label(self) -> str:
        """The field's title in the packet details."""
        words = self.name.rpartition(".")[2].replace("_", " ").split()
        words = ["number", "of", *words[1:]] if words[0] == "n" else words
        spelled = ["ID" if word == "id" else word for word in words]
        return self.title or " ".join([spelled[0][0].upper() + spelled[0][1:], *spelled[1:]])
