"""Reads the type annotations of facts, so that outputs can distinguish numbers, text and server ids."""

from __future__ import annotations

import sys
from functools import cache
from types import SimpleNamespace
from typing import get_args, get_type_hints

from raft_dissect.cluster.facts import ServerName
from raft_dissect.values import Place

_FOR_TYPE_CHECKERS = {"Place": Place, "ServerName": ServerName}
"""Names that the fact modules import only under `TYPE_CHECKING`."""
_ROLES = ("roles", "role_name")
"""Attributes of type `str | int` that do not refer to servers."""


@cache
def annotation(owner: type, name: str) -> object:
    """Return the type of a field or property, or None if the class does not declare it."""
    member = getattr(owner, name, None)
    is_property = isinstance(member, property)
    declared = member.fget.__annotations__.get("return") if is_property else owner.__annotations__.get(name)  # type: ignore[union-attr]  # is_property
    if declared is None:
        return None
    holder = SimpleNamespace(__annotations__={name: declared})  # one field at a time, because others may not resolve
    try:
        return get_type_hints(holder, vars(sys.modules[owner.__module__]), _FOR_TYPE_CHECKERS)[name]
    except NameError:  # a class imported only under TYPE_CHECKING: neither a number nor a server
        return object


def item_type(owner: type, name: str) -> type:
    """Return the item class of a tuple attribute."""
    item: type = get_args(annotation(owner, name))[0]
    return item


@cache
def names_servers(owner: type, name: str) -> bool:
    """Whether an attribute holds the ids or names of one or more servers."""
    hint = annotation(owner, name)
    options = get_args(hint)
    return name == "id" or (name not in _ROLES and (ServerName in options or {int, str} <= {*options}))
