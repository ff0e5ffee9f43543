"""One pass over the capture given on the command line, with progress and warnings on standard error."""

from __future__ import annotations

import os
import shutil
import sys
import time
from contextlib import contextmanager, nullcontext
from itertools import chain
from typing import TYPE_CHECKING, Any

from raft_dissect.capture import CaptureError
from raft_dissect.capture.running_time import RunningTime
from raft_dissect.capture.source import is_pipe
from raft_dissect.commands.exits import DAMAGED, FINE, MISSING, complain, usage
from raft_dissect.dissection import Dissection
from raft_dissect.report.names import ServerNames
from raft_dissect.report.text.terminal import Style, can_write_blocks
from raft_dissect.report.times import Clock
from raft_dissect.report.words import about_wrappers, other_connections
from raft_dissect.util.units import counted
from raft_dissect.values import Diagnostic

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Mapping

    from raft_dissect.capture.period import Period
    from raft_dissect.values import Event
    from raft_dissect.values.batches import MessageBatch

    Ticked = tuple[MessageBatch, int | None]

_PROGRESS_SECONDS = 0.2


def screen() -> tuple[Style, int | None]:
    """Return the style and the width of standard output. The width is None unless it is a terminal."""
    terminal = sys.stdout.isatty()
    colours = terminal and "NO_COLOR" not in os.environ and os.environ.get("TERM") != "dumb"
    width = shutil.get_terminal_size().columns if terminal else None
    return Style(colours, can_write_blocks(sys.stdout.encoding)), width


