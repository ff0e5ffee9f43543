"""Enters the network namespace of another process. Sockets opened in that namespace remain in it afterwards."""

from __future__ import annotations

import os
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import UnavailableError

if TYPE_CHECKING:
    from collections.abc import Iterator

_OWN = "/proc/thread-self/ns/net"


def has_other_network(pid: int) -> bool:
    """Whether a process is in a different network namespace from this thread. Raises OSError."""
    return not os.path.samefile(f"/proc/{pid}/ns/net", _OWN)


@contextmanager
def network_of(pid: int | None) -> Iterator[None]:
    """Temporarily move this thread into the network namespace of a process; do nothing if the PID is None.

    Raises UnavailableError if CAP_SYS_ADMIN is missing, or if the process has exited.
    """
    with ExitStack() as stack:
        if pid is not None:
            try:
                own = stack.enter_context(open(_OWN, "rb"))
                with open(f"/proc/{pid}/ns/net", "rb") as other:
                    os.setns(other, os.CLONE_NEWNET)
            except OSError as error:
                hint = " (it needs root, or CAP_SYS_ADMIN)" if isinstance(error, PermissionError) else ""
                problem = f"cannot enter its network namespace: {error.strerror}{hint}"
                raise UnavailableError(f"process {pid}", problem) from error
            stack.callback(os.setns, own, os.CLONE_NEWNET)
        yield
