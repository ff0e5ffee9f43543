"""`live` beside a real cluster reports what the servers logged and nothing else, promptly and like its output file."""

from __future__ import annotations

import pwd
import re
import shutil
import signal
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest

import raft_dissect
from tests.support.drive.command import run
from tests.support.drive.live_metrics import PORT, Samples, scraped, value
from tests.support.drive.live_process import Live
from tests.support.effort import thorough
from tests.support.rig import Cluster
from tests.support.rig.live_truth import (
    assert_connections_match_capture,
    assert_events_match_logs,
    events,
    is_committed,
    of,
    proven_by_packet,
)
from tests.support.rig.live_watching import Watched, shared_folder, wait_for_late_events, watched
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.drive.live_process import Line

pytestmark = [needs_clusters(), pytest.mark.xdist_group("live cluster")]  # which is started once


class Lively(NamedTuple):
    """A cluster that goes through every kind of event, and what `live` reported."""

    seen: Watched
    status: dict[str, str]
    """The status that Linux showed for the `live` process."""
    text: list[str]
    """The text output of a second `live`, which wrote its own file and served metrics."""
    text_file: Path
    samples: Samples


@pytest.fixture(scope="module")
def lively(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lively]:
    """Run a leader that recovers from a snapshot, a partition, a transfer, and servers that join, move, leave and hang.

    The unprivileged user may be unable to read root's folders, which often hold the virtual environment and the
    program. The election timeout is long, so that a server that is starved of CPU for a while stays leader.
    """
    code = tmp_path_factory.mktemp("code")
    shutil.copytree(Path(raft_dissect.__file__).parent, code / "raft_dissect")
    code.chmod(0o700)
    with (
        shared_folder() as folder,
        Cluster(election_ms=1000, threshold=100, trailing=20, snapshot_size=100_000) as cluster,
    ):
        network, file, text_file = cluster.network, folder / "live.pcapng", folder / "text.pcapng"
        with_metrics = ["-i", "br0", "--write", str(text_file), "--metrics", f":{PORT}", "--user", "root"]
        with (
            Live(network, "-i", "br0", "--write", str(file), code=code) as live,
            Live(network, *with_metrics, json_lines=False) as text,
        ):
            status = live.status
            first = cluster.start(3)
            cluster.load(100, 100)
            cluster.apply(20)
            cluster.kill(first)
            sent = [r for r in cluster.log(first, "send") if r["type"] == "append_entries"]
            last = max(r["prev_log_index"] + r["n_entries"] for r in sent)
            second = cluster.wait_for_leader()
            cluster.apply(300)
            wait_for("the need of a snapshot", lambda: cluster.is_left_behind(first, last, 20))
            cluster.restart(first)
            cluster.load_off()
            cluster.wait_until_applied()
            others = {1, 2, 3} - {second}
            cluster.partition([second])
            cluster.servers[cluster.wait_for_leader(among=others)].do("apply 3 64")
            cluster.heal()
            cluster.wait_until_applied()
            cluster.transfer((others - {cluster.wait_for_leader()}).pop())
            cluster.wait_until_applied()
            cluster.add(4)
            leader = cluster.wait_for_leader()
            moved, removed = sorted({1, 2, 3} - {leader})
            cluster.kill(moved)
            cluster.remove(moved)
            cluster.restart(moved, port=9100)
            cluster.add(moved)
            cluster.remove(removed)
            cluster.stop(removed)  # it does not learn of its removal, and would keep requesting votes
            cluster.wait_until_applied(among={leader, 4, moved})
            cluster.pause(4)
            live.wait_for("its silence", lambda lines: 4 in followers(lines, "follower_silent"))
            cluster.resume(4)
            live.wait_for("its return", lambda lines: 4 in followers(lines, "follower_returned"))
            leader = wait_for("a leader that all follow", cluster.agreed_leader)
            index = cluster.state(leader)["configuration_index"]
            live.wait_for("the commit of the last change", lambda lines: is_committed(lines, index))
            samples = wait_for("the same in the metrics", lambda: complete(scraped(network), live.lines, cluster))
            wait_for_late_events(cluster, live)
            seen = watched(cluster, live, file)
            text.end(signal.SIGHUP)
        assert text.code == 0
        yield Lively(seen, status, [line.text for line in text.printed], text_file, samples)


def followers(lines: list[Line], event: str) -> set[int]:
    return {line["follower"] for line in of(lines, event)}


def complete(samples: Samples, lines: list[Line], cluster: Cluster) -> Samples | None:
    """The metrics, once they count all printed events and agree with the servers on the leader."""
    leader = cluster.agreed_leader()
    if leader is None or not value(samples, "raft_dissect_server_state", state="leader", server=leader):
        return None
    if value(samples, "raft_dissect_cluster_term") != cluster.state(leader)["term"]:
        return None
    reported = Counter(line["event"] for line in events(lines))
    counted = Counter({kind: value(samples, "raft_dissect_events_total", kind=kind) for kind in reported})
    return samples if reported <= counted else None


def test_live_reports_what_servers_logged_and_nothing_else(lively: Lively) -> None:
    assert_events_match_logs(lively.seen.lines, lively.seen.logs, lively.seen.hosts)
    assert (lively.seen.code, lively.seen.errors) == (0, "")


@thorough
def test_events_are_reported_within_a_second_of_their_packet(lively: Lively) -> None:
    assert not lively.seen.too_late


def test_connection_events_match_tcp(lively: Lively) -> None:
    assert_connections_match_capture(lively.seen.lines, lively.seen.file, lively.seen.hosts)


def test_the_written_file_gives_the_same_events(lively: Lively) -> None:
    """Except for events that only the time after the last packet proves."""
    records, reported = run("events", "--json", str(lively.seen.file)).records, events(lively.seen.lines)
    assert records == reported[: len(records)]
    assert not any(map(proven_by_packet, reported[len(records) :]))


def test_text_output_has_the_same_events(lively: Lively) -> None:
    """Besides what `events` prints, it has audit findings, lateness notices on a busy host, and the summary."""
    printed = run("events", str(lively.text_file)).lines
    reported = lively.text[: lively.text.index("")]
    assert [line for line in reported if line in printed] == printed
    others = [line for line in reported[: reported.index(printed[-1])] if line not in printed]
    assert not [line for line in others if not re.search(r"^  |  the analysis |  note: known defect ", line)]
    summary = " ".join(lively.text[len(reported) + 1 :])
    assert summary.startswith(run("health", str(lively.text_file)).out.partition(":")[0])
    assert " packets with " in summary


def test_metrics_match_the_servers_logs(lively: Lively) -> None:
    """The fixture has already waited for the leader and the term to match."""
    samples, logs = lively.samples, lively.seen.logs.values()
    assert value(samples, "raft_dissect_server_state", state="leader") == 1
    led = {r["term"] for log in logs for r in log if r["event"] == "state" and r["state"] == "leader"}
    now = value(samples, "raft_dissect_cluster_term")
    assert value(samples, "raft_dissect_leaderships_total") == sum(term <= now for term in led)
    assert value(samples, "raft_dissect_dropped_packets_total") == 0


def test_root_privileges_are_dropped(lively: Lively) -> None:
    status, nobody = lively.status, pwd.getpwnam("nobody")
    assert status["Uid"].split() == [str(nobody.pw_uid)] * 4
    assert status["Gid"].split() == [str(nobody.pw_gid)] * 4
    assert {status[name] for name in ("CapInh", "CapPrm", "CapEff", "CapAmb")} == {"0" * 16}
    assert status["NoNewPrivs"] == "1"
