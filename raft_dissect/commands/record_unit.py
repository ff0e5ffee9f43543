"""`record unit`: prints a systemd unit for the given options, and warns about whatever would make the service fail."""

from __future__ import annotations

import os
import pwd
import shlex
import shutil
import site
import stat
import sys
from datetime import UTC
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import raft_dissect
from raft_dissect.capture.source import is_pipe
from raft_dissect.commands.exits import FINE, complain, usage
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.unit import USER, unit_text
from raft_dissect.util.installation import install_command, is_zipapp
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence


def print_unit(options: argparse.Namespace) -> int:
    """Print the unit. Obstacles are only warnings, because the unit may be meant for another host."""
    if options.pid is not None or options.seconds is not None or any(map(str.isdecimal, options.process or ())):
        usage("a PID and --for do not apply to a service; select the server with --port or --process NAME")
    if options.members and (is_pipe(options.members) or options.members.startswith(("/dev/", "/proc/"))):
        usage("--members: the service reads it at every start, so it must be a regular file")
    folder, user = os.path.abspath(options.dir), options.user or USER
    program = Path(sys.argv[0] if is_zipapp() else raft_dissect.__path__[0]).absolute()
    start = [str(program)] if is_zipapp() else ["-m", "raft_dissect"]
    command = [sys.executable, *start, "record", "--dir", folder, "--user", user, *_service_options(options)]
    # The service has neither this working directory, nor this PYTHONPATH, nor this user's own packages.
    is_found = is_zipapp() or str(program.parent) in site.getsitepackages()
    print(unit_text(command, folder, user, None if is_found else str(program.parent)), end="")
    obstacles = (*_directory_obstacles(Directory(folder), user), *_program_obstacles(options, program, user))
    for obstacle in (*obstacles, *_option_obstacles(options, user)):
        complain(f"warning: {obstacle}")
    return FINE


def _service_options(options: argparse.Namespace) -> Iterator[str]:
    """Convert the parsed options back into command-line arguments."""
    size = options.max_size
    values = {
        "--interface": options.interface or (),
        "--process": options.process or (),
        "--port": [options.port and ",".join(map(str, options.port))],
        "--layout": [options.layout],
        "--tz": [None if options.tz is UTC else str(options.tz).removeprefix("UTC")],
        "--name": [f"{server}={name}" for server, name in options.name],
        "--members": [options.members and os.path.abspath(options.members)],
        "--metrics": [options.metrics],
        "--keep": [f"{options.keep // SECOND_NS}s"],
        "--max-size": [size if size % (1 << 20) else f"{size >> 20}M"],
        "--max-incidents": [options.max_incidents],
        "--on-incident": [options.on_incident and shlex.join(_absolute(options.on_incident))],
    }
    yield from (f"{option}={value}" for option, given in values.items() for value in given if value)
    yield from (f"--{flag}" for flag in ("clients", "content") if getattr(options, flag))


def _absolute(command: Sequence[str]) -> list[str]:
    """Resolve the program, and the arguments that name existing files, because the service runs in `/`."""
    program, *arguments = command
    found = shutil.which(program) or program
    files = [os.path.abspath(word) if {*"./"} & {*word} and os.path.exists(word) else word for word in arguments]
    return [os.path.abspath(found) if os.sep in found else found, *files]


def _directory_obstacles(directory: Directory, user: str) -> Iterator[str]:
    path = directory.path
    if os.path.lexists(path) and not os.path.isdir(path):
        yield f"{path} is not a directory"
    elif foreign := directory.foreign_folder():
        yield f"{foreign} holds other data than the recorder's; choose another --dir"
    elif barrier := _barrier(path.parent if _is_handed_over(directory) else path, user):
        yield f"user {user} cannot enter {barrier}, so the service cannot record; choose another --dir"


def _is_handed_over(directory: Directory) -> bool:
    """Whether the directory holds at most an earlier recording, as far as the current user can see."""
    try:
        names = {*os.listdir(directory.path)}
    except OSError:
        return True
    if not names:
        return directory.path.stat().st_uid == 0
    return directory.has_format() and names <= {folder.name for folder in directory.folders}


def _program_obstacles(options: argparse.Namespace, program: Path, user: str) -> Iterator[str]:
    if program.stat().st_uid != 0:
        yield f"the service starts {program} as root, but its owner can change it; install it as root, such as in /opt"
    if options.metrics is None:
        return  # everything else is loaded before root is dropped
    if find_spec("prometheus_client") is None:
        yield f"--metrics requires the prometheus-client package: {install_command('prometheus-client>=0.27')}"
    for path in (os.__file__,) if is_zipapp() else (program, os.__file__):
        if barrier := _barrier(Path(path), user):
            yield f"with --metrics, user {user} must read {path}, but cannot access {barrier}; install it in /opt"
            return


def _option_obstacles(options: argparse.Namespace, user: str) -> Iterator[str]:
    if user != USER and _account(user) is None:
        yield f"there is no user {user}"
    if options.members is not None and not os.path.isfile(options.members):
        yield f"--members: {options.members} is not a file"
    if options.on_incident:
        hook, *arguments = _absolute(options.on_incident)
        if shutil.which(hook) is None:
            yield f"--on-incident: {hook} is not a program"
        for word in filter(os.path.isabs, (hook, *arguments)):
            if barrier := _barrier(Path(word), user):
                yield f"--on-incident: user {user} cannot access {barrier}"
                return


def _barrier(path: Path, user: str) -> Path | None:
    """Return the first folder on a path that the user cannot enter, or the file if the user cannot read it.

    A user who does not exist yet has the permissions of others. Access control lists are ignored.
    """
    account = _account(user)
    if account is not None and account.pw_uid == 0:
        return None
    groups = [] if account is None else os.getgrouplist(user, account.pw_gid)
    for part in (*reversed(path.parents), *reversed(Path(os.path.realpath(path)).parents), path):
        try:
            found = part.stat()
        except OSError:
            continue
        is_owner = account is not None and found.st_uid == account.pw_uid
        allowed = found.st_mode >> (6 if is_owner else 3 if found.st_gid in groups else 0)
        if not allowed & (os.X_OK if stat.S_ISDIR(found.st_mode) else os.R_OK):
            return part
    return None


def _account(user: str) -> pwd.struct_passwd | None:
    try:
        return pwd.getpwnam(user)
    except KeyError:
        return None
