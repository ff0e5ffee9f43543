"""The output of `live` for a cluster, the servers' logs, and the checks that compare them."""

from __future__ import annotations

import os
import pwd
import shutil
import tempfile
import traceback
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from tests.support.drive.command import run
from tests.support.rig.live_truth import (
    SECOND,
    Truth,
    assert_connections_match_capture,
    assert_events_match_logs,
    events,
    is_settled,
    late,
    of,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.drive.live_process import Line, Live
    from tests.support.rig.rig import Rig
    from tests.support.rig.servers import Record


@contextmanager
def shared_folder() -> Iterator[Path]:
    """A folder that belongs to the user to whom `live` drops its privileges."""
    folder = Path(tempfile.mkdtemp(prefix="raft-live-"))
    try:
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(folder, nobody.pw_uid, nobody.pw_gid)
        yield folder
    finally:
        shutil.rmtree(folder)


class Watched(NamedTuple):
    """A finished cluster, and the output of `live` for it."""

    lines: list[Line]
    too_late: list[tuple[float, Line]]
    code: int | None
    errors: str
    file: Path
    logs: dict[int, list[Record]]
    hosts: dict[int, list[str]]


def wait_for_late_events(cluster: Rig[Any], live: Live) -> None:
    """Wait for the events that silence proves: the end of failed elections, and of former leaderships."""
    term, _ = max(Truth({id_: cluster.log(id_) for id_ in cluster.servers}).leaders)
    live.wait_for("the last leader", lambda lines: any(line["term"] == term for line in of(lines, "leader")))
    live.wait_for("all expected events", is_settled)


def watched(cluster: Rig[Any], live: Live, file: Path, bound_ns: int = SECOND) -> Watched:
    """Stop `live`, and collect its output and the servers' logs. Lines later than `bound_ns` count as late."""
    live.end()
    lines = live.lines
    hosts = {id_: [cluster.network.ip(id_), cluster.network.ip(id_, 6)] for id_ in cluster.servers}
    logs = {
        id_: [record for record in cluster.log(id_) if record["t"] <= lines[-1]["time_ns"]] for id_ in cluster.servers
    }
    return Watched(lines, late(live, bound_ns), live.code, live.errors, file, logs, hosts)


def assert_reported_correctly(seen: Watched, since_ns: int = 0) -> None:
    """`live` exited cleanly, promptly reported exactly what the logs and TCP show, and its file gives the same events.

    If servers ran before the capture, `since_ns` is its start in nanoseconds since the epoch.
    """
    for check in _CHECKS:
        check(seen, since_ns)


def differences(seen: Watched, since_ns: int = 0) -> list[str]:
    """The failed checks of `assert_reported_correctly`, each with its location and its values."""
    found = []
    for check in _CHECKS:
        try:
            check(seen, since_ns)
        except AssertionError as error:
            (*_, place) = traceback.TracebackException.from_exception(error, capture_locals=True).stack
            values = (f"  {name} = {value[:_SHOWN]}" for name, value in (place.locals or {}).items())
            found.append("\n".join([f"{place.name}, line {place.lineno}: {place.line} {error}", *values]))
    return found


def _ended_well(seen: Watched, _: int) -> None:
    assert (seen.code, seen.errors) == (0, "")


def _matches_logs(seen: Watched, since_ns: int) -> None:
    assert_events_match_logs(seen.lines, seen.logs, seen.hosts, since_ns)


def _matches_capture(seen: Watched, _: int) -> None:
    assert_connections_match_capture(seen.lines, seen.file, seen.hosts)


def _is_prompt(seen: Watched, _: int) -> None:
    assert not seen.too_late, seen.too_late[0]


def _matches_file(seen: Watched, _: int) -> None:
    assert run("events", "--json", str(seen.file)).records == events(seen.lines)


_CHECKS = (_ended_well, _matches_logs, _matches_capture, _is_prompt, _matches_file)
_SHOWN = 500
"""Maximum characters shown of a value."""
