"""Lets a subpackage stand in for the function of `raft_dissect.api` that has the same name.

Importing a subpackage binds its name in `raft_dissect`, so a function cannot be exported under that name.
"""

from __future__ import annotations

import sys
from importlib import import_module
from types import ModuleType
from typing import Any


class _CallablePackage(ModuleType):
    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        package, _, name = self.__name__.rpartition(".")
        return getattr(import_module(f"{package}.api"), name)(*args, **kwargs)


def make_callable(name: str) -> None:
    """Make a call of the imported subpackage `name` a call of the function."""
    sys.modules[name].__class__ = _CallablePackage
