"""Elements of HTML and SVG, which cannot be written without being escaped, and what is around every drawing."""

from __future__ import annotations

from typing import TYPE_CHECKING
from xml.etree.ElementTree import Element, tostring

from raft_dissect.util.escape import escaped, visible

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.report.html.context import Context

Child = Element | str | None
Value = str | float | None
WIDTH = 1200
"""Pixels of every drawing."""


def element(tag: str, *children: Child, **attributes: Value) -> Element:
    """An element with its children: elements, text, or None for nothing.

    In the names of attributes `_` stands for `-`, and one at the end is dropped, as in `class_`. Attributes that are
    None are left out.
    """
    made = Element(tag)
    for name, value in attributes.items():
        if value is not None:
            made.set(name.rstrip("_").replace("_", "-"), escaped(value) if isinstance(value, str) else number(value))
    append(made, children)
    return made


def append(parent: Element, children: Iterable[Child]) -> None:
    """Add children at the end of an element."""
    for child in children:
        if isinstance(child, str):
            _append_text(parent, visible(child))
        elif child is not None:
            parent.append(child)


def figure(
    class_: str,
    title: str,
    parts: Iterable[Element],
    height: float,
    captions: Iterable[Element | str],
    context: Context,
    description: str = "",
) -> Element:
    """A drawing and the sentences below it; the last of its classes is one that no other drawing has."""
    key = class_.rpartition(" ")[2]
    name, about = context.id(f"{key}-title"), context.id(f"{key}-description")
    drawing = element(
        "svg",
        element("title", title, id=name),
        element("desc", description, id=about) if description else None,
        *parts,
        viewBox=f"0 0 {WIDTH} {height}",
        role="group",
        aria_labelledby=f"{name} {about}" if description else name,
        class_=f"drawing {class_}",
    )
    below = (element("p", caption) if isinstance(caption, str) else caption for caption in captions)
    return element("figure", element("div", drawing, class_="scroll"), element("figcaption", *below))


def raw(tag: str, content: str) -> Element:
    """A `style` or `script` element, whose content is our own and is not text."""
    made = Element(tag)
    made.text = content
    return made


def serialized(tree: Element) -> str:
    """An element as HTML."""
    return tostring(tree, encoding="unicode", method="html")


def number(value: float) -> str:
    """A number of an attribute; a tenth of a pixel is as fine as anybody sees."""
    return f"{value:.1f}".removesuffix(".0")


def _append_text(parent: Element, text: str) -> None:
    if len(parent):
        parent[-1].tail = (parent[-1].tail or "") + text
    else:
        parent.text = (parent.text or "") + text