class Run:
    def __init__(
        self,
        options: argparse.Namespace,
        *,
        prints_lines: bool = False,
        analyzes: bool = False,
        period: Period | None = None,
        **reading: Any,
    ) -> None:
        """Open the capture files.

        With `analyzes`, time stays monotonic if the capture's clock was set back, but is displayed as captured.
        `period` limits the packets that are read. `reading` holds further arguments of `Dissection`, such as
        `digest_data`.
        """
        if options.follow and len(options.files) > 1:
            usage("--follow requires a single FILE")
        time = RunningTime() if analyzes else None
        self.clock = Clock(options.tz) if time is None else Clock(options.tz, time.clock_ns)
        self.style, self.width = screen()
        self.given: dict[str, str] = dict(options.name)
        """The user's names for servers, by id, host or address."""
        self.names = ServerNames(self.given)
        self.files: list[str] = list(options.files)
        self._unreadable: list[CaptureError] = []
        self._period = period
        self.dissection = self._open(options, time, reading)
        self._ports = options.port = self.dissection.ports
        self._quiet = options.quiet
        self._follow = options.follow
        # Lines that scroll by on the terminal already show progress.
        watched = sys.stderr.isatty() and not (sys.stdout.isatty() and prints_lines)
        self._progress = watched and not (options.quiet or options.no_progress)
        self._damage: list[Diagnostic] = []
        if len(self.files) > 1 and any(map(is_pipe, self.files)):
            self.remark("a pipe is read only once, so its clock is not corrected; save it if it is from another host")

    def _open(self, options: argparse.Namespace, time: RunningTime | None, reading: Mapping[str, Any]) -> Dissection:
        """Open the files. If there are several, skip the unreadable ones and report them at the end."""
        while True:
            try:
                return Dissection(
                    self.files,
                    ports=options.port,
                    layout=options.layout,
                    follow=options.follow,
                    tls_keys=options.tls_keys,
                    via_tshark=options.via_tshark or None,
                    time=time,
                    period=self._period,
                    **reading,
                )
            except CaptureError as error:
                others = [path for path in self.files if path != error.path]
                if not others or error.path not in self.files or any(map(is_pipe, others)):
                    raise  # a pipe cannot be opened again, because its first bytes have been read
                self._unreadable.append(error)
                self.files.remove(error.path)

    @property
    def reads_files(self) -> bool:
        """Whether the input is complete on disk, so that output can be buffered."""
        capture = self.dissection.capture
        return capture is not None and capture.size is not None

    @property
    def begin_ns(self) -> int:
        return self.dissection.statistics.first_ns or 0

    @property
    def end_ns(self) -> int:
        return self.dissection.statistics.last_ns or 0

    def events(self) -> Iterator[Event]:
        """Yield every event, while showing progress and recording file damage."""
        return chain.from_iterable(self.batches())

    def batches(self) -> Iterator[MessageBatch]:
        return (batch for batch, _ in self.beats(0))

    def beats(self, every_ns: int, *, together: bool = False) -> Iterator[tuple[MessageBatch, int | None]]:
        """Yield batches with a tick every `every_ns` of capture time; see `Dissection.beats`."""
        with self._ended_by_interrupt() if self._follow else nullcontext():
            beats = self.dissection.beats(every_ns, together=together)
            for batch, tick_ns in self._with_progress(beats) if self._progress else beats:
                for _, event in batch.others:
                    if isinstance(event, Diagnostic) and event.kind in ("file_damaged", "file_truncated"):
                        self._damage.append(event)
                yield batch, tick_ns

    @contextmanager
    def _ended_by_interrupt(self) -> Iterator[None]:
        """Let the first Ctrl-C or SIGTERM end the input, so that results are still printed. A second one aborts.

        Piped input needs no special handling, because the same Ctrl-C stops the process that writes to the pipe.
        """
        import signal  # imported lazily: start-up time

        usual: dict[int, Any] = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}
        # Do not touch signals that the parent process ignores, or that have a custom handler.
        handled = [number for number, handler in usual.items() if signal.getsignal(number) is handler]

        def restore() -> None:
            for number in handled:
                signal.signal(number, usual[number])

        def stop(*_: object) -> None:
            restore()
            if self.dissection.capture is not None:
                self.dissection.capture.stop_following()

        for number in handled:
            signal.signal(number, stop)
        try:
            yield
        finally:
            restore()

    def _with_progress(self, beats: Iterator[Ticked]) -> Iterator[Ticked]:
        capture = self.dissection.capture
        due = time.monotonic() + _PROGRESS_SECONDS
        shown = False
        for ticked in beats:
            yield ticked
            if time.monotonic() < due:
                continue
            due = time.monotonic() + _PROGRESS_SECONDS
            packets = self.dissection.statistics.packets
            percent = ""
            if capture is not None and capture.size:
                percent = f" {100 * capture.bytes_read // capture.size}%"
            print(f"\rreading:{percent} {packets:,} packets", end="", file=sys.stderr, flush=True)
            shown = True
        if shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)

    def finish(self) -> int:
        """Report damaged files and decryption problems, and return the exit code."""
        sys.stdout.flush()
        for damage in self._damage:
            where = f"after frame {damage.place.frame}" + (f", at byte {damage.offset}" if damage.offset else "")
            complain(f"{self.files[damage.place.file]}: {where}: {damage.detail}")
        for error in self._unreadable:
            complain(str(error))
        self._report_empty_period()
        if self._damage or self._unreadable:
            return DAMAGED
        return self._finish_decryption()

    def _finish_decryption(self) -> int:
        """Report connections that were not decrypted. It is an error if `--tls-keys` decrypted none."""
        decryption = self.dissection.decryption
        if decryption is None:
            return FINE
        from raft_dissect.tls.notices import no_secret_matches, remarks  # imported lazily: start-up time

        failed = decryption.required and no_secret_matches(decryption)
        for line in remarks(decryption):
            if failed or not self._quiet:
                complain(line)
        return MISSING if failed else FINE

    def _report_empty_period(self) -> None:
        """Report the capture's time range if `--from` and `--to` selected no packet."""
        period = self._period
        if period is None or period.first_ns is None or self.begin_ns or self.dissection.inspections:
            return
        extent = f"starts at {self.clock.iso(period.first_ns)}"
        if not period.has_begun:
            extent += f" and ends at {self.clock.iso(period.newest_ns)}"
        self.remark(f"no packets between --from and --to; the capture {extent}")

    def remark(self, line: str) -> None:
        """Print a note on standard error, unless `--quiet` is given."""
        if not self._quiet:
            complain(line)

    def explain_empty_output(self, messages: int, available: str = "") -> None:
        """Explain that the capture has no Raft traffic, or that nothing matched.

        `available` lists the values that the filters could match.
        """
        statistics = self.dissection.statistics
        if statistics.streams["raft"]:
            line = f"none of {counted(messages, 'message')} matches the filters"
            line += f"; the capture has {available}" if available else ""
        else:
            ports = [port for port, _ in statistics.tls_ports.most_common()]
            others = other_connections(statistics.streams, ports)
            wrappers = about_wrappers(self.dissection.wrappers())
            where = f" on port {', '.join(map(str, self._ports[:3]))}" if self._ports else ""
            line = f"no Raft traffic found{where} in {counted(statistics.packets, 'packet')}{others}{wrappers}"
            if self._ports:
                line += "; omit --port to detect Raft by content"
            if ports:
                line += "; `raft-dissect report` estimates the leader and the missing servers"
        self.remark(line)
