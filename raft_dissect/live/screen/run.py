"""Runs the capture loop in a thread and the full-screen view in the terminal, until the user quits."""

from __future__ import annotations

import signal
import sys
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.live.screen.needs import keyboard
from raft_dissect.report.text.terminal import Style, can_write_blocks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from raft_dissect.live.screen.view import ScreenView
    from raft_dissect.live.view import LiveState

_JOIN_SECONDS = 5.0
"""How long to wait for the loop to end after a stop request."""


class ViewEnd(NamedTuple):
    last: LiveState | None
    """The loop's final state; None if it did not end in time."""
    signal: int | None
    """The signal that ended the view; None if the user quit with a key."""


class _Runner:
    def __init__(self, run: Callable[[], LiveState]) -> None:
        self._run = run
        self.last: LiveState | None = None
        self.error: BaseException | None = None
        self.thread = threading.Thread(target=self._run_loop, name="packets", daemon=True)

    def _run_loop(self) -> None:
        try:
            self.last = self._run()
        except BaseException as error:  # raised again after the terminal has been restored
            self.error = error


def run_screen(view: ScreenView, run: Callable[[], LiveState], stop: Callable[[], None]) -> ViewEnd:
    """Display a view until the user quits. `run` is the loop that feeds it, and `stop` ends that loop's capture.

    Call this function in the main thread, after `what_is_missing`; `run` is called in another thread. The view stays
    open when the capture ends by itself. An exception in the loop or the view is re-raised here, after the terminal has
    been restored.
    """
    from raft_dissect.live.screen.app import ScreenApp  # imported lazily: Textual is slow to load

    runner = _Runner(run)
    style = Style(blocks=can_write_blocks(sys.__stderr__.encoding if sys.__stderr__ else None))
    app = ScreenApp(view, style=style, failed=lambda: runner.error is not None, takes_signals=True)
    runner.thread.start()
    with _restoring_signals(), keyboard():
        app.run(mouse=False)  # so that text can be selected and copied as usual
    stop()
    runner.thread.join(_JOIN_SECONDS)
    error = runner.error or app.error
    if error is not None:
        raise error
    return ViewEnd(runner.last, app.ended_by)


@contextmanager
def _restoring_signals() -> Iterator[None]:
    """Restore the signal handlers that the view replaces."""
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGTSTP, signal.SIGCONT)
    before = {number: signal.getsignal(number) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            if handler is not None:  # None is a handler from outside Python, which the view leaves alone
                signal.signal(number, handler)
