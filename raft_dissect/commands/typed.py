"""What people type, as the parser takes it."""

from __future__ import annotations

import os
import re
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.commands.exits import usage

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

_WEST = r"-\d\d?:?\d*"
_EMPTY_OPTION = re.compile(r"--[\w-]+=")


def understood(arguments: Sequence[str], commands: Collection[str]) -> list[str]:
    """The same arguments with what may be left out: a file alone asks for its report.

    An empty one ends the run with exit code 2, as nobody means it: a variable of the shell was not set.
    """
    for before, argument in pairwise(["", *arguments]):
        if argument == "" or _EMPTY_OPTION.fullmatch(argument):
            name = argument.rstrip("=") or (before if before.startswith("-") else "an argument")
            usage(f"{name} is empty; is a shell variable unset?")
    found = [*arguments]
    if "--tz" in found[:-1] and re.fullmatch(_WEST, found[found.index("--tz") + 1]):
        at = found.index("--tz")
        found[at : at + 2] = [f"--tz={found[at + 1]}"]  # else it would be taken for an option
    if found and found[0] not in commands and _is_of_report(found[0]):
        found.insert(0, "report")
    return found


def _is_of_report(first: str) -> bool:
    """Whether a first argument that is no command is a file, or an option that only commands have."""
    if first.startswith("-") and first != "-":
        return not any(option.startswith(first) for option in ("-h", "--help", "--version"))
    return first == "-" or "." in first or os.path.exists(first)
