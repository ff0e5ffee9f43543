"""Normalizes the command line before it is parsed."""

from __future__ import annotations

import os
import re
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.commands.exits import usage

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

_NEGATIVE_OFFSET = r"-\d\d?:?\d*"
_EMPTY_OPTION = re.compile(r"--[\w-]+=")


def normalized_argv(arguments: Sequence[str], commands: Collection[str]) -> list[str]:
    """Insert the default command `report`, and protect a negative `--tz` offset from argparse.

    An empty argument exits with code 2, because it usually comes from an unset shell variable.
    """
    for before, argument in pairwise(["", *arguments]):
        if argument == "" or _EMPTY_OPTION.fullmatch(argument):
            name = argument.rstrip("=") or (before if before.startswith("-") else "an argument")
            usage(f"{name} is empty; is a shell variable unset?")
    found = [*arguments]
    if "--tz" in found[:-1] and re.fullmatch(_NEGATIVE_OFFSET, found[found.index("--tz") + 1]):
        at = found.index("--tz")
        found[at : at + 2] = [f"--tz={found[at + 1]}"]  # otherwise argparse takes it for an option
    if found and found[0] not in commands and _implies_report(found[0]):
        found.insert(0, "report")
    return found


def _implies_report(first: str) -> bool:
    """Whether the first argument is a file or a command option, which implies the default command `report`."""
    if first.startswith("-") and first != "-":
        return not any(option.startswith(first) for option in ("-h", "--help", "--version"))
    return first == "-" or "." in first or os.path.exists(first)
