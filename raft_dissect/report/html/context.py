"""The formatting context of an HTML page: names, times, frames, and links between drawings and tables."""

from __future__ import annotations

from copy import copy
from typing import TYPE_CHECKING

from raft_dissect.events import KINDS
from raft_dissect.report.events.sentences import Sentences
from raft_dissect.report.html.markup import element
from raft_dissect.report.writer import Writer

if TYPE_CHECKING:
    from collections.abc import Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Place

NOTHING = "\N{EN DASH}"
"""Placeholder for an absent or unknown value."""


class Context(Writer):
    """Formats servers, times and frames consistently on one page."""

    nothing = unknown = NOTHING

    def __init__(self, clock: Clock, files: Sequence[str], names: ServerNames) -> None:
        super().__init__(clock, names, len(files) > 1)
        self._files = files
        self._sentences = Sentences(names)
        self._rows: set[str] = set()
        self._begin = ""

    def within(self, begin: str) -> Context:
        """Return a context for one of several clusters, whose element ids have the prefix `begin`."""
        other = copy(self)
        other._begin = begin
        return other

    def id(self, key: str) -> str:
        """Return a page-wide unique element id for a key."""
        return self._begin + key

    def sentence(self, kind: str, fact: object) -> str:
        """Return the message text for an event of this kind about a fact."""
        return self._sentences.sentence(KINDS[kind], fact)

    def titled_server(self, name: ServerName) -> Element:
        """Return a server's name, with its full id as a tooltip."""
        short = self.server(name)
        return element("span", short, title=None if short == str(name) else str(name))

    # Frames

    def filter(self, place: Place) -> str:
        """Return the Wireshark display filter for a packet; empty if `place` has no frame number."""
        if not place.frame:
            return ""
        file = f" in {self._files[place.file]}" if self.several else ""
        return f"frame.number == {place.frame}{file}"

    def frame(self, place: Place | None, *, row: bool = True) -> Element | str:
        """Return a frame number that copies its display filter when clicked.

        The first table row that shows a frame, as indicated by `row`, becomes the link target for that frame.
        """
        if place is None or not place.frame:
            return NOTHING
        key = _key(place)
        first = row and key not in self._rows
        if first:
            self._rows.add(key)
        before = f"{place.file + 1}:" if self.several else None
        copied = element("span", element("span", "frame.number == ", class_="hidden"), str(place.frame), class_="copy")
        title = f"Wireshark display filter: {self.filter(place)}"
        return element("span", before, copied, class_="frame", title=title, id=key if first else None)

    def frames(self, places: Sequence[Place]) -> Element | str:
        """Return the first ten frames."""
        shown = [part for place in places[:10] for part in (" ", self.frame(place))]
        return element("span", *shown[1:]) if shown else NOTHING

    def frame_filter(self, place: Place) -> Element:
        """Return a frame as a complete display filter."""
        before = f"{place.file + 1}: " if self.several else None
        copied = element("code", f"frame.number == {place.frame}", class_="copy")
        return element("span", before, copied, class_="frame", title=f"{self.time(place, 6)}")

    def link(self, place: Place | None, *children: Element | str | None, **attributes: str) -> Element:
        """Wrap part of a drawing in a link to the table row of its frame, if such a row exists."""
        known = place is not None and _key(place) in self._rows
        href = f"#{_key(place)}" if known and place is not None else None
        return element("a" if known else "g", *children, href=href, **attributes)

    def described(self, text: str, place: Place | None) -> str:
        """Return a tooltip: the text, and the display filter of its frame."""
        shown = "" if place is None else self.filter(place)
        return f"{text} \N{MIDDLE DOT} {shown}" if shown else text


def _key(place: Place) -> str:
    return f"frame-{place.file + 1}-{place.frame}"
