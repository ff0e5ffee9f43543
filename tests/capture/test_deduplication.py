"""When both ends of an encrypted connection were recorded, reading the files together yields each message once."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture.processes import open_processes
from raft_dissect.capture.writer import CaptureWriter
from raft_dissect.dissection import Dissection
from raft_dissect.live.recording import Recording
from raft_dissect.values import Diagnostic, Message
from tests.support.build.plaintext import HEADER, HEARTBEAT, HELLO
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.rig.proxying import ProcessPair

pytestmark = needs_root


@pytest.fixture(autouse=True)
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        yield


def record(process: str, path: Path) -> Recording:
    capture = open_processes([process])
    return Recording(capture, CaptureWriter(str(path), capture))


def beat(both: ProcessPair, times: int) -> None:
    for _ in range(times):
        both.send(HEARTBEAT)
        time.sleep(0.05)


@pytest.mark.parametrize("first_over", ["connecting", "accepting"])
def test_a_connection_recorded_at_both_ends_is_read_once(tmp_path: Path, first_over: str) -> None:
    files = {name: tmp_path / f"{name}.pcapng" for name in ("connecting", "accepting")}
    with process_pair() as both:
        both.send(HELLO, HEARTBEAT)
        one = record(both.connecting, files["connecting"])
        beat(both, 1)
        other = record(both.accepting, files["accepting"])
        captures = {"connecting": one, "accepting": other}
        beat(both, 4)
        captures.pop(first_over).close()
        beat(both, 2)
        captures.popitem()[1].close()
    events = list(Dissection(files.values()))
    assert [event.header for event in events if isinstance(event, Message)] == [HEADER] * 7
    assert not any(isinstance(event, Diagnostic) for event in events)
