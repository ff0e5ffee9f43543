"""Time units, and human-readable sizes, durations and counts."""

from __future__ import annotations

SECOND_NS = 1_000_000_000
NEVER_NS = 2**63 - 1
"""Later than any capture time, and longer than any timeout. Fits in a C `long long`."""


def size(count: int) -> str:
    """Format a size in bytes, for example as "64 KiB"."""
    if count < 1024:
        return f"{count} B"
    amount, unit = count / 1024, "KiB"
    for larger in ("MiB", "GiB", "TiB"):
        if amount >= 1024:
            amount, unit = amount / 1024, larger
    return f"{amount:.3g} {unit}" if amount < 1000 else f"{amount:.0f} {unit}"


def duration(seconds: float) -> str:
    """Format a duration, for example as "1.3 ms"."""
    if seconds < 0.001:
        return f"{seconds * 1e6:.0f} us"
    if seconds < 1:
        return f"{seconds * 1e3:.3g} ms"
    if seconds < 120:
        return f"{seconds:.3g} s"
    minutes, rest = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours} h {minutes:02d} min" if hours else f"{minutes} min {rest:02d} s"


def counted(count: int, noun: str) -> str:
    """Format a number with its noun, for example as "1 gap", "2,048 gaps" or "3 entries"."""
    if count != 1:
        noun = f"{noun[:-1]}ies" if noun.endswith("y") else f"{noun}s"
    return f"{count:,} {noun}"
