"""`live --screen FILE`: replays a capture in full-screen mode, so that the display can be tried without a cluster."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from raft_dissect.capture import open_capture
from raft_dissect.capture.capturing import SourceStatistics
from raft_dissect.capture.running_time import RunningTime
from raft_dissect.commands.exits import DAMAGED, FINE, MISSING, complain, usage
from raft_dissect.commands.members import load_members
from raft_dissect.commands.run import screen
from raft_dissect.dissection import Dissection
from raft_dissect.live.lines import summary_lines
from raft_dissect.live.loop import Loop
from raft_dissect.live.replay import Replay
from raft_dissect.live.screen import ScreenView, run_screen, what_is_missing
from raft_dissect.report.times import Clock
from raft_dissect.util.escape import visible

if TYPE_CHECKING:
    import argparse

_OF_CAPTURING = (
    *("--interface", "--process", "--pid", "--for", "--user", "--ring-size", "--metrics"),
    *("--write", "--rotate-size", "--rotate-seconds", "--rotate-files"),
)


def replay(options: argparse.Namespace) -> int:
    """Replay the files in full-screen mode until the user quits, and then print the summary."""
    if not options.screen:
        usage("live FILE requires --screen; raft-dissect events FILE prints the events of a capture")
    for name in _OF_CAPTURING:
        if getattr(options, "seconds" if name == "--for" else name[2:].replace("-", "_")) is not None:
            usage(f"FILE cannot be combined with {name}")
    members, time = load_members(options), RunningTime()
    clock, names = Clock(options.tz, time.clock_ns), dict(options.name)
    with open_capture(options.files) as capture:
        if lacking := what_is_missing():
            return complain(lacking, MISSING)
        options.port = options.port or capture.ports
        source = Replay(capture, options.speed or 1.0)
        view = ScreenView(clock, several=len(options.files) > 1, given=names)
        dissection = Dissection(
            source,
            ports=options.port,
            layout=options.layout,
            digest_data=True,
            clients=view.wants_statements,
            tls_keys=options.tls_keys,
            watch_sealed=True,
            time=time,
            members=members,
        )
        title = f"replay of {' '.join(map(os.path.basename, options.files))}"
        loop = Loop(
            dissection,
            (view, source),
            ports=options.port or (),
            sources=lambda: [SourceStatistics(visible(title), dissection.statistics.packets, 0)],
        )
        ended = run_screen(view, loop.run, source.stop)
    if ended.last is not None:
        print("\n".join(summary_lines(ended.last, clock, names, screen()[1])))
    for problem in source.damage:
        complain(f"{options.files[problem.file]}: after frame {problem.frame}: {problem.detail}")
    return DAMAGED if source.damage else FINE
