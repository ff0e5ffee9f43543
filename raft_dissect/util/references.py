"""Templates: sentences that mark servers and list items, so that each output can choose their names and layout."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_OPEN, _CLOSE, _NEXT_ITEM = "\ufdd0", "\ufdd1", "\ufdd2"
"""Unicode noncharacters, which are reserved for a program's internal use."""
_MAX_ID_DIGITS = 20


def reference(server: int | str) -> str:
    """Return the placeholder for a server's id or host. A string with placeholders is a template."""
    return f"{_OPEN}{server}{_CLOSE}"


class Text(str):
    """A template rendered with ids and hosts. Any operation on it returns a `str` without the references."""

    template: str

    def __new__(cls, source: str) -> Text:
        template = template_of(source)
        text = super().__new__(cls, _in_one_line(template).replace(_OPEN, "").replace(_CLOSE, ""))
        text.template = template
        return text


def template_of(text: str) -> str:
    """Return the template of a `Text`. Any other string is its own template."""
    return text.template if isinstance(text, Text) else text


def joined(separator: str, parts: Iterable[str | None]) -> Text:
    """Join the texts and templates that are not empty, and keep their references."""
    return Text(separator.join(template_of(part) for part in parts if part))


def itemized(parts: Iterable[str | None]) -> Text:
    """Join texts with semicolons. `items_of` separates them again, even if they have semicolons of their own."""
    return joined(_NEXT_ITEM, parts)


def items_of(text: str) -> list[Text]:
    """Return the parts of an `itemized` text, also those of nested ones. Any other text is one item."""
    return [Text(item) for item in template_of(text).split(_NEXT_ITEM)]


def _in_one_line(template: str) -> str:
    return template.replace(_NEXT_ITEM, "; ")


def render(text: str, name: Callable[[int | str], str]) -> str:
    """Return a `Text` or a template with `name(server)` for each reference."""
    start, *parts = _in_one_line(template_of(text)).split(_OPEN)
    for part in parts:
        server, is_closed, rest = part.partition(_CLOSE)  # text from a capture can contain a stray marker
        is_id = server.isdecimal() and len(server) <= _MAX_ID_DIGITS
        start += name(int(server) if is_id else server) + rest if is_closed else part
    return start
