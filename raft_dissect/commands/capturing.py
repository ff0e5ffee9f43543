"""Options and set-up shared by all commands that capture live traffic."""

from __future__ import annotations

import argparse
import os
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.commands.exits import USAGE, complain, usage

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.detection import Sources
    from raft_dissect.capture.processes import ProcessCapture
    from raft_dissect.tls.joined import JoinedCapture
    from raft_dissect.tls.keylog import KeyLog

    Options = argparse.ArgumentParser | argparse._ArgumentGroup

_UNTRACED = "warning: the process has exited, so only packets are captured; --pid follows a server across restarts"
_ANALYSIS = (
    "hashlib",
    "ipaddress",
    "socket",
    "statistics",
    "unicodedata",
    "raft_dissect.clients.observed",
    "raft_dissect.cluster.encrypted.analysis",
    "raft_dissect.cluster.encrypted.backlogs",
    "raft_dissect.diagnosis.causes",
    "raft_dissect.diagnosis.clients",
    "raft_dissect.diagnosis.clocks",
    "raft_dissect.dissection",
    "raft_dissect.streams.clients",
    "raft_dissect.tls.estimates.estimates",
    "raft_dissect.tls.estimates.traffic",
    "raft_dissect.wire.client_codec",
)
"""Modules that the analysis imports lazily, for every command."""


def add_sources(command: Options) -> None:
    """Add the options for the sources, the duration and the user."""
    command.add_argument(
        "-i",
        "--interface",
        action="append",
        metavar="IFACE",
        help="capture on this interface (name, pattern such as 'veth*', or any); repeatable",
    )
    command.add_argument(
        "--process",
        action="append",
        metavar="NAME|PID",
        help="read the plaintext traffic of this process (name, PID, or auto for all known programs); repeatable",
    )
    command.add_argument(
        "--pid",
        type=_pid,
        help="the local server to watch, if there are several or it is not detected; cannot be combined with -i "
        "or --process",
    )
    command.add_argument("--for", dest="seconds", type=seconds, metavar="SECONDS", help="stop after this many seconds")
    command.add_argument(
        "--user",
        metavar="NAME",
        help="switch from root to this user once capturing has started (default: the user who ran sudo, or nobody)",
    )


def seconds(text: str) -> float:
    """Parse a positive number of seconds."""
    try:
        seconds = float(text)
    except ValueError:
        seconds = 0.0
    if not 0 < seconds < 1e9:
        raise argparse.ArgumentTypeError(f"not a positive number of seconds: {text}")
    return seconds


def _pid(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and int(text)):
        raise argparse.ArgumentTypeError(f"not a process id: {text}")
    return int(text)


def detect(options: argparse.Namespace) -> Sources | None:
    """Find the local server unless the options name a source, and store the server's ports in `options`.

    Exits with code 2 and a list of choices if there is no server or more than one. Raises CaptureError.
    """
    if options.interface or options.process:
        if options.pid is not None:
            usage("--pid cannot be combined with -i or --process")
        return None
    if not sys.platform.startswith("linux"):
        usage("finding the local server requires Linux; read a capture file instead")
    from raft_dissect.capture.detection import SelectionError, detect_sources

    try:
        sources = detect_sources(options.pid, options.port)
    except SelectionError as error:
        complain(str(error))
        print(*(f"  {choice}" for choice in error.choices), sep="\n", file=sys.stderr)
        raise SystemExit(USAGE) from None
    options.port = sources.ports
    return sources


def open_source(
    options: argparse.Namespace, detected: Sources | None, ring_size: int | None = None, *, clients: bool = False
) -> Capturing:
    """Open the sources that `detect` returned, or else the ones named in the options. Raises CaptureError.

    With `clients`, the traffic between the server processes and dqlite's clients is captured too.
    """
    from raft_dissect.capture.interfaces.live import RING_SIZE, open_interfaces

    size = ring_size or RING_SIZE
    is_quiet = getattr(options, "quiet", False)
    # A line on standard error would garble the full screen.
    notify: Callable[[str], object] = (lambda _: None) if is_quiet or getattr(options, "screen", False) else log
    if detected is not None:
        capture, mode = _open_detected(detected, size, clients, notify)
        if not is_quiet:
            complain(f"found {detected.describe()}; {mode}")
        return capture
    if options.process:
        processes: JoinedCapture | ProcessCapture
        if options.interface:
            from raft_dissect.tls.joined import open_both

            processes = open_both(options.interface, options.process, options.port, ring_size=size, clients=clients)
            processes.when_untraced = lambda: notify(_UNTRACED)
        else:
            from raft_dissect.capture.processes import open_processes

            processes = open_processes(options.process, ring_size=size, clients=clients)
        if not processes.followed:
            complain(f"{processes.files[-1]}: no such process yet; waiting for it to start")
        return processes
    packets = open_interfaces(options.interface, options.port, ring_size=size)
    if not packets.link_types:
        complain(f"{' '.join(packets.files)}: no matching interface yet; waiting for one to appear")
    return packets


def _open_detected(
    sources: Sources, ring_size: int, clients: bool, notify: Callable[[str], object]
) -> tuple[Capturing, str]:
    """Capture the server's process and packets, or only its packets if the process cannot be read.

    Also returns a description of what is captured. Promiscuous mode is not used: the server's own packets do not need
    it, and on a bridge it would add the traffic of other clusters.
    """
    from raft_dissect.capture.interfaces.live import open_interfaces
    from raft_dissect.capture.interfaces.namespaces import network_of
    from raft_dissect.capture.processes.permission import ProcessesUnavailableError
    from raft_dissect.tls.joined import open_both

    with network_of(sources.namespace):
        try:
            both = open_both(
                sources.interfaces, sources.followed(notify), sources.ports, ring_size, clients, promiscuous=False
            )
        except ProcessesUnavailableError as error:
            packets = open_interfaces(sources.interfaces, sources.ports, ring_size=ring_size, promiscuous=False)
            return packets, f"reading only its packets ({error.reason})"
    return both, "reading its process and its packets"


def log(line: str) -> None:
    """Print a line on standard error. A closed terminal or a full log must not end the capture."""
    with suppress(OSError):
        complain(line)


def yield_to_servers() -> None:
    """Switch this thread and its future children to SCHED_BATCH, so that they do not preempt a server on wake-up.

    A higher nice value would starve the capture on a busy host. The capture would then lose the evidence of the
    overload, and could not exit on time, because an unprivileged process cannot lower its nice value again.
    """
    with suppress(OSError):  # a sandbox may forbid it
        if os.sched_getscheduler(0) == os.SCHED_OTHER:
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def warn_of_silence(capture: Capturing) -> None:
    """If no traffic has been captured from the watched processes, print the likely reasons."""
    if reason := capture.explain_silence():
        complain(f"no Raft traffic from {capture.files[-1]}: {reason}")


def open_key_log(options: argparse.Namespace) -> KeyLog | None:
    """Open the key log of `--tls-keys`, if any. Call this before root is dropped."""
    if options.tls_keys is None:
        return None
    import raft_dissect.tls.decryption  # noqa: F401 - the module may be unreadable after root is dropped
    from raft_dissect.tls.keylog import KeyLog

    return KeyLog(options.tls_keys, grows=True)


def import_all(names: Iterable[str]) -> None:
    """Import these modules and the analysis before root is dropped: Python may be readable only by root."""
    from importlib import import_module

    for name in (*_ANALYSIS, *names):
        import_module(name)
