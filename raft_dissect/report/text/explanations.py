"""The text of `explain`: definitions, troubleshooting topics, and the index of their names."""

from __future__ import annotations

import re
import textwrap
from typing import TYPE_CHECKING

from raft_dissect.report.text.terminal import wrap_around_code

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from raft_dissect.diagnosis.topics import Topic
    from raft_dissect.report.text.terminal import Style

_LINK = re.compile(r"\[([^\]]+)\]\([^)]+\)")


def definition_text(name: str, category: str, meaning: str, style: Style, width: int) -> Iterator[str]:
    """Yield the name of a kind of finding or event, followed by its definition."""
    yield f"{style.paint(name, 'bold')} ({category})"
    yield from _paragraph(f"{meaning[:1].upper()}{meaning[1:]}.", width, "  ")


def topic_text(name: str, topic: Topic, style: Style, width: int) -> Iterator[str]:
    """Yield a topic with its numbered steps."""
    yield from (style.paint(line, "bold") for line in _paragraph(f"{topic.title} ({name})", width, ""))
    yield from _paragraph(topic.background, width, "  ")
    yield ""
    for number, step in enumerate(topic.steps, 1):
        yield from _paragraph(step.text, width, f"  {number}. ")
        for product, detail in step.products.items():
            yield from _paragraph(f"{product}: {detail}", width, "     - ")


def index_text(heading: str, meanings: Mapping[str, str], style: Style, width: int) -> Iterator[str]:
    """Yield names with their meanings, in two columns."""
    yield style.paint(heading, "bold")
    column = max(map(len, meanings))
    for name, meaning in meanings.items():
        yield from _paragraph(meaning, width, f"  {name:<{column}}  ")


def _paragraph(markdown: str, width: int, label: str) -> list[str]:
    """Wrap text after a label, and reduce its links to their text."""
    wrapper = textwrap.TextWrapper(
        width,
        initial_indent=label,
        subsequent_indent=" " * len(label),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return wrap_around_code(wrapper, _LINK.sub(r"\1", markdown))
