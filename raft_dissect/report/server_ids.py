"""String copies of server ids in JSON, because jq 1.6, JavaScript and pandas round dqlite's 64-bit ids."""

from __future__ import annotations

from typing import Any

SUFFIX = "_str"


def with_id_strings(record: dict[str, Any], *keys: str) -> dict[str, Any]:
    """Add `<key>_str` to a JSON record for each of the given keys that it contains, and return the record.

    The value of each such key must be a server, a list of servers, or None.
    """
    for key in keys:
        if key in record:
            value = record[key]
            is_list = isinstance(value, (list, tuple))
            record[key + SUFFIX] = [*map(str, value)] if is_list else None if value is None else str(value)
    return record
