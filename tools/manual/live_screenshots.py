"""Make the pictures of docs/live.md: the full-screen view over real captures, drawn by Textual and Chromium.

Has the same requirements as `screenshots.py`, plus Textual from the extra `test`.
"""

from __future__ import annotations

import asyncio
import base64
import sys
import tempfile
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.capture import open_capture
from raft_dissect.capture.interfaces import SourceStatistics
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.screen import ScreenView
from raft_dissect.live.screen.app import ScreenApp
from raft_dissect.report.text.terminal import Style
from raft_dissect.values import Packet
from tests.support.paths import ROOT
from tools.manual.screenshots import WIDTH, open_browser, save

if TYPE_CHECKING:
    from raft_dissect.live.view import LiveState


class Shot(NamedTuple):
    """One picture."""

    capture: str
    seconds: float
    """Of the capture, after which the picture is taken."""
    size: tuple[int, int]
    """Columns and lines of the terminal."""
    keys: tuple[str, ...] = ()
    """Pressed before it is taken."""
    sources: tuple[str, ...] = ("raft0",)
    """What it was captured on."""
    is_over: bool = False
    """Whether the capture ends then; what takes its time to become certain is there only at the end of a short one."""


SITUATIONS = "tests/data/situations"
SHOTS = {
    "live-lxd": Shot(f"{SITUATIONS}/lxd-leader-killed.pcapng.xz", 16.5, (104, 34), sources=("eth0", "lxd")),
}


class Unended(ScreenView):
    """A view of packets that would go on."""

    def finish(self, snapshot: LiveState) -> None:
        """Go on."""


async def draw(shot: Shot) -> str:
    """The picture as SVG."""
    with open_capture([str(ROOT / shot.capture)]) as opened:
        packets = [item for item in opened if isinstance(item, Packet)]
    end = packets[0].time_ns + round(shot.seconds * 1e9)
    known = list(takewhile(lambda packet: packet.time_ns < end, packets))
    view = ScreenView() if shot.is_over else Unended()
    sources = [SourceStatistics(name, len(known), 0) for name in shot.sources]
    Loop(Dissection(known, digest_data=True, clients=True), [view], sources=lambda: sources).run()
    app = ScreenApp(view, style=Style(blocks=True))
    async with app.run_test(size=shot.size) as pilot:
        await pilot.pause(0.5)
        await pilot.press(*shot.keys)
        await pilot.pause(0.5)
        return app.export_screenshot(title="raft-dissect live --screen")


def shoot(driver: Any, svg: str, folder: Path) -> bytes:
    """The same as PNG: pictures with text look alike everywhere only when they have no fonts."""
    width, height = map(float, svg.split('viewBox="0 0 ', 1)[1].split('"', 1)[0].split())
    page = folder / "page.html"
    page.write_text(f'<meta charset="utf-8"><body style="margin: 0; width: {width}px; height: {height}px">{svg}')
    driver.get(page.as_uri())
    clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": min(WIDTH / width, 1)}
    answer = driver.execute_cdp_cmd("Page.captureScreenshot", {"clip": clip, "captureBeyondViewport": True})
    return base64.b64decode(answer["data"])


def main() -> int:
    """Make all pictures."""
    driver = open_browser()
    driver.execute_cdp_cmd("Emulation.setDefaultBackgroundColorOverride", {"color": {"r": 0, "g": 0, "b": 0, "a": 0}})
    try:
        with tempfile.TemporaryDirectory() as folder:
            for name, shot in SHOTS.items():
                save(name, shoot(driver, asyncio.run(draw(shot)), Path(folder)))
    finally:
        driver.quit()
    return 0


if __name__ == "__main__":
    sys.exit(main())
