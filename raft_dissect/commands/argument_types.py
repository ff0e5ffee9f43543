"""Argument types for argparse: ports, servers, terms, message types and time zones."""

from __future__ import annotations

import argparse
import re
from datetime import UTC, timedelta, timezone, tzinfo

from raft_dissect.values.selection import KINDS

_OFFSET = r"(?:UTC)?([+-])(\d{1,2}):?(\d\d)?"
_HIGHEST_TERM = 2**64 - 1


def ports(text: str) -> list[int]:
    """Parse TCP ports: `9000`, `9000,9001` or `9001-9003`."""
    found: list[int] = []
    for part in text.split(","):
        ends = [int(port) if port.strip().isdecimal() else 0 for port in part.split("-")]
        if len(ends) > 2 or not 0 < ends[0] <= ends[-1] < 65536:
            raise argparse.ArgumentTypeError(f"invalid TCP port or range: {text}")
        found += range(ends[0], ends[-1] + 1)
    return found


def names(text: str) -> list[str]:
    """Parse comma-separated servers: ids, hosts, addresses or names."""
    found = [name.strip() for name in text.split(",")]
    if not all(found):
        raise argparse.ArgumentTypeError(f"empty item in the list of servers: {text}")
    return found


def named_servers(text: str) -> list[tuple[str, str]]:
    """Parse comma-separated `SERVER=NAME` pairs."""
    found = []
    for part in text.split(","):
        server, _, name = part.partition("=")
        if not server or not name:
            raise argparse.ArgumentTypeError(f"expected ID=NAME, such as 1=db-1 or 10.0.0.1=db-1: {text}")
        found.append((server.strip(), name.strip()))
    return found


def terms(text: str) -> list[range]:
    """Parse comma-separated terms: `3`, `3-5`, or `3-` for 3 and later."""
    found = []
    for part in text.split(","):
        first, dash, last = part.partition("-")
        try:
            found.append(range(int(first), (int(last) if last else _HIGHEST_TERM if dash else int(first)) + 1))
        except ValueError:
            found.append(range(0))
    if not all(found):
        raise argparse.ArgumentTypeError(f"invalid term or range: {text}")
    return found


def kinds(text: str) -> list[str]:
    """Parse comma-separated message types and diagnostic kinds, ignoring case."""
    found = []
    for name in text.split(","):
        if name.strip().lower() not in KINDS:
            raise argparse.ArgumentTypeError(f"unknown type: {name}; choose from {', '.join(KINDS.values())}")
        found.append(KINDS[name.strip().lower()])
    return found


def count(text: str) -> int:
    """Parse a non-negative integer."""
    try:
        count = int(text)
    except ValueError:
        count = -1
    if count < 0:
        raise argparse.ArgumentTypeError(f"expected a number, 0 or greater: {text}")
    return count


def zone(text: str) -> tzinfo:
    """Parse a time zone name or a UTC offset."""
    if text.upper() in ("UTC", "Z"):
        return UTC
    if found := re.fullmatch(_OFFSET, text.upper()):
        offset = timedelta(hours=int(found[2]), minutes=int(found[3] or 0))
        if offset < timedelta(days=1):
            return timezone(-offset if found[1] == "-" else offset)
    import zoneinfo  # imported lazily: start-up time

    try:
        return zoneinfo.ZoneInfo(text)
    except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:
        raise argparse.ArgumentTypeError(f"unknown time zone: {text}") from None
