"""Report which modules Cython can compile, and which are compiled. Behaviour is the same either way."""

from __future__ import annotations

from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

_PACKAGE = Path(__file__).parent
_INLINED = ("raft_dissect.util.octets",)
"""Modules whose .pxd holds their compiled form, which is inlined where it is used."""


def module_names() -> list[str]:
    """Return the modules to compile: those with a .pxd file beside them, which declares their C types."""
    paths = (path.relative_to(_PACKAGE.parent) for path in _PACKAGE.rglob("*.pxd") if path.with_suffix(".py").exists())
    names = {".".join(path.with_suffix("").parts) for path in paths}
    return sorted(names.difference(_INLINED))


def is_compiled(name: str) -> bool:
    return str(import_module(name).__file__).endswith(tuple(EXTENSION_SUFFIXES))


def describe(names: Sequence[str]) -> str:
    """Return `compiled` if all these modules are compiled, `uncompiled` if none is, or else list the exceptions."""
    plain = [name for name in names if not is_compiled(name)]
    if len(plain) == len(names):
        return "uncompiled"
    return f"compiled except {', '.join(plain)}" if plain else "compiled"
