"""The command `health`: one status line per cluster, and an exit code for scripts."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.commands.arguments import add_command, add_json
from raft_dissect.commands.capturing import (
    add_sources,
    detect,
    import_all,
    open_key_log,
    open_source,
    seconds,
    warn_of_silence,
)
from raft_dissect.commands.each_options import add_each, wants_each
from raft_dissect.commands.exits import HEALTH, ignore_broken_pipe, usage
from raft_dissect.commands.members import load_members
from raft_dissect.commands.referral import leader_to_ask, referred_to_leader

if TYPE_CHECKING:
    import argparse

    from raft_dissect.capture.detection import Sources
    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.commands.arguments import Commands
    from raft_dissect.dissection import Dissection
    from raft_dissect.report import Report
    from raft_dissect.report.times import Clock
    from raft_dissect.results.condition import Condition

_EPILOG = """\
Without FILE, -i or --process, the local server is detected. FILE is a pcap or pcapng file. IFACE is an interface
name, a shell pattern such as 'veth*', or any. With several clusters, the worst one decides the exit code."""
_POLL_NS = 1_000_000_000
"""Interval between evaluations of a live capture."""
_MIN_SECONDS = 4.0
"""The minimum capture time: enough for several heartbeats, and for a connection attempt to each missing server."""
_MAX_SECONDS = 12.0
"""Covers two dqlite election timeouts, and enough heartbeats to recognize their pattern in TLS traffic."""
_DOUBT_SECONDS = 45.0
"""The maximum while writes look slow or fail. An idle LXD writes every 10 s, and four slow writes prove a fault."""
_WAIT_SECONDS = 300.0
_HISTORY_NS = 600_000_000_000
"""How much history `--wait` retains."""
_IMPORTED_LATER = (
    "hashlib",
    "socket",
    "unicodedata",
    "raft_dissect.clients.observed",
    "raft_dissect.diagnosis.clients",
    "raft_dissect.diagnosis.clocks",
    "raft_dissect.dissection",
    "raft_dissect.results.builder",
    "raft_dissect.results.condition",
    "raft_dissect.report.health",
    "raft_dissect.report.nagios",
    "raft_dissect.report.names",
    "raft_dissect.cluster.estimated.analysis",
    "raft_dissect.streams.clients",
    "raft_dissect.tls.estimates.estimates",
    "raft_dissect.tls.estimates.traffic",
    "raft_dissect.wire.client_codec",
)
"""Modules that are normally imported lazily. They are preloaded, because dropping root may make them unreadable."""


class _StopRule(NamedTuple):
    """The conditions for stopping a live capture."""

    least: float
    most: float
    """The maximum capture duration in seconds; `least` is the minimum."""
    in_doubt: float
    """Replaces `most` while the latest writes leave the state in doubt."""
    states: tuple[HealthState, ...]
    """The health states that end the capture once `least` seconds have elapsed."""


def add(commands: Commands) -> None:
    """Add the command and its options."""
    command = add_command(
        commands, "health", "the leader, the quorum and the recommended action, in one line", run, needs_files=False
    )
    command.epilog = _EPILOG
    formats = command.add_mutually_exclusive_group()
    add_json(formats)
    formats.add_argument(
        "--nagios",
        action="store_true",
        help="act as a Nagios plugin: exit with 0 healthy, 1 degraded, 2 no leader, 3 unknown or any error",
    )
    command.add_argument(
        "--servers",
        type=int,
        default=3,
        metavar="N",
        help="expected number of servers that replicate the log, including the leader (default: 3)",
    )
    add_each(command)
    watching = command.add_argument_group("live capture, instead of FILE")
    add_sources(watching)
    watching.add_argument(
        "--wait",
        type=seconds,
        nargs="?",
        const=_WAIT_SECONDS,
        metavar="SECONDS",
        help=f"wait up to SECONDS for the cluster to become healthy (default: {_WAIT_SECONDS:.0f})",
    )


def run(options: argparse.Namespace) -> int:
    """Run the command and return its exit code."""
    if wants_each(options, ("--nagios", "--interface", "--process", "--pid", "--for", "--wait")):
        from raft_dissect.commands.each import health_each

        return health_each(options)
    if options.files and options.interface is None and options.process is None and options.pid is None:
        if options.seconds or options.wait:
            usage("--for and --wait cannot be combined with FILE")
        return _read(options)
    if options.files:
        usage("FILE cannot be combined with -i, --process or --pid")
    if options.follow or options.via_tshark:
        usage("--follow and --via-tshark require FILE")
    if options.seconds and options.wait:
        usage("--for cannot be combined with --wait")
    return _capture(options)


def _read(options: argparse.Namespace) -> int:
    """Report the cluster's health as of the end of the capture files."""
    from raft_dissect.commands.run import Run  # imported lazily: start-up time
    from raft_dissect.results.builder import ReportBuilder

    members = load_members(options)
    run = Run(options, watch_sealed=True, analyzes=True, members=members)
    builder = ReportBuilder()
    for batch in run.batches():
        builder.feed(batch)
    report = builder.report(run.dissection)
    if options.nagios:  # a plugin's first line must be either the error or the result
        return run.finish() or _print(report, options, run.clock)
    code = _print(report, options, run.clock)
    return run.finish() or code


