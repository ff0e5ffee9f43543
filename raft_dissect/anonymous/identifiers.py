"""Pseudonyms for the names of databases, tables, indexes and columns."""

from __future__ import annotations

import re
from secrets import token_bytes

_LETTERS = b"bcdfghjklmnpqrstvwz"
"""The alphabet for pseudonyms. It omits vowels, to avoid SQL keywords, and x, which can begin a blob literal."""
_TO_LETTERS = bytes(_LETTERS[byte % len(_LETTERS)] for byte in range(256))
_ATTEMPTS = 100
_BUILT_IN = re.compile(rb"sqlite_(?:schema|master|sequence|stat[1-4])")
_AUTOMATIC_INDEX = re.compile(rb"(sqlite_autoindex_)(.+)(_\d{1,2})", re.DOTALL)


class Identifiers:
    """Replaces each name with random letters of the same length. Digits and punctuation are replaced too."""

    def __init__(self) -> None:
        self._pseudonyms: dict[bytes, bytes] = {}
        self._used: set[bytes] = set()

    def pseudonym(self, name: bytes) -> bytes:
        """Return the same pseudonym for the same name; SQLite's own tables keep their names."""
        if _BUILT_IN.fullmatch(name):
            return name
        if index := _AUTOMATIC_INDEX.fullmatch(name):
            return index[1] + self._random(index[2]) + index[3]
        return self._random(name)

    def _random(self, name: bytes) -> bytes:
        if name not in self._pseudonyms:
            for _ in range(_ATTEMPTS):  # very short names can run out of pseudonyms, and then share them
                pseudonym = token_bytes(len(name)).translate(_TO_LETTERS)
                if pseudonym not in self._used and pseudonym != name:
                    break
            self._pseudonyms[name] = pseudonym
            self._used.add(pseudonym)
        return self._pseudonyms[name]
