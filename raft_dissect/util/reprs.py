"""Short `repr` strings for results, which may hold a whole capture's facts, or private data."""

from __future__ import annotations

_LONGEST = 100
"""Maximum characters of one value."""


def brief(item: object, *attributes: str, **values: object) -> str:
    """Return `<Class name=value ...>` with some attributes of `item`, followed by `values`.

    None is left out, and long values are truncated. Never pass SQL, rows or payloads: a `repr` ends up in logs.
    """
    shown = {name: getattr(item, name) for name in attributes} | values
    parts = [f"{name}={_text(value)}" for name, value in shown.items() if value is not None]
    return f"<{' '.join([type(item).__name__, *parts])}>"


def counts(item: object, *attributes: str) -> dict[str, int]:
    """Return the lengths of some attributes, as `values` for `brief`."""
    return {name: len(getattr(item, name)) for name in attributes}


def _text(value: object) -> str:
    text = f"{value:.6g}" if isinstance(value, float) else str(value)
    if len(text) > _LONGEST:
        text = text[: _LONGEST - 3] + "..."
    return repr(text) if isinstance(value, str) else text
