"""The command `live`: reports cluster events as they happen, from interfaces or from the servers' processes."""

from __future__ import annotations

import argparse
import re
import signal
import time
from contextlib import ExitStack, closing, contextmanager
from typing import TYPE_CHECKING

from raft_dissect.capture.running_time import RunningTime
from raft_dissect.commands.arguments import add_reading
from raft_dissect.commands.capturing import (
    add_sources,
    detect,
    import_all,
    open_key_log,
    open_source,
    seconds,
    warn_of_silence,
    yield_to_servers,
)
from raft_dissect.commands.exits import DAMAGED, FINE, MISSING, complain, unavailable, usage
from raft_dissect.commands.local_member import inspect_once, with_inspection
from raft_dissect.commands.members import load_members
from raft_dissect.commands.run import screen
from raft_dissect.report.times import Clock

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.writer import CaptureWriter
    from raft_dissect.commands.arguments import Commands
    from raft_dissect.live.lines import LiveLines
    from raft_dissect.live.metrics import MetricsView
    from raft_dissect.live.metrics.address import Address
    from raft_dissect.live.view import LiveState, View
    from raft_dissect.tls.keylog import KeyLog
    from raft_dissect.values import MemberList

_EPILOG = """\
Without -i or --process, the server on this host is detected. --process reads the encrypted traffic of LXD and similar
programs without keys, and must run on the server's host. Ctrl-C closes the files and prints a summary."""
_SIZE = re.compile(r"(\d+(?:\.\d+)?)([kMG]?)i?B?")
_UNITS = {"": 1, "k": 1 << 10, "M": 1 << 20, "G": 1 << 30}
_BLOCKED_SECONDS = 3.0
_IMPORTED_LATER = (
    "threading",
    "raft_dissect.capture.writer",
    "raft_dissect.events.gate",
    "raft_dissect.live.lines",
    "raft_dissect.live.loop",
    "raft_dissect.live.recording",
    "raft_dissect.live.silence",
)
"""Modules to preload, because a lazy import could fail after root privileges have been dropped."""
_SCREEN = ("raft_dissect.live.screen.app", "textual.drivers.linux_driver", "textual.widgets")


def add(commands: Commands) -> None:
    summary = "events as they happen, from interfaces or encrypted servers"
    command = commands.add_parser("live", help=summary, description=f"Print {summary}.", epilog=_EPILOG)
    command.set_defaults(run=run)
    add_sources(command)
    add_reading(command)
    showing = command.add_mutually_exclusive_group()
    showing.add_argument("--json", action="store_true", help="print JSON instead of text")
    showing.add_argument("--screen", action="store_true", help="show a full-screen view; press ? for key bindings")
    command.add_argument(
        "--metrics",
        type=metrics_address,
        metavar="[ADDR]:PORT",
        help="serve Prometheus metrics (default ADDR: 127.0.0.1)",
    )
    command.add_argument(
        "--clients",
        action="store_true",
        help="also read the server process's SQL traffic, including its values, for sql, --screen and --metrics; "
        "without --process, SQL traffic on the network is always read",
    )
    command.add_argument(
        "--ring-size", type=byte_size, metavar="SIZE", help="size of the kernel's capture buffer (default: 64M)"
    )
    replaying = command.add_argument_group("replay")
    replaying.add_argument("files", nargs="*", metavar="FILE", help="replay this capture; requires --screen")
    replaying.add_argument("--speed", type=_speed, metavar="FACTOR", help="replay speed (default: 1)")
    writing = command.add_argument_group("output files")
    writing.add_argument("--write", metavar="FILE", help="write the packets to FILE.pcapng or FILE.pcap")
    writing.add_argument(
        "--rotate-size", type=byte_size, metavar="SIZE", help="start a new file at this size, such as 100M"
    )
    writing.add_argument("--rotate-seconds", type=seconds, metavar="N", help="start a new file after N seconds")
    writing.add_argument("--rotate-files", type=_files, metavar="N", help="keep only the last N files of this run")


def run(options: argparse.Namespace) -> int:
    from raft_dissect.capture.errors import CaptureError, UnavailableError
    from raft_dissect.capture.interfaces.privileges import drop_privileges

    if options.files:
        from raft_dissect.commands.replay import replay

        return replay(options)
    if options.speed is not None:
        usage("--speed requires FILE")
    if options.screen:
        from raft_dissect.live.screen import what_is_missing

        if lacking := what_is_missing():
            return complain(lacking, MISSING)
    if options.rotate_files is not None and not (options.rotate_size or options.rotate_seconds):
        usage("--rotate-files requires --rotate-size or --rotate-seconds")
    detected = detect(options)
    members = load_members(options, detected.members if detected else None)  # read before root is dropped
    facts = inspect_once(options, detected, members)
    try:
        with ExitStack() as stack:
            capture = stack.enter_context(open_source(options, detected, options.ring_size, clients=options.clients))
            capture, members = with_inspection(capture, members, facts)
            if options.process or detected:
                yield_to_servers()
            running = RunningTime()
            metrics = open_metrics(options, running, stack)  # the port may be privileged
            key_log = open_key_log(options)
            import_all((*_IMPORTED_LATER, *(_SCREEN if options.screen else ())))
            drop_privileges(options.user, is_loaded=not (options.screen or options.metrics))
            for view in metrics:
                view.start()  # after the drop: capabilities are per thread, and an earlier thread would keep them
            writer = _writer(options, capture)
            code = _watch(options, capture, running, writer, metrics, key_log, members)
    except UnavailableError as error:
        return unavailable(error)
    except CaptureError as error:
        return complain(str(error))
    return code


