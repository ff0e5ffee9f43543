"""The lines, the screen and the metrics of `live` show the state that `health` reports, also for TLS without keys.

tests/data/situations/README.md says what was done in each capture.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

import pytest

from raft_dissect.dissection import Dissection
from raft_dissect.live.lines import JsonLines, TextLines
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import MetricsView
from raft_dissect.live.screen import ScreenView, lines
from raft_dissect.live.screen.timeline import timeline
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.values import Member, MemberList
from tests.support.drive.command import run
from tests.support.drive.scrapes import ANYWHERE, Scrape, Scraper
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from raft_dissect.live.screen.picture import Picture
    from raft_dissect.live.view import View

EXITED, UNPLUGGED, TWO_DOWN = "watched-follower-killed.pcapng.xz", "tls-unplugged.pcap", "tls-two-of-three-down.pcap"
HAS_LEADER = "raft_dissect_cluster_has_leader"


class Outputs(NamedTuple):
    scrapes: list[Scrape]
    """One for each second, and one at the end."""
    picture: Picture


def watch(file: str, *views: View) -> None:
    Loop(Dissection(SITUATIONS / file, digest_data=True, watch_sealed=True), views).run()


@lru_cache
def outputs(file: str) -> Outputs:
    screen = ScreenView()
    with MetricsView(ANYWHERE) as metrics:
        scraper = Scraper(metrics, 10)
        watch(file, screen, metrics, scraper)
        return Outputs([*scraper.scrapes, Scrape(metrics)], screen.picture)


def raised(scrape: Scrape, name: str) -> set[tuple[str, ...]]:
    """The labels, in the order of their names, of the series that are not 0."""
    return {labels for labels, value in scrape.get(name, cluster="1").items() if value}


def screen_text(picture: Picture) -> list[str]:
    (cluster,) = picture.clusters
    shown = [lines.title(cluster, 1, picture.now_ns, 80), *lines.servers(cluster, picture.now_ns, 80, 9)]
    return [
        *(" ".join(line.plain.split()) for line in shown),
        *(text for text, _ in lines.state(cluster, has_room=True)),
    ]


def test_metrics_do_not_blame_the_leader_when_the_watched_follower_exits() -> None:
    scrapes = outputs(EXITED).scrapes
    assert {value for scrape in scrapes for value in scrape.get(HAS_LEADER).values()} == {1}
    assert not scrapes[-1].get(HAS_LEADER)
    assert raised(scrapes[-1], "raft_dissect_cluster_health") == {("unknown",)}
    assert set().union(*(raised(scrape, "raft_dissect_server_missing") for scrape in scrapes)) == {
        ("down", "10.66.0.13")
    }


def test_screen_does_not_blame_the_leader_when_the_watched_follower_exits() -> None:
    picture = outputs(EXITED).picture
    title, _, leader, follower, *notices = screen_text(picture)
    assert title.startswith("leader unknown")
    assert leader.startswith("10.66.0.11 id ? unknown")
    assert follower.startswith("10.66.0.13 id ? down")
    assert "10.66.0.11" not in " ".join(notices)
    assert timeline(picture.clusters[0], picture.now_ns, 30, 80).plain.endswith("?" * 30)


def test_the_screen_and_the_metrics_take_names_ids_and_roles_from_the_member_list() -> None:
    """The capture began after the handshakes, and has no traffic of the second member."""
    members = MemberList(tuple(Member(f"10.66.0.1{n}:8443", "voter", n, f"node{n}") for n in (1, 2, 3)))
    names, screen = {f"10.66.0.1{n}": f"node{n}" for n in (1, 2, 3)}, ScreenView(Clock())
    with MetricsView(ANYWHERE, names=names) as metrics:
        Loop(Dissection(SITUATIONS / EXITED, members=members), [metrics, screen]).run()
        rows = Scrape(metrics).get("raft_dissect_member_info", cluster="1", role="voter")
    assert {row[:3] for row in rows} == {(f"10.66.0.1{n}:8443", str(n), f"node{n}") for n in (1, 2, 3)}
    assert not [line for line in screen_text(screen.picture) if "id ?" in line or "no handshake" in line]


def test_metrics_of_an_encrypted_cluster_have_its_leader_and_what_is_wrong() -> None:
    last = outputs(UNPLUGGED).scrapes[-1]
    assert last.one("raft_dissect_cluster_estimated") == last.one(HAS_LEADER) == 1
    assert raised(last, "raft_dissect_server_state") == {
        ("10.77.0.1", "leader"),
        ("10.77.0.2", "unknown"),
        ("10.77.0.3", "follower"),
    }
    assert raised(last, "raft_dissect_cluster_health") == {("degraded",)}
    assert raised(last, "raft_dissect_cluster_findings") == {("server_gone",)}
    assert raised(last, "raft_dissect_server_missing") == {("gone", "10.77.0.2")}
    assert last.one("raft_dissect_cluster_may_fail") == 0
    assert not last.get("raft_dissect_elections_total")
    assert not last.get("raft_dissect_cluster_term")


def test_encrypted_cluster_that_loses_quorum_has_no_leader() -> None:
    scrapes, picture = outputs(TWO_DOWN)
    values = [value for scrape in scrapes for value in scrape.get(HAS_LEADER).values()]
    assert (values[0], values[-1]) == (1, 0)
    assert screen_text(picture)[0].startswith("no leader for")


def test_finding_that_ended_leaves_the_metrics() -> None:
    scrapes = outputs("hung-follower.pcap").scrapes
    lasting = [scrape.sum("raft_dissect_cluster_findings", kind="silent_follower") for scrape in scrapes]
    assert (lasting[0], max(lasting), lasting[-1]) == (0, 1, 0)


def test_server_that_is_back_has_no_lasting_finding_of_its_absence() -> None:
    with MetricsView(ANYWHERE) as metrics:
        scraper = Scraper(metrics, 3)
        watch("hung-leader.pcap", metrics, scraper)
    hung = [scrape for scrape in scraper.scrapes if scrape.sum("raft_dissect_cluster_findings", kind="silent_follower")]
    assert hung
    assert all(scrape.sum("raft_dissect_server_missing") for scrape in hung)


def test_screen_of_an_encrypted_cluster_has_its_servers_and_findings() -> None:
    title, _, *rest = screen_text(outputs(UNPLUGGED).picture)
    assert title.startswith("leader 10.77.0.1 (estimated)")
    assert title.endswith("2 of 3 servers up, fault tolerance 0")
    assert {tuple(row.split()[:2]) for row in rest[:3]} == {
        ("10.77.0.1", "LEADER"),
        ("10.77.0.2", "gone"),
        ("10.77.0.3", "follower"),
    }
    assert rest[3].startswith("degraded: server 10.77.0.2")
    assert rest[4].startswith("warning: Server 10.77.0.2")


@pytest.mark.parametrize(("file", "colour"), [(UNPLUGGED, "yellow"), (TWO_DOWN, "red")])
def test_finding_has_the_colour_of_its_severity(file: str, colour: str) -> None:
    assert [line.colour for line in outputs(file).picture.events if line.kind == "finding_begun"][-1] == colour


@pytest.mark.parametrize("file", [EXITED, UNPLUGGED, TWO_DOWN, "hung-leader.pcap", "one-of-three-alone.pcap"])
def test_summary_has_the_line_of_health(file: str, capsys: pytest.CaptureFixture[str]) -> None:
    watch(file, JsonLines(Clock(), [file]), TextLines(Clock(), Style(), None))
    printed, summary = capsys.readouterr().out.split("\n\n")
    record = next(line for line in printed.splitlines() if line.startswith('{"event": "summary"'))
    path = str(SITUATIONS / file)
    assert " ".join(summary.split()).startswith(run("health", path).out.strip())
    assert [json.loads(record)["health"]] == run("health", "--json", path).records
