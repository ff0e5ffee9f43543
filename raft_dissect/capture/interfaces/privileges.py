"""Drops root privileges, which are needed only to open the capture."""

from __future__ import annotations

import ctypes
import os
import pwd
import struct
import sys
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import NamedTuple

from raft_dissect.capture.errors import UnavailableError
from raft_dissect.util.installation import is_zipapp

_NOBODY = "nobody"
_PR_SET_NO_NEW_PRIVS = 38
_CAPABILITY_VERSION = 0x20080522
"""_LINUX_CAPABILITY_VERSION_3 of linux/capability.h: two words of 32 capabilities, each with three masks."""


class ProcessIdentity(NamedTuple):
    user: str
    uid: int
    gid: int


def user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def drop_privileges(user: str | None = None, *, is_loaded: bool = False) -> ProcessIdentity | None:
    """Permanently switch to an ordinary user and its groups, and drop all capabilities. Open captures stay open.

    A root process switches to `user`, which defaults to the user who invoked sudo, or else to `nobody`. A non-root
    process only loses its capabilities, and nothing changes if `user` is "root"; both cases return None.

    Raises UnavailableError for an unknown user, if any privilege remains, or if the new user cannot read the program's
    modules. `is_loaded` skips the last check, for callers that have imported everything they need.
    """
    if user == "root":
        return None
    identity = wanted_identity(user) if os.geteuid() == 0 else None
    if identity is not None:
        _import_deferred()
        _become(identity)
    _lose_capabilities()
    if identity is not None:
        _verify(identity)
        if not is_loaded:
            _check_program(identity)
    return identity


def wanted_identity(user: str | None) -> ProcessIdentity:
    """Return the user that `drop_privileges` switches to. Raises UnavailableError if there is no such user."""
    try:
        if user is not None:
            entry = pwd.getpwnam(user)
        elif int(os.environ.get("SUDO_UID", "0")) != 0:
            entry = pwd.getpwuid(int(os.environ["SUDO_UID"]))
        else:
            entry = pwd.getpwnam(_NOBODY)
    except (KeyError, ValueError) as error:
        name = user or os.environ.get("SUDO_UID", _NOBODY)
        raise UnavailableError(name, "no such user to run as") from error
    return ProcessIdentity(entry.pw_name, entry.pw_uid, entry.pw_gid)


def _import_deferred() -> None:
    """Import the modules that `lazy import` statements have deferred, as the standard library does for `Path.glob`.

    Python's files may be readable only by root.
    """
    tried: set[str] = set()
    while names := sys.lazy_modules - tried:  # each import can defer others
        tried |= names
        for name in sorted(names):
            with suppress(ImportError):  # the set also names the attributes of `lazy from` statements
                import_module(name)


def _become(identity: ProcessIdentity) -> None:
    try:
        os.initgroups(identity.user, identity.gid)
        os.setresgid(identity.gid, identity.gid, identity.gid)
        os.setresuid(identity.uid, identity.uid, identity.uid)
    except OSError as error:
        problem = f"cannot drop root privileges: {error.strerror}"
        advice = (
            "keep running as root: --user root",
            "or let the container or the service change users (--cap-add SETUID --cap-add SETGID)",
        )
        raise UnavailableError(identity.user, problem, advice) from error


def _lose_capabilities() -> None:
    """Drop all capabilities, and prevent executed programs from gaining any."""
    library = ctypes.CDLL(None, use_errno=True)
    library.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    header, nothing = struct.pack("=Ii", _CAPABILITY_VERSION, 0), bytes(24)
    library.capset(header, nothing)


def _verify(identity: ProcessIdentity) -> None:
    """Try to become root again, which must fail."""
    for become_root in (partial(os.setresuid, 0, 0, 0), partial(os.setresgid, 0, 0, 0), partial(os.setgroups, [0])):
        try:
            become_root()
        except PermissionError:
            continue
        raise UnavailableError(identity.user, "could not drop root privileges permanently")
    if os.getresuid() != (identity.uid,) * 3 or os.getresgid() != (identity.gid,) * 3:
        raise UnavailableError(identity.user, "could not drop root privileges")


def _check_program(identity: ProcessIdentity) -> None:
    # A zipapp is in memory by now, so its file need not stay readable.
    for path in (os.__file__,) if is_zipapp() else (__file__, os.__file__):
        if not os.access(path, os.R_OK):
            raise UnavailableError(
                path,
                f"user {identity.user} cannot read the program after root is dropped",
                (
                    "select another user with --user, or keep running as root with --user root",
                    "or install it in a world-readable directory",
                ),
            )
