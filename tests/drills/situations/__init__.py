"""Situations from public bug reports. Every named subclass of `Situation` in a module of this package is one."""

from __future__ import annotations

import importlib
import pkgutil

from tests.drills.situation import Situation


def _discover() -> dict[str, type[Situation]]:
    modules = [importlib.import_module(f"{__name__}.{module.name}") for module in pkgutil.iter_modules(__path__)]
    classes = [value for module in modules for value in vars(module).values() if isinstance(value, type)]
    named = {cls.name: cls for cls in classes if issubclass(cls, Situation) and cls.name}
    return dict(sorted(named.items()))


SITUATIONS = _discover()
