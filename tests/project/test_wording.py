"""The package and the manual use the field's standard terms, and not the paraphrases that these replaced."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

REPLACED = {
    "again and again": "repeatedly",
    "there and back": "round-trip time",
    "look why": "check why",
    "look what": "check what",
    "look whether": "check whether",
    "may be given often": "repeatable",
    "a package more": "requires the package",
    "bear the loss": "tolerate the failure",
    "more may fail": "can tolerate",
    "written over": "overwritten",
    "anew": "again, or restarted",
    "somebody": "the user, the caller, or a server",
    "but for": "except",
}
"""Each paraphrase, with the wording to use instead."""
SUFFIXES = {".py", ".pxd", ".lua", ".md", ".yml", ".json", ".1"}
_GAP = r'(?:[\s#"]|--|(?<=\s)f(?="))+'
"""What can separate two words: spaces, or the end of a line in a comment or a string."""
_PHRASE = re.compile(rf"\b(?:{'|'.join(phrase.replace(' ', _GAP) for phrase in REPLACED)})\b", re.IGNORECASE)


def paraphrases(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and the phrase of each occurrence."""
    for found in _PHRASE.finditer(text):
        yield text.count("\n", 0, found.start()) + 1, re.sub(_GAP, " ", found[0].lower())


@pytest.mark.parametrize(
    "text",
    ["Again and again", "# again and\n    # again", '"again "\n    f"and again {times}"', "-- again\n-- and again"],
)
def test_a_phrase_is_found_across_line_breaks(text: str) -> None:
    assert list(paraphrases(text)) == [(1, "again and again")]


def test_no_replaced_phrase_is_used() -> None:
    files = [ROOT / "README.md", *(ROOT / "raft_dissect").rglob("*"), *(ROOT / "docs").rglob("*")]
    found = [
        f"{path.relative_to(ROOT)}:{line}: {phrase!r}; write {REPLACED[phrase]!r}"
        for path in sorted(files)
        if path.suffix in SUFFIXES
        for line, phrase in paraphrases(path.read_text(encoding="utf-8"))
    ]
    assert not found, "\n".join(found)