def _capture(options: argparse.Namespace) -> int:
    """Capture live traffic, and report the health."""
    from raft_dissect.capture.interfaces.privileges import drop_privileges
    from raft_dissect.capture.running_time import RunningTime
    from raft_dissect.dissection import Dissection
    from raft_dissect.report.times import Clock

    detected = detect(options)
    members = load_members(options, detected.members if detected else None)
    running = RunningTime()
    with open_source(options, detected) as capture:
        key_log = open_key_log(options)
        import_all(_IMPORTED_LATER)
        drop_privileges(options.user, is_loaded=True)
        dissection = Dissection(
            capture,
            ports=options.port,
            layout=options.layout,
            tls_keys=key_log,
            watch_sealed=True,
            time=running,
            members=members,
        )
        report = _watch(dissection, _stop_rule(options), options, detected)
        if not (options.quiet or report.clusters) and _conditions(report, options)[0].state == "unknown":
            warn_of_silence(capture)
    return _print(report, options, Clock(options.tz, running.clock_ns), detected)


def _stop_rule(options: argparse.Namespace) -> _StopRule:
    if options.seconds:
        return _StopRule(options.seconds, options.seconds, options.seconds, ())
    if options.wait:
        return _StopRule(min(_MIN_SECONDS, options.wait), options.wait, options.wait, ("healthy",))
    in_doubt = _MAX_SECONDS if options.nagios else _DOUBT_SECONDS  # an agent kills a plugin that exceeds its timeout
    return _StopRule(_MIN_SECONDS, _MAX_SECONDS, in_doubt, ("healthy", "degraded", "no_leader"))


def _watch(dissection: Dissection, stop: _StopRule, options: argparse.Namespace, detected: Sources | None) -> Report:
    """Capture until the state is conclusive or the time is up, and return the report."""
    from raft_dissect.report.health import worst
    from raft_dissect.results.builder import ReportBuilder

    builder = ReportBuilder()
    begun = time.monotonic()
    for batch, tick_ns in dissection.beats(_POLL_NS):
        builder.feed(batch)
        passed = time.monotonic() - begun
        if tick_ns is None or passed < stop.least:
            continue
        report = builder.report(dissection, tick_ns)
        found = _conditions(report, options)
        has_doubts = any(condition.has_doubts for condition in found)
        if passed >= (stop.in_doubt if has_doubts else stop.most) or worst(found) in stop.states:
            return report
        if detected and not (options.seconds or options.wait or has_doubts) and leader_to_ask(report, found, detected):
            return report  # a follower will not see the other followers, however long it waits
        builder.forget(tick_ns - _HISTORY_NS, dissection)
    return builder.report(dissection)


def _conditions(report: Report, options: argparse.Namespace) -> tuple[Condition, ...]:
    from raft_dissect.results.condition import conditions

    return conditions(report, options.port or (), options.servers)


def _print(report: Report, options: argparse.Namespace, clock: Clock, detected: Sources | None = None) -> int:
    """Print the health of the clusters, and return the corresponding exit code."""
    from raft_dissect.report.health import health_lines, health_record, worst
    from raft_dissect.report.nagios import plugin_lines
    from raft_dissect.report.names import names_in

    found = _conditions(report, options)
    if detected is not None:
        found = referred_to_leader(report, found, detected)
    lines = health_lines(found, clock, names_in(report.all_clusters, dict(options.name)))
    with ignore_broken_pipe():
        if options.json:
            print(json.dumps(health_record(found, clock)))
        else:
            print("\n".join(plugin_lines(found, lines) if options.nagios else lines))
    return HEALTH[worst(found)]
