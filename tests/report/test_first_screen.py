"""What the HTML page shows at first glance, on a laptop and on a phone."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import pytest

from tests.support.captures import truth
from tests.support.drive.browser import DESKTOP, PHONE, Box
from tests.support.drive.command import run
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.drive.browser import Browser

CAPTURES = {
    "outage": SITUATIONS / "tls-two-of-three-down.pcap",
    "degraded": SITUATIONS / "lxd-leader-killed.pcapng.xz",
    "recovered": SITUATIONS / "healthy-restart.pcap",
    "kills": PCAPS / "s2-cowsql-0.22.1.pcap",
}
VERDICTS = {"outage": "No leader", "degraded": "Degraded", "recovered": "Healthy"}
"""According to tests/data/situations/README.md."""


@pytest.fixture(scope="module")
def pages(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    folder = tmp_path_factory.mktemp("pages")
    for name, capture in CAPTURES.items():
        assert run("report", "--html", str(folder / f"{name}.html"), str(capture)).code == 0
    return {name: folder / f"{name}.html" for name in CAPTURES}


def styles(browser: Browser, selector: str, name: str) -> list[str]:
    script = "return Array.from(document.querySelectorAll(arguments[0])).map(e => getComputedStyle(e)[arguments[1]])"
    found: list[str] = browser.run(script, selector, name)
    return found


def assert_first_screen(browser: Browser, screen: tuple[int, int]) -> None:
    """The verdict, the members and the first finding's statement are visible in this order, before any link."""
    parts = [browser.boxes(selector)[0] for selector in (".verdict", ".members", ".finding p")]
    assert all(part.within(Box(0, 0, *screen, ""), 0) for part in parts), parts
    assert all(upper.bottom <= lower.top for upper, lower in itertools.pairwise([*parts, browser.boxes("a")[0]]))
    assert browser.run("return document.documentElement.scrollWidth") <= screen[0]


@pytest.mark.parametrize("screen", [DESKTOP, PHONE], ids=["desktop", "phone"])
@pytest.mark.parametrize("name", VERDICTS)
def test_the_verdict_and_the_first_finding_are_on_the_first_screen(
    name: str, screen: tuple[int, int], browser: Browser, pages: dict[str, Path]
) -> None:
    browser.open(pages[name], screen=screen)
    assert browser.box(".verdict b").text == VERDICTS[name]
    assert_first_screen(browser, screen)


def test_each_state_has_its_own_colour(browser: Browser, pages: dict[str, Path]) -> None:
    colours = set()
    for name in VERDICTS:
        browser.open(pages[name])
        colours.update(styles(browser, ".verdict b", "color"))
    assert len(colours) == len(VERDICTS)


def test_the_killed_leader_is_down_and_only_that_finding_is_ongoing(browser: Browser, pages: dict[str, Path]) -> None:
    browser.open(pages["degraded"])
    assert [box.text for box in browser.boxes(".members td.state")] == ["down", "follower", "leader"]
    down, *resolved = browser.boxes(".finding")
    assert browser.box(".ongoing").within(down)
    assert resolved


def test_a_large_cluster_shows_its_leader_and_missing_member_first(browser: Browser, tmp_path: Path) -> None:
    """The member list names twenty more spares than the capture shows."""
    drill = TEST_DATA / "drills" / "0067-go-tls-3-kill-leader"
    spares = "".join(f"- ID: {n}\n  Address: 10.77.0.{n}:9001\n  Role: 2\n" for n in range(100, 120))
    (tmp_path / "cluster.yaml").write_text(spares + (drill / "cluster.yaml").read_text())
    options = ("--members", str(tmp_path / "cluster.yaml"), "--html", str(tmp_path / "page.html"))
    assert run("report", *options, str(drill / "at1.wire.pcap.gz")).code == 0
    browser.open(tmp_path / "page.html", screen=PHONE)
    states = [box.text for box in browser.boxes(".members td.state")]
    assert (states[:2], len(states)) == (["leader", "down"], 23)
    assert_first_screen(browser, PHONE)
    assert max(row.bottom - row.top for row in browser.boxes("header > .members tr")) < 30  # none wraps


@pytest.mark.parametrize("name", ["outage", "degraded", "kills"])
def test_a_phone_shows_the_whole_timeline_legibly(name: str, browser: Browser, pages: dict[str, Path]) -> None:
    def outages() -> list[float]:
        """The ends of the bars of missing servers, as fractions of the capture."""
        axis = browser.boxes(".lane rect.unseen")[0]
        edges = (edge for bar in browser.boxes(".lane rect.absent") for edge in (bar.left, bar.right))
        return [(edge - axis.left) / (axis.right - axis.left) for edge in edges]

    browser.open(pages[name])
    expected = outages()
    browser.open(pages[name], screen=PHONE)
    assert expected
    assert outages() == pytest.approx(expected, abs=0.01)
    assert all(
        box.left >= 0 and box.right <= PHONE[0] for box in browser.boxes("svg.timeline :is(rect, text), svg.lag")
    )
    labels = browser.boxes("svg.timeline text")
    assert min(label.bottom - label.top for label in labels) >= 11
    assert [pair for pair in itertools.combinations(labels, 2) if pair[0].overlaps(pair[1])] == []


def test_a_bar_lasts_as_long_as_its_finding(browser: Browser, pages: dict[str, Path]) -> None:
    """Each kill leaves the cluster without a leader until the next one is logged, whatever its later effects."""
    browser.open(pages["kills"])
    logged = truth("s2-cowsql-0.22.1")
    elected = [record["t"] for records in logged["leaders_by_term"].values() for record in records]
    kills = [event["t"] for event in logged["orchestrator_events"] if event["what"] == "kill"]
    first, second, *_ = browser.boxes("svg.timeline .tick")
    scale = (second.middle - first.middle) / (int(second.text[-2:]) - int(first.text[-2:]))
    bars = [((bar.right - bar.left) / scale) for bar in browser.boxes("svg.timeline rect.incident")]
    assert len(kills) == 3
    for kill in kills:
        seconds = min(time for time in elected if time > kill) - kill
        assert any(seconds - 0.05 < bar < seconds + 0.15 for bar in bars), (seconds, bars)  # heartbeats every 100 ms
    assert sum(bar < 2 for bar in bars) == len(kills)


def test_a_bar_has_the_colour_of_its_severity(browser: Browser, pages: dict[str, Path]) -> None:
    browser.open(pages["degraded"])
    colours = styles(browser, ".finding", "borderLeftColor")
    assert styles(browser, ".wide svg.timeline rect.incident", "stroke") == colours
    assert len(set(styles(browser, ".wide svg.timeline rect.incident", "fill"))) == len(set(colours)) == 2
