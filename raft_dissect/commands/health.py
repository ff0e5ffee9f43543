"""The command `health`: one status line per cluster, and an exit code for scripts."""

from __future__ import annotations

import json
import time
from contextlib import ExitStack, closing, suppress
from copy import copy
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import ProcessGoneError
from raft_dissect.commands.arguments import add_command, add_json
from raft_dissect.commands.capturing import (
    add_sources,
    import_all,
    open_key_log,
    open_source,
    seconds,
    warn_of_silence,
)
from raft_dissect.commands.each_options import add_each, wants_each
from raft_dissect.commands.exits import HEALTH, complain, ignore_broken_pipe, usage
from raft_dissect.commands.members import load_members
from raft_dissect.commands.referral import (
    inspected_seconds,
    referred_to_leader,
    with_probe_hint,
    with_voter_hint,
    with_wait_hint,
    with_write_hint,
)

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.detection import Sources
    from raft_dissect.commands.arguments import Commands
    from raft_dissect.commands.local_member import LocalMember
    from raft_dissect.dissection import Dissection
    from raft_dissect.live.recording import Recording
    from raft_dissect.report import Report
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.times import Clock
    from raft_dissect.results.condition import Condition
    from raft_dissect.values import MemberList

_EPILOG = """\
Without FILE, -i or --process, the local server is detected. FILE is a pcap or pcapng file. IFACE is an interface
name, a shell pattern such as 'veth*', or any. With several clusters, the worst one decides the exit code."""
_DISK_SECONDS = 5.0
"""The part of the watch for the check of a stopped server's directory. The probes follow it."""
_MAX_START_SECONDS = 5.0
"""A process that is older than this when the command begins was another program before, such as a shell."""
_ATTEMPTS = 3
_WAIT_SECONDS = 300.0
_OF_HOST = ("--local", "--probe", "--write", "--data-dir")
_IMPORTED_LATER = (
    "raft_dissect.capture.writer",
    "raft_dissect.commands.run",
    "raft_dissect.commands.watch",
    "raft_dissect.live.recording",
    "raft_dissect.report.nagios",
    "raft_dissect.report.names",
)
"""Modules that are normally imported lazily. They are preloaded, because dropping root may make them unreadable."""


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
    command.add_argument(
        "--local",
        action="store_true",
        help="judge only the member on this host: healthy if it leads, follows and keeps up, or is a running spare",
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
    watching.add_argument(
        "--probe",
        action="store_true",
        help="also open a TLS connection to each member of the local server's configuration, or of --members",
    )
    watching.add_argument(
        "--data-dir", metavar="DIR", help="the Raft directory of the member to check, even if it is not running"
    )
    watching.add_argument(
        "--write",
        metavar="FILE",
        help="save the host's facts and the decrypted traffic, including database content and the clients' SQL, "
        "to this .pcapng file",
    )


def run(options: argparse.Namespace) -> int:
    """Run the command and return its exit code."""
    if wants_each(options, ("--nagios", "--interface", "--process", "--pid", "--for", "--wait", *_OF_HOST)):
        from raft_dissect.commands.each import health_each

        return health_each(options)
    if options.files and options.interface is None and options.process is None and options.pid is None:
        if options.seconds or options.wait:
            usage("--for and --wait cannot be combined with FILE")
        if options.probe or options.write or options.data_dir:
            usage("--probe, --write and --data-dir cannot be combined with FILE")
        return _read(options)
    if options.files:
        usage("FILE cannot be combined with -i, --process or --pid")
    if options.follow or options.via_tshark:
        usage("--follow and --via-tshark require FILE")
    if options.seconds and options.wait:
        usage("--for cannot be combined with --wait")
    _check_host_options(options)
    for _ in range(_ATTEMPTS - 1):  # a server in a restart loop may exit between its detection and its capture
        with suppress(ProcessGoneError):
            return _capture(copy(options))
    return _capture(options)


def _check_host_options(options: argparse.Namespace) -> None:
    has_source = options.interface or options.process
    if has_source and (options.local or options.data_dir):
        usage("--local and --data-dir cannot be combined with -i or --process")
    if has_source and options.probe and not options.members:
        usage("with -i or --process, --probe requires --members")
    if options.pid and options.data_dir:
        usage("--pid cannot be combined with --data-dir")
    if options.write is not None and not options.write.endswith(".pcapng"):
        usage("the file of --write must end in .pcapng, because .pcap cannot hold the facts about the host")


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
    """Inspect the host, capture live traffic, and report the health."""
    from raft_dissect.capture.interfaces.privileges import drop_privileges
    from raft_dissect.capture.running_time import RunningTime
    from raft_dissect.commands.local_member import LocalMember, find_member
    from raft_dissect.commands.watch_limits import limits_for
    from raft_dissect.dissection import Dissection
    from raft_dissect.host.process import own_age_seconds
    from raft_dissect.report.times import Clock

    begun = time.monotonic() - min(own_age_seconds(), _MAX_START_SECONDS)
    local = find_member(options, begun + (options.wait or 0))
    if local is None and options.local:
        return _print_absent(options)
    detected, stopped = local or LocalMember()
    members = load_members(options, detected.members if detected else None)
    is_idle, running = local is None or stopped is not None, RunningTime()
    with ExitStack() as stack:
        capture = _open(options, local, members, stack, begun)
        capture.skip_bulk(options.port or ())
        key_log = open_key_log(options)
        import_all(_IMPORTED_LATER)
        from raft_dissect.commands.watch import Watch, requested_conditions  # slow, so only once the capture runs

        drop_privileges(options.user, is_loaded=True)
        recording = _recording(options, capture, stack)
        dissection = Dissection(
            recording,
            ports=options.port,
            layout=options.layout,
            tls_keys=key_log,
            watch_sealed=True,
            time=running,
            members=members if options.members else None,
        )
        dissection.observations.supplied_members = members  # until an inspection supplies a better list
        limits = limits_for(options, begun, is_idle=is_idle)
        watch = Watch(dissection, limits, options, detected)
        report = watch.run(capture)
        # The capture also runs while the program is still starting, so it may be long enough after all.
        is_short = max(limits.most, inspected_seconds(report)) < limits.least
        is_cut_short = is_short or watch.is_pending
        is_unexplained = not (report.clusters or any(facts.hosts for facts in report.all_clusters))
        if not options.quiet and is_unexplained and requested_conditions(report, options)[0].state == "unknown":
            warn_of_silence(capture)
    for problem in (*recording.problems, *(_unprobed(dissection) if options.probe else ())):
        complain(problem)
    code = _print(report, options, Clock(options.tz, running.clock_ns), detected, is_cut_short=is_cut_short)
    if code == 0 and not (options.quiet or options.json or options.nagios or options.seconds or options.wait):
        complain("this check took only seconds; if the trouble comes and goes, add --for 120")
    return code


def _open(
    options: argparse.Namespace, local: LocalMember | None, members: MemberList | None, stack: ExitStack, begun: float
) -> Capturing:
    """Start the inspection and the capture."""
    from raft_dissect.commands.local_member import inspect_once, with_inspection
    from raft_dissect.commands.watch_limits import probing_seconds
    from raft_dissect.host.capture import IdleCapture, InspectedCapture
    from raft_dissect.host.inspection import Target
    from raft_dissect.host.watch import HostWatch

    detected, stopped = local or (None, None)
    if not (detected or stopped or options.probe):
        capture = stack.enter_context(open_source(options, None, clients=True))
        return with_inspection(capture, members, inspect_once(options, None, members))[0]
    supplied = members.members if members and options.members else None
    is_limited = options.probe and not (options.seconds or options.wait)
    target = Target(detected and detected.server, stopped, supplied, _DISK_SECONDS if is_limited else 0)
    is_idle = local is None or stopped is not None
    watch = HostWatch(target, options.user, probes=options.probe, counts_drops=not is_idle)  # before any thread starts
    stack.enter_context(watch)
    capture = stack.enter_context(IdleCapture() if is_idle else open_source(options, detected, clients=True))
    patience = probing_seconds(begun) if is_limited else None
    facts = watch.wait(patience if is_idle else 0)
    return InspectedCapture(capture, facts, lambda: watch.wait(0))


def _unprobed(dissection: Dissection) -> list[str]:
    """Return a message if `--probe` has left out members."""
    facts = next((inspection.facts for inspection in reversed(dissection.inspections.values())), None)
    if facts is not None and not facts.members:
        return ["nothing was probed, because the members are unknown; pass them with --members"]
    if facts is None or facts.probes is None:
        return ["the probes did not finish in time"]
    probed = {probe.address for probe in facts.probes}
    left_out = [member.address for member in facts.members if member.address not in probed and member.resolved != ()]
    return [f"could not probe {', '.join(left_out)}"] if left_out else []


def _recording(options: argparse.Namespace, capture: Capturing, stack: ExitStack) -> Recording:
    from raft_dissect.capture.writer import CaptureWriter
    from raft_dissect.live.recording import Recording

    writer = None if options.write is None else CaptureWriter(options.write, capture, ports=options.port)
    return stack.enter_context(closing(Recording(capture, writer)))


def _print(
    report: Report,
    options: argparse.Namespace,
    clock: Clock,
    detected: Sources | None = None,
    *,
    is_cut_short: bool = False,
) -> int:
    """Print the health of the clusters, and return the corresponding exit code."""
    from raft_dissect.commands.watch import requested_conditions
    from raft_dissect.report.names import names_in

    found = requested_conditions(report, options)
    if not (options.files or options.seconds or options.wait):
        found = with_wait_hint(found, is_cut_short=is_cut_short and options.probe)
    if detected is not None and not options.local:
        found = referred_to_leader(report, found, detected)
    if not options.local:
        found = with_write_hint(report, with_voter_hint(report, found))
    if not (options.probe or options.local) and not options.files:
        found = with_probe_hint(report, found)
    return _print_conditions(found, options, clock, names_in(report.all_clusters, dict(options.name)))


def _print_absent(options: argparse.Namespace) -> int:
    """Report that the member which `--local` expects on this host is not running."""
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.times import Clock
    from raft_dissect.results.condition import Condition

    if options.write is not None:
        complain(f"{options.write} was not written, because there is no server and no data directory")
    step = "start it, or pass its data directory with --data-dir"
    found = Condition("no_leader", None, next_step=step, statement="no Raft server is running on this host")
    return _print_conditions((found,), options, Clock(options.tz), ServerNames())


def _print_conditions(found: Sequence[Condition], options: argparse.Namespace, clock: Clock, names: ServerNames) -> int:
    from raft_dissect.commands.run import screen
    from raft_dissect.report.health import health_lines, health_record, health_screen, worst
    from raft_dissect.report.nagios import plugin_lines

    lines, (style, width) = health_lines(found, clock, names), screen()
    with ignore_broken_pipe():
        if options.json:
            print(json.dumps(health_record(found, clock, names)))
        elif options.nagios:
            print("\n".join(plugin_lines(found, lines)))
        else:
            print(*(lines if width is None else health_screen(found, clock, names, style, width)), sep="\n")
    return HEALTH[worst(found)]
