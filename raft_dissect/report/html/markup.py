"""Builds HTML and SVG elements, always escaping their content."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from xml.etree.ElementTree import Element, tostring

from raft_dissect.util.escape import escaped, visible

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.scale import Layout

Child = Element | str | None
Value = str | float | None
WIDTH = 1200
"""Width of a drawing on a large screen, in pixels."""
_COMMAND = re.compile(r"(\(?)`([^`]*)`([).,]*)")


def element(tag: str, *children: Child, **attributes: Value) -> Element:
    """Return an element. Children are elements or text, and None is skipped.

    In attribute names, `_` becomes `-`, and a trailing underscore is dropped, as in `class_`. An attribute whose value
    is None is omitted.
    """
    made = Element(tag)
    for name, value in attributes.items():
        if value is not None:
            made.set(name.rstrip("_").replace("_", "-"), escaped(value) if isinstance(value, str) else number(value))
    append(made, children)
    return made


def append(parent: Element, children: Iterable[Child]) -> None:
    """Append children to an element."""
    for child in children:
        if isinstance(child, str):
            _append_text(parent, visible(child))
        elif child is not None:
            parent.append(child)


def with_code(text: str) -> Iterator[Element | str]:
    """Wrap the commands between backticks in `code` elements, which stay on one line with their punctuation."""
    end = 0
    for found in _COMMAND.finditer(text):
        yield text[end : found.start()]
        yield element("span", found[1], element("code", found[2]), found[3], class_="command")
        end = found.end()
    yield text[end:]


def figure(
    class_: str,
    title: str,
    parts: Iterable[Element],
    height: float,
    captions: Iterable[Element | str],
    context: Context,
    description: str = "",
    layout: Layout | None = None,
) -> Element:
    """Return an SVG drawing with captions. The last word of `class_` must be unique within its cluster and layout.

    A drawing without a `layout` is shown on every screen, and scrolls on a narrow one.
    """
    screen, width = (None, WIDTH) if layout is None else (layout.name, layout.width)
    key = "-".join(filter(None, (class_.rpartition(" ")[2], screen)))
    name, about = context.id(f"{key}-title"), context.id(f"{key}-description")
    drawing = element(
        "svg",
        element("title", title, id=name),
        element("desc", description, id=about) if description else None,
        *parts,
        viewBox=f"0 0 {width} {height}",
        role="group",
        aria_labelledby=f"{name} {about}" if description else name,
        class_=f"drawing {class_}",
    )
    below = (element("p", caption) if isinstance(caption, str) else caption for caption in captions)
    return element("figure", element("div", drawing, class_="scroll"), element("figcaption", *below), class_=screen)


def raw(tag: str, content: str) -> Element:
    """Return a `style` or `script` element. Its content is not escaped, so it must be trusted."""
    made = Element(tag)
    made.text = content
    return made


def serialized(tree: Element) -> str:
    """Return an element as HTML."""
    return tostring(tree, encoding="unicode", method="html")


def number(value: float) -> str:
    """Format a coordinate, to a tenth of a pixel."""
    return f"{value:.1f}".removesuffix(".0")


def _append_text(parent: Element, text: str) -> None:
    if len(parent):
        parent[-1].tail = (parent[-1].tail or "") + text
    else:
        parent.text = (parent.text or "") + text
