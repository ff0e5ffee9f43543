"""Text that others chose, made fit to show: one function for each kind of output, whatever the text is about."""

from __future__ import annotations

import re

# Patterns are compiled when they are first needed, because nearly all text is short and ASCII.
_LONGEST_WORD, _LONGEST = 200, 2000
"""Characters of a word and of a whole text that are shown: a configuration sets no limit to its addresses."""
_FLOOD = rf"(?<!\S)(\S{{{_LONGEST_WORD - 3}}})\S{{4,}}"
_WORD = r"[^ -/:-@\[-`{-~…▁-█]+"
"""Letters, digits, and whatever is not ASCII, but for signs of our own that look like no others."""
_READABLE = (
    "[0-9A-Za-zÀ-ÖØ-öø-İĴ-ķĹ-ľŁ-ňŊ-žȘ-țẠ-ỹ]+"
    "|(?=.*[δζθλμξπσςφψΓΔΘΛΞΠΣΦΨΩ])[0-9ΆΈ-ΊΌΎ-ΡΣ-ώ]+"
    "|(?=.*[бвгджзийклмнптфцчшщъыэюяїґБГДЖЗИЙЛПФЦЧШЩЪЫЭЮЯЇҐ])[0-9Ѐ-џҐґ]+"
    "|[0-9々ぁ-ゖァ-ヺー㐀-䶿一-鿿가-힣]+"
    "|[\N{EN DASH}\N{MULTIPLICATION SIGN}·]"
)
"""Words that are what they look like: of one script, and not of letters alone that Latin has as well.

The scripts are those in which a character is a letter by itself. In others marks pile up on letters, or the direction
turns. Nothing is normalized, so that two names that differ look different. Last, signs that our own texts have.
"""
_FORMULA = r"((?:^|;)\s*)(?=[=+\-@])"
"""Where a spreadsheet would begin a formula; many take a semicolon for the end of a cell."""
_SPECIAL_IN_MERMAID = r"[^ ,.:()\[\]/_+\-0-9A-Za-z]"


def escaped(text: str) -> str:
    """The text in one line, in which nothing acts on a terminal or poses as something else: that is escaped."""
    return text if text.isascii() and text.isprintable() else re.sub(_WORD, _word, text)


def visible(text: str) -> str:
    """Text for people, on terminals, in pages and in the files that other programs show: escaped, and not too long."""
    text = escaped(text)
    if len(text) > _LONGEST_WORD:
        text = re.sub(_FLOOD, r"\1...", text)
    return text if len(text) <= _LONGEST else text[: _LONGEST - 3] + "..."


def mermaid_text(text: str) -> str:
    """Text inside a Mermaid diagram, where what has a meaning of its own is written as an entity code.

    Source: Mermaid's documentation of sequence diagrams, "Entity codes to escape characters".
    """
    return re.sub(_SPECIAL_IN_MERMAID, lambda found: f"#{ord(found[0])};", visible(text))


def cell(value: object) -> object:
    """A value for a cell of CSV: numbers stay numbers, and text is one line that no spreadsheet takes for a formula.

    What begins as a formula does gets an apostrophe before it, as OWASP's page on CSV injection says.
    """
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (int, float)):
        return value
    text = " ".join(map(visible, value)) if isinstance(value, tuple) else visible(str(value))
    return re.sub(_FORMULA, r"\1'", text)


def _word(found: re.Match[str]) -> str:
    if re.fullmatch(_READABLE, found[0]):
        return found[0]
    return "".join(c if " " <= c <= "~" else c.encode("unicode_escape").decode("ascii") for c in found[0])
