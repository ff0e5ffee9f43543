"""Stand-ins for Wireshark's programs."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def stand_in(folder: Path) -> str:
    """A fast stand-in for a tshark that loads the only script in a folder."""
    path = folder.parent / "tshark"
    path.write_text(
        f"""#!/bin/sh
case "$*" in
*lua_script*) echo "craft.lua:5: there cannot be two protocols with the same name" >&2 ;;
*folders*) printf 'Temp:\\t/tmp\\nPersonal Lua Plugins:\\t{folder}\\n' ;;
*protocols*) [ "$(ls {folder})" = craft.lua ] && printf 'C-Raft\\tCRAFT\\tcraft\\n' ;;
*) echo "TShark (Wireshark) 4.0.17 (Git v4.0.17)" ;;
esac
true
"""
    )
    path.chmod(0o755)
    return str(path)


def program(folder: Path, output: str) -> str:
    """A program that prints a fixed output for any arguments."""
    path = folder / "tshark"
    path.write_text(f"#!/bin/sh\ncat <<'END'\n{output}\nEND\n")
    path.chmod(0o755)
    return str(path)
