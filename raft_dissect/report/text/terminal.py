"""Terminal text: wrapping, aligned tables, sparklines and optional colours."""

from __future__ import annotations

import re
import textwrap
from typing import TYPE_CHECKING

from raft_dissect.util.escape import visible

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

_CODES = {"bold": "1", "dim": "2", "red": "31", "green": "32", "yellow": "33", "cyan": "36"}
SEVERITY_COLOURS = {"problem": "red", "warning": "yellow", "note": "cyan", "good": "green"}
"""The colour of each severity. Severities that are not listed are not coloured."""
_BLOCKS = "▁▂▃▄▅▆▇█"
_ASCII_BARS = "_.-:=+*#"
DEFAULT_WIDTH = 80
"""Line width if the output is not a terminal."""
_NARROWEST = 4
"""Minimum width of a truncated column."""
_UNBREAKABLE = re.compile(r"`[^`]+`|\d (?:[mu]?s|[KMG]iB|B)\b|\d %|\bframes? \d")
"""Code in backquotes, a number with its unit, and a frame number with its label."""
_NO_BREAK = "\N{NO-BREAK SPACE}"
_POINTER = " > "
_MIN_PAIR = 11
"""Minimum width of a column of `sender > receiver` pairs."""


class Style:
    """The capabilities of an output: colours, and Unicode block characters."""

    def __init__(self, colours: bool = False, blocks: bool = False) -> None:
        self._colours = colours
        self._bars = _BLOCKS if blocks else _ASCII_BARS

    def paint(self, text: str, colour: str) -> str:
        return f"\x1b[{_CODES[colour]}m{text}\x1b[0m" if self._colours and text else text

    def sparkline(self, values: Sequence[float | None]) -> str:
        """Return one bar per value, or a blank for None.

        The lowest bar is reserved for zero, so that a small value remains visible beside a large one.
        """
        top = max((value for value in values if value is not None), default=0)
        return "".join(" " if value is None else self._bar(value, top) for value in values)

    def _bar(self, value: float, top: float) -> str:
        if value <= 0:
            return self._bars[0]
        return self._bars[min(1 + int(value / top * (len(self._bars) - 1)), len(self._bars) - 1)]


def can_write_blocks(encoding: str | None) -> bool:
    """Whether this encoding has the block characters of sparklines."""
    try:
        _BLOCKS.encode(encoding or "ascii")
    except UnicodeEncodeError, LookupError:
        return False
    return True


def _columns(text: str) -> int:
    """Return the display width of a text. CJK characters take two columns."""
    return len(text) if text.isascii() else sum(1 + (letter > "\u3000") for letter in text)


def cut(text: str, width: int | None) -> str:
    """Escape control characters, and truncate the text to `width` with a trailing `>`."""
    text = visible(text)
    if width is None or _columns(text) <= width:
        return text
    while text and _columns(text) >= width:
        text = text[: min(len(text), width) - 1]
    return text + ">" if width > 0 else ""


