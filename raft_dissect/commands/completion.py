"""The command `completion`: completion scripts for bash, zsh and fish, generated from the parser."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.commands.exits import FINE
from raft_dissect.commands.interface import commands_of, options_of, summaries_of

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterator

    from raft_dissect.commands.arguments import Commands

_PROGRAM = "raft-dissect"
_EPILOG = """\
bash: source <(raft-dissect completion bash), in ~/.bashrc. zsh: raft-dissect completion zsh > FOLDER/_raft-dissect,
with a FOLDER of $fpath. fish: raft-dissect completion fish > ~/.config/fish/completions/raft-dissect.fish"""


def add(commands: Commands, parser: argparse.ArgumentParser) -> None:
    """Add the command; `parser` is the top-level parser for which completions are generated."""
    summary = "a shell completion script"
    command = commands.add_parser("completion", help=summary, description=f"Print {summary}.", epilog=_EPILOG)
    command.add_argument("shell", choices=[*_SCRIPTS])
    command.set_defaults(run=lambda options: _run(options, parser))


def _run(options: argparse.Namespace, parser: argparse.ArgumentParser) -> int:
    for line in _SCRIPTS[options.shell](parser):
        print(line)
    return FINE


def _choices(option: argparse.Action) -> str:
    """Return an option's choices, separated by spaces."""
    return " ".join(map(str, option.choices or ()))


def _bash(parser: argparse.ArgumentParser) -> Iterator[str]:
    commands = commands_of(parser)
    yield "_raft_dissect() {"
    yield '    local word="${COMP_WORDS[COMP_CWORD]}" before="${COMP_WORDS[COMP_CWORD-1]}" words='
    yield '    case "${COMP_WORDS[1]} $before" in'
    for name, command in commands.items():
        for option in options_of(command):
            if option.choices:
                names = "|".join(f'"{name} {flag}"' for flag in option.option_strings)
                yield f'    {names}) COMPREPLY=($(compgen -W "{_choices(option)}" -- "$word")); return;;'
    yield "    esac"
    yield '    case "$COMP_CWORD ${COMP_WORDS[1]}" in'
    yield f'    1\\ *) words="{" ".join(commands)} --help --version";;'
    for name, command in commands.items():
        options = " ".join(flag for option in options_of(command) for flag in option.option_strings)
        yield f'    *\\ {name}) words="{" ".join((*_argument_choices(command), options))}";;'
    yield "    esac"
    yield '    COMPREPLY=($(compgen -W "$words" -- "$word"))'
    yield "}"
    yield f"complete -o default -o bashdefault -F _raft_dissect {_PROGRAM}"


def _zsh(parser: argparse.ArgumentParser) -> Iterator[str]:
    commands, summaries = commands_of(parser), summaries_of(parser)
    yield f"#compdef {_PROGRAM}"
    yield "if (( CURRENT == 2 )); then"
    yield "    local -a commands=("
    for name in commands:
        yield f"        {_quoted(f'{name}:{summaries[name]}')}"
    yield "    )"
    yield "    _describe command commands"
    yield "    _files"
    yield "    return"
    yield "fi"
    yield "local command=$words[2]"
    yield "shift words; (( CURRENT-- ))"
    yield "case $command in"
    for name, command in commands.items():
        yield f"({name})"
        yield "    _arguments \\"
        for option in options_of(command):
            takes = (
                ""
                if option.nargs == 0
                else f":{option.metavar or 'word'}:" + (f"({_choices(option)})" if option.choices else "_files")
            )
            takes = takes.replace("|", "/").replace("[", "").replace("]", "")
            for flag in option.option_strings:
                yield f"        {_quoted(f'*{flag}[{_plain(option)}]{takes}')} \\"
        words = " ".join(_argument_choices(command))
        yield f"        {_quoted(f'*:argument:({words})' if words else '*:capture:_files')};;"
    yield "esac"


def _fish(parser: argparse.ArgumentParser) -> Iterator[str]:
    commands, summaries = commands_of(parser), summaries_of(parser)
    for name in commands:
        about = _quoted(summaries[name])
        yield f"complete -c {_PROGRAM} -n __fish_use_subcommand -a {name} -d {about}"
    for name, command in commands.items():
        begin = f"complete -c {_PROGRAM} -n '__fish_seen_subcommand_from {name}'"
        for option in options_of(command):
            names = " ".join(
                f"-l {flag[2:]}" if flag.startswith("--") else f"-s {flag[1:]}" for flag in option.option_strings
            )
            takes = f" -x -a '{_choices(option)}'" if option.choices else "" if option.nargs == 0 else " -r"
            yield f"{begin} {names}{takes} -d {_quoted(_plain(option))}"
        if words := _argument_choices(command):
            yield f"{begin} -f -a '{' '.join(words)}'"


def _argument_choices(command: argparse.ArgumentParser) -> list[str]:
    """Return the choices of a command's positional arguments."""
    from raft_dissect.commands.interface import arguments_of

    return [str(word) for argument in arguments_of(command) for word in argument.choices or ()]


def _plain(option: argparse.Action) -> str:
    """Return the first clause of an option's help, without shell metacharacters."""
    text = (option.help or "").replace("%%", "%").partition(";")[0].partition(":")[0]
    return "".join(letter for letter in text if letter not in "[]`\\'\"$")


def _quoted(text: str) -> str:
    return "'" + text.replace("'", "") + "'"


_SCRIPTS: dict[str, Callable[[argparse.ArgumentParser], Iterator[str]]] = {"bash": _bash, "zsh": _zsh, "fish": _fish}
