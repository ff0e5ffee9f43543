"""Inspects the host repeatedly in a child process, because the analysis itself runs without root.

The child keeps root to read /proc and the data directory. It takes no input, and ends with its parent. For each round
it starts another process, which drops root before it resolves names and probes the members.
"""

from __future__ import annotations

import math
import os
import select
import signal
import socket
import time
from collections import deque
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, NoReturn

from raft_dissect.capture.host_records import decode_facts, encode_facts
from raft_dissect.capture.interfaces.namespaces import has_other_network, network_of
from raft_dissect.capture.interfaces.privileges import drop_privileges
from raft_dissect.host.addresses import with_addresses
from raft_dissect.host.conntrack import translations
from raft_dissect.host.drops.counter import DropCounter
from raft_dissect.host.drops.members import with_drops
from raft_dissect.host.inspection import inspections
from raft_dissect.host.load import counters, load_between
from raft_dissect.host.probes import Api, probe, resolve
from raft_dissect.host.process import SlowAppends, appending, is_suspended
from raft_dissect.host.redirections import with_redirections
from raft_dissect.util.addresses import port_number

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Self

    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.host.inspection import Target
    from raft_dissect.host.load import Counters
    from raft_dissect.values.host import HostFacts

_PAUSE_SECONDS = 2.0
_SAMPLE_SECONDS = 0.1
_FIRST_SECONDS = 5.0
"""How long to wait for the first facts of a running server. A hanging file system must not prevent the capture."""
_SUSPENSION_SECONDS = 5.0
"""A suspended server brings the next round forward at most this often, because a round may probe all members."""
_LOAD_READINGS = 4
"""The load is averaged over this many rounds."""
_EXIT_SECONDS = 0.5
_IMPORTED_LATER = ("_strptime", "encodings.idna", "ipaddress")
"""Modules that lookups and probes import lazily. They may be unreadable without root."""


class HostWatch:
    """A running inspection, as a context manager. Create it before root is dropped, and before any thread starts."""

    def __init__(self, target: Target, user: str | None, *, probes: bool = False, counts_drops: bool = False) -> None:
        """`user` is as for `drop_privileges`. With `probes`, each round connects to the members.

        `counts_drops` loads an eBPF program, and is useless for a single round.
        """
        self._socket, other = socket.socketpair()
        self._received = b""

        def inspect() -> None:
            self._socket.close()
            _inspect_repeatedly(target, other, user, probes, counts_drops)

        with other:
            self._child = _forked(inspect)

    def wait(self, seconds: float | None = _FIRST_SECONDS) -> HostFacts | None:
        """Return the next facts; None if there are none within `seconds`, or if the inspection has failed."""
        while b"\n" not in self._received:
            if not select.select([self._socket], [], [], seconds)[0] or not (data := self._socket.recv(1 << 16)):
                return None
            self._received += data
        record, _, self._received = self._received.partition(b"\n")
        try:
            return decode_facts(record)
        except ValueError:
            return None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()
        deadline = time.monotonic() + _EXIT_SECONDS  # the child may be blocked in a file system
        with suppress(ChildProcessError):
            while not os.waitpid(self._child, os.WNOHANG)[0] and time.monotonic() < deadline:
                time.sleep(0.005)


def _forked(function: Callable[[], None]) -> int:
    return os.fork() or _run_and_exit(function)


def _run_and_exit(function: Callable[[], None]) -> NoReturn:
    """Run a child process without the standard streams. After any error, its parent simply receives no facts."""
    try:
        null = os.open(os.devnull, os.O_RDWR)
        for stream in range(3):
            os.dup2(null, stream)
        function()
    finally:
        os._exit(0)


