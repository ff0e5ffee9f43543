"""Election storms of any length, and a count of the work that their analysis takes."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from tests.support.build.elections import elect
from tests.support.build.scripts import Script

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType


SERVERS = 3


def storm(elections: int) -> Script:
    """Leaders that fall silent immediately, each followed by the next server two seconds later."""
    script = Script()
    for number in range(elections):
        script.at(2000 * number)
        elect(script, number % SERVERS + 1, number + 2)
    return script


def steps(work: Callable[[], object]) -> int:
    """Count the Python instructions of some work, which is the same on every machine."""
    count = 0

    def step(frame: FrameType, event: str, _: object) -> object:
        nonlocal count
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        count += event == "opcode"
        return step

    before = sys.gettrace()
    sys.settrace(step)
    try:
        work()
    finally:
        sys.settrace(before)
    return count
