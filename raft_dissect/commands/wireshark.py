"""The command `wireshark`: installs, removes or locates the Lua dissector."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.commands.exits import FINE, MISSING, complain

if TYPE_CHECKING:
    import argparse

    from raft_dissect.commands.arguments import Commands


def add(commands: Commands) -> None:
    summary = "the dissector for Wireshark and tshark"
    command = commands.add_parser("wireshark", help=summary, description=f"Install or remove {summary}.")
    command.set_defaults(run=run)
    command.add_argument(
        "what",
        choices=["install", "remove", "path"],
        help="install: copy it into your plugin folder, and check that tshark loads it; remove: delete that copy; "
        "path: print the script's path, for tshark -X lua_script:FILE",
    )


def run(options: argparse.Namespace) -> int:
    from raft_dissect.wireshark import WiresharkError, install, path, remove

    try:
        if options.what == "path":
            print(path())
        elif options.what == "install":
            print(f"installed as {install()}")
        else:
            removed = remove()
            print("the dissector is not installed" if removed is None else f"removed {removed}")
    except WiresharkError as error:
        return complain(str(error), MISSING)
    except OSError as error:
        return complain(f"{error.filename}: {error.strerror}", MISSING)
    return FINE