def _inspect_repeatedly(
    target: Target, parent: socket.socket, user: str | None, probes: bool, counts_drops: bool
) -> None:
    for module in _IMPORTED_LATER:
        import_module(module)
    pid = None if target.server is None else target.server.pid
    namespace = pid if pid is not None and has_other_network(pid) else None
    # Our resolver speaks only for a server that shares our network and our hosts file.
    resolves = namespace is None and (pid is None or _shares_hosts_file(pid))
    api = Api() if target.has_api else None
    readings = deque([counters(pid) if pid else None], maxlen=_LOAD_READINGS)

    def send(facts: HostFacts, server: LocalServer | None, *, is_first: bool) -> None:
        translated, flows = translations(_member_ports(facts)) if server else [], drops.totals()
        drop_privileges(user, is_loaded=True)
        facts = with_addresses(facts._replace(members=resolve(facts.members)) if resolves else facts, server)
        facts = with_drops(with_redirections(facts, server, translated), flows)
        if is_first or not probes:
            parent.sendall(encode_facts(_with_load(facts, server, readings[0])) + b"\n")
        if probes:
            facts = _after_probes(facts._replace(probes=probe(facts.members, api=api)), server)
            facts = with_drops(facts, drops.totals())
            parent.sendall(encode_facts(_with_load(facts, server, readings[0])) + b"\n")

    appends, suspended_at = SlowAppends(), -math.inf
    with network_of(namespace), DropCounter() as drops:
        for number, (facts, server) in enumerate(inspections(target)):
            readings.append(server and counters(server.pid))
            stalls = appends.milliseconds
            process = facts.process and facts.process._replace(slow_appends_ms=stalls)
            wait = partial(_wait_and_sample, appends, server)
            job = partial(send, facts._replace(process=process), server, is_first=not number)
            suspended_at = time.monotonic() if facts.is_paused else suspended_at
            unsuspended = server if time.monotonic() - suspended_at > _SUSPENSION_SECONDS else None
            has_news = partial(_has_news, appends, len(stalls), unsuspended)
            # On a starved host, starting the counter takes seconds, for which the first round must not wait.
            meanwhile = partial(drops.start, _member_ports(facts) if counts_drops and not number else ())
            if not _run_round(job, meanwhile, parent, wait) or wait([parent.fileno()], _PAUSE_SECONDS, has_news):
                return


def _member_ports(facts: HostFacts) -> set[int]:
    return {port for member in facts.members if (port := port_number(member.address))}


def _has_news(appends: SlowAppends, known_stalls: int, unsuspended: LocalServer | None) -> bool:
    """Whether the next round is due at once. A short watch may end before the pause does, and so may a suspension.

    The second stall proves a slow disk. `unsuspended` is the server, unless a recent round has found it suspended.
    """
    is_slow = known_stalls < 2 <= len(appends.milliseconds)
    return is_slow or (unsuspended is not None and is_suspended(unsuspended.pid))


def _after_probes(facts: HostFacts, server: LocalServer | None) -> HostFacts:
    """Add a carrier loss or a pause that began during the probes. They take seconds, and may end the watch."""
    process = facts.process
    if server is not None and process is not None and is_suspended(server.pid):
        process = process._replace(is_paused=True)
    return facts._replace(process=process, counters=with_addresses(facts, server).counters)


def _with_load(facts: HostFacts, server: LocalServer | None, since: Counters | None) -> HostFacts:
    """Add the load up to this moment. The probe of a starved server takes seconds, and may end the watch."""
    if server is None or facts.process is None:
        return facts
    return facts._replace(process=facts.process._replace(load=load_between(since, counters(server.pid))))


def _wait_and_sample(
    appends: SlowAppends,
    server: LocalServer | None,
    files: list[int],
    seconds: float,
    has_news: Callable[[], bool] = lambda: False,
) -> list[int]:
    """Time the server's writes for `seconds`, or until `has_news` is true. Return earlier with readable files."""
    deadline = time.monotonic() + seconds
    while not (ready := select.select(files, [], [], _SAMPLE_SECONDS)[0]) and time.monotonic() < deadline:
        appends.note(() if server is None else appending(server.pid), time.monotonic())
        if has_news():
            break
    return ready


def _run_round(
    send: Callable[[], None],
    meanwhile: Callable[[], None],
    parent: socket.socket,
    wait: Callable[[list[int], float], list[int]],
) -> bool:
    """Run a function in another process until it ends, or until the parent leaves. Return whether it has ended."""
    finished, running = os.pipe()
    child = _forked(send)
    os.close(running)
    meanwhile()
    has_left = parent.fileno() in wait([parent.fileno(), finished], math.inf)
    os.close(finished)
    if has_left:
        os.kill(child, signal.SIGKILL)
    os.waitpid(child, 0)
    return not has_left


def _shares_hosts_file(pid: int) -> bool:
    try:
        return os.path.samefile("/etc/hosts", f"/proc/{pid}/root/etc/hosts")
    except OSError:
        return False
