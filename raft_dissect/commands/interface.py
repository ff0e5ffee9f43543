"""Introspection of the argument parser, for the help, shell completion and the man page.

argparse has no public API for this. The private names used here have not changed since Python 3.2.
"""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


def commands_of(parser: argparse.ArgumentParser) -> Mapping[str, argparse.ArgumentParser]:
    """Return the parser of each command, by name."""
    found = (action.choices for action in parser._actions if isinstance(action, argparse._SubParsersAction))
    return next(found, {})


def summaries_of(parser: argparse.ArgumentParser) -> Mapping[str, str]:
    """Return the one-line help of each command, by name."""
    actions = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
    return {choice.dest: choice.help or "" for action in actions for choice in action._choices_actions}


def options_of(parser: argparse.ArgumentParser) -> Sequence[argparse.Action]:
    """Return the options that a command's help lists."""
    return [action for action in parser._actions if action.option_strings and action.help != argparse.SUPPRESS]


def arguments_of(parser: argparse.ArgumentParser) -> Sequence[argparse.Action]:
    """Return a command's positional arguments."""
    return [action for action in parser._actions if not action.option_strings]
