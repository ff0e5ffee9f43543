"""A strict reader for one shape of YAML: a block sequence of mappings, as Go's YAML libraries write it.

It exists so that reading a member list needs no third-party package. Scalars stay strings.
"""

from __future__ import annotations

import re

_ITEM = re.compile(r"( *)- +(?=\w+:)")
_PAIR = re.compile(r"(\w+):(?:[ \t]+(.*))?")
_QUOTED = re.compile(r"""(?:"([^"\\]*)"|'([^']*)')(?:\s+#.*)?""")
_COMMENT = re.compile(r"(?:^|\s)#.*")

Value = str | list[str]


def load(text: str) -> list[dict[str, Value]]:
    """Return the mappings in a sequence. Their values are single-line scalars, or lists of such scalars.

    Nested mappings are skipped, and only the first line of a multi-line scalar is kept. Raises ValueError, with the
    line number, for any other structure and for a repeated key.
    """
    items: list[dict[str, Value]] = []
    dash_column = key_column = -1
    key = ""
    for number, line in enumerate(text.split("\n"), 1):
        content = line.strip()
        if not content or content.startswith("#") or line.rstrip() in ("---", "..."):
            continue
        column = len(line) - len(line.lstrip(" "))
        item = _ITEM.match(line)
        if item and dash_column in (-1, column):
            items.append({})
            dash_column, key_column = column, item.end()
            column, content = key_column, line[key_column:].rstrip()
        pair = _PAIR.fullmatch(content) if column == key_column else None
        if pair:
            key = pair[1]
            if key in items[-1]:
                raise ValueError(f"line {number}: the key {key} is repeated")
            items[-1][key] = _value(pair[2] or "")
        elif items and column >= key_column and content.startswith("- "):
            _append(items[-1], key, content[2:])
        elif not items or column <= key_column:
            raise ValueError(f"line {number}: expected `- key: value`, or `key: value` aligned with the key above")
    return items


def _append(mapping: dict[str, Value], key: str, text: str) -> None:
    value = mapping[key] = mapping[key] or []
    if isinstance(value, list):
        value.append(_scalar(text))


def _value(text: str) -> Value:
    plain = _COMMENT.sub("", text).strip()
    if plain.startswith("[") and plain.endswith("]"):
        return [_scalar(part) for part in plain[1:-1].split(",") if part.strip()]
    return _scalar(text)


def _scalar(text: str) -> str:
    quoted = _QUOTED.fullmatch(text.strip())
    return (quoted[1] or quoted[2] or "") if quoted else _COMMENT.sub("", text).strip()