def wrapped(text: str, width: int | None, indent: str = "  ", hanging: str | None = None) -> list[str]:
    """Escape and wrap a text, at 80 columns if `width` is None. `hanging` indents the continuation lines."""
    text = visible(text)
    width = DEFAULT_WIDTH if width is None else max(width, 20)
    if _columns(indent + text) <= width:
        return [indent + text]
    width = max(width - _columns(text) + len(text), width // 2)  # textwrap counts characters, not columns
    wrapper = textwrap.TextWrapper(
        width,
        initial_indent=indent,
        subsequent_indent=indent + "  " if hanging is None else hanging,
        break_on_hyphens=False,
    )
    return wrap_around_code(wrapper, text)


def wrap_around_code(wrapper: textwrap.TextWrapper, text: str) -> list[str]:
    """Wrap a text. Numbers stay with their units, and code that fits on one line is kept whole for copying."""
    room = wrapper.width - len(wrapper.subsequent_indent)

    def unbroken(code: re.Match[str]) -> str:
        return code[0].replace(" ", _NO_BREAK) if len(code[0]) < room else code[0]

    return [line.replace(_NO_BREAK, " ") for line in wrapper.wrap(_UNBREAKABLE.sub(unbroken, text))]


def _cut_cell(text: str, width: int) -> str:
    """Truncate a cell. For `one > other`, keep the end of each name, because host names usually differ at the end."""
    one, pointer, other = text.partition(_POINTER)
    room = width - len(pointer)
    if _columns(text) <= width or not pointer or room < 4:
        return cut(text, width)
    first = min(len(one), max(room // 2, room - len(other)))
    return shortened(one, first) + pointer + shortened(other, room - first)


def shortened(name: str, longest: int) -> str:
    """Replace the start of a long name with `*`, because host names usually differ at the end.

    An IPv4 address is cut at a dot, so that no partial number remains.
    """
    if len(name) <= longest:
        return name
    return "*" + re.sub(r"^\d+(?=\.[\d.]+$)", "", name[len(name) - longest + 1 :])


def table(
    head: Sequence[str],
    rows: Iterable[Sequence[str]],
    style: Style,
    right: frozenset[int] = frozenset(),
    *,
    width: int | None = None,
    flexible: int = 0,
    has_pairs: bool = True,
) -> list[str]:
    """Return the lines of a table. The columns whose indexes are in `right` are right-aligned.

    To fit `width`, the gaps are narrowed first, then the column `flexible` is truncated, and then the other text
    columns. Numeric columns are dropped rather than truncated, and a `>` after the header indicates this. Pass
    `has_pairs=False` if cells can contain ` > ` without being pairs of servers, as in SQL text.
    """
    body = [list(map(visible, row)) for row in rows]
    widths = _widths(head, body)
    columns = list(range(len(widths)))
    gap = "  "
    if sum(widths) + 2 * len(widths) > (DEFAULT_WIDTH if width is None else width):
        gap = " "
    if gap == " " and width is not None:
        pairs = has_pairs and any(_POINTER in row[flexible] for row in body)
        least = max(len(head[flexible]), _MIN_PAIR if pairs else _NARROWEST)
        columns = _fitted(widths, right, flexible, least, width)

    fit = _cut_cell if has_pairs else cut

    def line(cells: Sequence[str]) -> str:
        fitting = ((i, fit(cells[i], widths[i])) for i in columns)
        padded = ((i, cell, " " * (widths[i] - _columns(cell))) for i, cell in fitting)
        aligned = (blank + cell if i in right else cell + blank for i, cell, blank in padded)
        return ("  " + gap.join(aligned)).rstrip()

    more = " >" if len(columns) < len(widths) else ""
    return [style.paint(line(head) + more, "dim"), *(line(row) for row in body)]


def _fitted(widths: list[int], right: frozenset[int], flexible: int, least: int, width: int) -> list[int]:
    """Shrink `widths` in place to fit `width`, and return the indexes of the remaining columns.

    The flexible column shrinks first, then the widest text column other than the first. Next, numeric columns other
    than the last (the frame) are dropped from the right. Finally the widest column shrinks.
    """
    columns = list(range(len(widths)))

    def excess() -> int:
        more = 2 if len(columns) < len(widths) else 0
        return 1 + sum(widths[i] + 1 for i in columns) + more - width

    def shrink(those: Sequence[int]) -> None:
        while excess() > 0 and (wide := [i for i in those if widths[i] > _NARROWEST]):
            widths[max(wide, key=widths.__getitem__)] -= 1

    widths[flexible] = max(widths[flexible] - max(excess(), 0), min(least, widths[flexible]))
    shrink([i for i in columns[1:] if i not in right and i != flexible])
    for number in sorted(right - {columns[-1]}, reverse=True):
        if excess() > 0:
            columns.remove(number)
    shrink(columns)
    return columns


def room(head: Sequence[str], rows: Sequence[Sequence[str]], width: int | None) -> tuple[int, int]:
    """Return the width left for one more column, with two-space gaps and with one-space gaps."""
    widths = _widths(head, rows)
    left = (DEFAULT_WIDTH if width is None else width) - sum(widths)
    return left - 2 * len(widths) - 2, left - len(widths) - 2


def _widths(head: Sequence[str], rows: Sequence[Sequence[str]]) -> list[int]:
    return [max(_columns(row[i]) for row in (head, *rows)) for i in range(len(head))]
