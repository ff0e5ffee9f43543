"""The manual page, raft-dissect.1, made of what the program's own help says."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import __version__, cli
from raft_dissect.commands.guide import EXAMPLES, EXIT_CODES
from raft_dissect.commands.interface import arguments_of, commands_of, options_of, summaries_of
from tests.support.paths import ROOT

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator

PAGE = ROOT / "docs" / "raft-dissect.1"


def man_page() -> str:
    """The page in the macros of man(7)."""
    return "\n".join(_lines(cli._parser())) + "\n"


def _lines(parser: argparse.ArgumentParser) -> Iterator[str]:
    summaries = summaries_of(parser)
    yield f'.TH RAFT-DISSECT 1 "" "raft_dissect {__version__}" "User Commands"'
    yield ".SH NAME"
    yield r"raft-dissect \- read the Raft traffic of dqlite, cowsql, LXD, Incus, MicroK8s and Juju clusters"
    yield ".SH SYNOPSIS"
    yield r".B raft-dissect"
    yield r"[\fICOMMAND\fR] [\fIOPTION\fR]... \fIFILE\fR..."
    yield ".SH DESCRIPTION"
    yield _text(parser.description or "")
    yield _text("Without a command, FILE is passed to report.")
    yield ".SH COMMANDS"
    for name, command in commands_of(parser).items():
        yield f".SS {name}"
        yield _text(f"{summaries[name][:1].upper()}{summaries[name][1:]}.")
        for option in (*arguments_of(command), *options_of(command)):
            yield from _option(option)
        if command.epilog:
            yield ".PP"
            yield _text(" ".join(command.epilog.split()))
        for code, meaning in sorted(EXIT_CODES.get(name, {}).items()):
            yield from (".TP", f"exit code {code}", _text(meaning))
        for purpose, line in EXAMPLES[name].items():
            yield ".TP"
            yield rf"\fB{_text(line)}\fR"
            yield _text(purpose)
    yield ".SH SEE ALSO"
    yield ".BR tcpdump (8),"
    yield ".BR tshark (1),"
    yield ".BR editcap (1)"


def _option(option: argparse.Action) -> Iterator[str]:
    takes = option.metavar if option.metavar else "|".join(map(str, option.choices or ())) or option.dest.upper()
    yield ".TP"
    if not option.option_strings:
        yield rf"\fI{_text(str(takes))}\fR"
    else:
        names = ", ".join(rf"\fB{_text(one)}\fR" for one in option.option_strings)
        yield names if option.nargs == 0 else rf"{names} \fI{_text(str(takes))}\fR"
    yield _text((option.help or "").replace("%%", "%"))


def _text(text: str) -> str:
    """Text that means nothing to troff."""
    text = text.replace("\\", r"\e").replace("-", r"\-")
    return rf"\&{text}" if text.startswith((".", "'")) else text


if __name__ == "__main__":
    PAGE.write_text(man_page())