def open_metrics(options: argparse.Namespace, running: RunningTime, stack: ExitStack) -> list[MetricsView]:
    if options.metrics is None:
        return []
    from raft_dissect.capture.errors import UnavailableError
    from raft_dissect.live.metrics import MetricsError, MetricsView

    try:
        view = MetricsView(options.metrics, clock=running.present_ns, start=False, names=dict(options.name))
    except MetricsError as error:
        raise UnavailableError("--metrics", str(error)) from error
    stack.enter_context(view)
    complain(f"serving metrics at {view.url}")
    return [view]


def _writer(options: argparse.Namespace, capture: Capturing) -> CaptureWriter | None:
    if options.write is None:
        if options.rotate_size or options.rotate_seconds:
            usage("--rotate-size and --rotate-seconds require --write")
        return None
    from raft_dissect.capture.writer import CaptureWriter, Rotation

    rotation = Rotation(options.rotate_size, options.rotate_seconds, options.rotate_files)
    return CaptureWriter(options.write, capture, rotation, options.port)


def _watch(
    options: argparse.Namespace,
    capture: Capturing,
    running: RunningTime,
    writer: CaptureWriter | None,
    metrics: Sequence[View],
    key_log: KeyLog | None,
    members: MemberList | None,
) -> int:
    """Run the analysis until it is stopped, or no source is left."""
    from raft_dissect.dissection import Dissection
    from raft_dissect.live.loop import Loop
    from raft_dissect.live.recording import Recording
    from raft_dissect.live.silence import SilenceAlarm

    recording = Recording(capture, writer)
    clock = Clock(options.tz, running.clock_ns)

    def run(view: View) -> LiveState:
        # A line on standard error would garble the full screen, so `_show` prints it afterwards.
        alarms = [] if options.screen else [SilenceAlarm(lambda: warn_of_silence(capture))]
        views = (view, *metrics, *alarms)
        dissection = Dissection(
            recording,
            ports=options.port,
            layout=options.layout,
            digest_data=True,
            clients=any(candidate.wants_statements for candidate in views),
            tls_keys=key_log,
            watch_sealed=True,
            time=running,
            members=members,
        )
        ports = options.port or ()
        return Loop(dissection, views, ports=ports, sources=capture.statistics, now_ns=running.present_ns).run()

    # Even if the reader of the output has gone, the file still gets the remaining packets.
    with closing(recording), ended_after(options.seconds, capture):
        if options.screen:
            _show(clock, capture, run, dict(options.name))
        else:
            lines = _lines(options, clock, capture)
            with _ended_by_signals(capture, lines):
                if not options.json:
                    _announce(options, capture)
                run(lines)
    for problem in recording.problems:
        complain(problem)
    return DAMAGED if recording.problems else FINE


def _show(clock: Clock, capture: Capturing, run: Callable[[View], LiveState], given: Mapping[str, str]) -> None:
    """Run the full-screen display until the user quits, and then print the summary."""
    from raft_dissect.live.lines import summary_lines
    from raft_dissect.live.screen import ScreenView, run_screen

    view = ScreenView(clock, given=given)
    ended = run_screen(view, lambda: run(view), capture.stop)
    if ended.last is not None:
        print("\n".join(summary_lines(ended.last, clock, given, screen()[1])))
        if ended.last.estimated:
            warn_of_silence(capture)


def _lines(options: argparse.Namespace, clock: Clock, capture: Capturing) -> LiveLines:
    from raft_dissect.live.lines import JsonLines, TextLines

    if options.json:
        return JsonLines(clock, capture.files)
    return TextLines(clock, *screen(), dict(options.name))


def _announce(options: argparse.Namespace, capture: Capturing) -> None:
    names = ", ".join(capture.files)
    ports = "" if options.port is None else f", port {', '.join(map(str, options.port))}"
    complain(f"capturing on {names}{ports}; press Ctrl-C to stop")


@contextmanager
def _ended_by_signals(capture: Capturing, lines: LiveLines) -> Iterator[None]:
    """Let Ctrl-C, SIGTERM and SIGHUP stop the capture and print the summary; a second Ctrl-C aborts.

    After SIGTERM or SIGHUP there may be no user to press Ctrl-C, so the run is aborted if its output blocks for a few
    seconds. Under nohup, SIGHUP stays ignored.
    """

    def stop(number: int, _: object) -> None:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        capture.stop()
        if number != signal.SIGINT:
            signal.setitimer(signal.ITIMER_REAL, 1, 1)

    def check_output(*_: object) -> None:
        if time.monotonic() - lines.printing_since > _BLOCKED_SECONDS:
            raise BrokenPipeError

    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        numbers.append(signal.SIGHUP)
    before = {number: signal.signal(number, stop) for number in numbers}
    before[signal.SIGALRM] = signal.signal(signal.SIGALRM, check_output)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def ended_after(seconds: float | None, capture: Capturing) -> Iterator[None]:
    """Stop the capture after `seconds`, if given."""
    if seconds is None:
        yield
        return
    from threading import Timer

    timer = Timer(seconds, capture.stop)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


def metrics_address(text: str) -> Address:
    from raft_dissect.live.metrics.address import parse_address  # imported lazily: few runs need it

    try:
        return parse_address(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _files(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"not a positive number of files: {text}")
    return int(text)


def _speed(text: str) -> float:
    try:
        return seconds(text)
    except argparse.ArgumentTypeError:
        raise argparse.ArgumentTypeError(f"not a positive number: {text}") from None


def byte_size(text: str) -> int:
    match = _SIZE.fullmatch(text)
    size = int(float(match[1]) * _UNITS[match[2]]) if match else 0
    if size <= 0:
        raise argparse.ArgumentTypeError(f"not a size such as 100M: {text}")
    return size
