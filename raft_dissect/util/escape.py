"""Escape untrusted text for display, with one function for each output format."""

from __future__ import annotations

import re

# The patterns are compiled on first use, because nearly all text is short and ASCII.
_LONGEST_WORD, _LONGEST = 200, 2000
"""Maximum number of characters displayed per word and per string. Addresses in a configuration can be of any length."""
_FLOOD = rf"(?<!\S)(\S{{{_LONGEST_WORD - 3}}})\S{{4,}}"
_WORD = r"[^ -/:-@\[-`{-~…▁-█]+"
"""A run of letters, digits and non-ASCII characters, except the unambiguous symbols that our own output uses."""
_READABLE = (
    "[0-9A-Za-zÀ-ÖØ-öø-İĴ-ķĹ-ľŁ-ňŊ-žȘ-țẠ-ỹ]+"
    "|(?=.*[δζθλμξπσςφψΓΔΘΛΞΠΣΦΨΩ])[0-9ΆΈ-ΊΌΎ-ΡΣ-ώ]+"
    "|(?=.*[бвгджзийклмнптфцчшщъыэюяїґБГДЖЗИЙЛПФЦЧШЩЪЫЭЮЯЇҐ])[0-9Ѐ-џҐґ]+"
    "|[0-9々ぁ-ゖァ-ヺー㐀-䶿一-鿿가-힣]+"
    "|[\N{EN DASH}\N{MULTIPLICATION SIGN}·]"
)
"""Matches words that cannot be homographs: those in a single script, with at least one letter unlike any Latin one.

Scripts with combining marks or right-to-left text are excluded. Text is not normalized, so different names stay visibly
different. The last alternative in the pattern matches symbols that our own output uses.
"""
_FORMULA = r"((?:^|;)\s*)(?=[=+\-@])"
"""Matches the positions at which a spreadsheet would start a formula.

Many spreadsheets treat a semicolon as a cell separator.
"""
_SPECIAL_IN_MERMAID = r"[^ ,.:()\[\]/_+\-0-9A-Za-z]"


def escaped(text: str) -> str:
    """Return the text on one line, with control characters and homographs escaped."""
    return text if text.isascii() and text.isprintable() else re.sub(_WORD, _word, text)


def visible(text: str) -> str:
    """Return the text escaped and truncated, for display in terminals, HTML pages and exported files."""
    text = escaped(text)
    if len(text) > _LONGEST_WORD:
        text = re.sub(_FLOOD, r"\1...", text)
    return text if len(text) <= _LONGEST else text[: _LONGEST - 3] + "..."


def mermaid_text(text: str) -> str:
    """Return the text for a Mermaid diagram, with special characters written as entity codes.

    Source: Mermaid's documentation of sequence diagrams, "Entity codes to escape characters".
    """
    return re.sub(_SPECIAL_IN_MERMAID, lambda found: f"#{ord(found[0])};", visible(text))


def cell(value: object) -> object:
    """Return a value for a CSV cell. Numbers are unchanged; text becomes one line that is safe in spreadsheets.

    Text that would start a formula is prefixed with an apostrophe, as OWASP recommends against CSV injection.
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
