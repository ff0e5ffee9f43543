"""`record` without an action: opens the capture as root, then records as an ordinary user until it is stopped."""

from __future__ import annotations

import os
import shutil
import signal
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.interfaces.privileges import drop_privileges, wanted_identity
from raft_dissect.capture.running_time import RunningTime
from raft_dissect.commands.capturing import detect, import_all, log, open_source, warn_of_silence, yield_to_servers
from raft_dissect.commands.exits import FINE, usage
from raft_dissect.commands.live import ended_after, open_metrics
from raft_dissect.commands.local_member import inspect_once, with_inspection
from raft_dissect.commands.members import load_members
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.silence import SilenceAlarm
from raft_dissect.recorder.databases import database_devices
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.ownership import hand_over
from raft_dissect.recorder.view import Recorder, Settings

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.live.metrics import MetricsView
    from raft_dissect.values import MemberList

_KERNEL_RING = 32 << 20
"""Size of the kernel's capture buffer in bytes: half the default of `live`, because the recorder runs permanently."""
_IMPORTED_LATER = (
    "_strptime",
    "encodings.utf_8_sig",
    "raft_dissect.capture.clocks",
    "raft_dissect.capture.inferred_events",
    "raft_dissect.events.gate",
    "raft_dissect.events.driver",
)
"""Modules that the analysis and the reports import lazily. Their files may be unreadable without root."""


def record(options: argparse.Namespace) -> int:
    """Record until stopped. Raises CaptureError or UnavailableError if the recorder cannot start or continue."""
    detected = detect(options)
    members = load_members(options, detected.members if detected else None)
    databases = database_devices([str(detected.server.pid)] if detected else options.process or ())
    directory, running = Directory(options.dir), RunningTime()
    facts = inspect_once(options, detected, members)
    with ExitStack() as stack:
        capture = stack.enter_context(open_source(options, detected, _KERNEL_RING, clients=options.clients))
        capture, members = with_inspection(capture, members, facts)
        yield_to_servers()
        capture.read_in_batches()
        metrics = open_metrics(options, running, stack)
        _become_user(options, directory)
        stack.enter_context(directory.locked())
        if database := databases.get(directory.path.stat().st_dev):
            log(f"warning: {directory.path} shares a file system with the database in {database}; prefer another disk")
        with directory.explained():
            recorder = Recorder(capture, directory, _settings(options, members), running, log)
        for view in metrics:
            view.recorder = lambda: recorder.state
            view.start()  # only after root is dropped, because capabilities are per thread
        with ended_after(options.seconds, capture), _ended_by_signals(capture):
            log(f"recording {', '.join(capture.files)} into {directory.path}")
            _run_loop(options, capture, recorder, metrics, running, members)
    return FINE


def _become_user(options: argparse.Namespace, directory: Directory) -> None:
    if os.geteuid() == 0 and options.user != "root":
        hand_over(directory, wanted_identity(options.user), takes_over=options.user is not None)
    import_all(_IMPORTED_LATER)
    drop_privileges(options.user, is_loaded=not options.metrics)
    if options.on_incident:
        if os.geteuid() == 0:
            usage("--on-incident never runs as root; choose another --user")
        if shutil.which(options.on_incident[0]) is None:
            raise UnavailableError("--on-incident", f"{options.on_incident[0]} is not a program that this user can run")


def _settings(options: argparse.Namespace, members: MemberList | None) -> Settings:
    return Settings(
        keep_ns=options.keep,
        max_size=options.max_size,
        max_incidents=options.max_incidents,
        content=options.content,
        on_incident=options.on_incident,
        ports=options.port,
        layout=options.layout,
        names=dict(options.name),
        members=members,
        zone=options.tz,
    )


def _run_loop(
    options: argparse.Namespace,
    capture: Capturing,
    recorder: Recorder,
    metrics: Sequence[MetricsView],
    running: RunningTime,
    members: MemberList | None,
) -> None:
    """Run the recording loop.

    Statement tracking, the audit and the kernel's counters feed only the metrics, so they are skipped unless metrics
    are enabled.
    """
    dissection = Dissection(
        recorder.source,
        ports=options.port,
        layout=options.layout,
        digest_data=bool(metrics),
        clients=bool(metrics),
        watch_sealed=True,
        time=running,
        members=members,
    )
    Loop(
        dissection,
        (recorder, *metrics, SilenceAlarm(lambda: warn_of_silence(capture))),
        audits=bool(metrics),
        ports=options.port or (),
        sources=capture.statistics if metrics else tuple,
        now_ns=running.present_ns,
    ).run()


@contextmanager
def _ended_by_signals(capture: Capturing) -> Iterator[None]:
    """Let SIGINT, SIGTERM and SIGHUP stop the capture. A further Ctrl-C exits without waiting for pending reports."""

    def stop(*_: object) -> None:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        capture.stop()

    is_nohup = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    numbers = (signal.SIGINT, signal.SIGTERM, *(() if is_nohup else (signal.SIGHUP,)))
    before = {number: signal.signal(number, stop) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
