"""Open pages in headless Chromium, and inspect them."""

from __future__ import annotations

import json
import os
import shutil
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

if TYPE_CHECKING:
    from pathlib import Path

WIDTH = 1280
DESKTOP, PHONE = (WIDTH, 720), (375, 667)
"""The visible part of a page on a small laptop and on a small phone, in pixels."""


class Box(NamedTuple):
    """An element's bounding box in page pixels, and its text."""

    left: float
    top: float
    right: float
    bottom: float
    text: str

    @property
    def middle(self) -> float:
        return (self.left + self.right) / 2

    def overlaps(self, other: Box) -> bool:
        """Whether the boxes overlap by more than their edges, since letters do not fill their line."""
        across = min(self.right, other.right) - max(self.left, other.left)
        return across > 1 and min(self.bottom, other.bottom) - max(self.top, other.top) > 3

    def within(self, other: Box, slack: float = 1) -> bool:
        return (
            other.left - slack <= self.left
            and self.right <= other.right + slack
            and other.top - slack <= self.top
            and self.bottom <= other.bottom + slack
        )


_BOXES = """
return Array.from(document.querySelectorAll(arguments[0])).filter(function (found) {
  const figure = found.closest("figure");
  return !figure || figure.offsetParent;
}).map(function (found) {
  const box = found.getBoundingClientRect();
  return [box.left + scrollX, box.top + scrollY, box.right + scrollX, box.bottom + scrollY, found.textContent];
});
"""


class Browser:
    """Chromium with one page."""

    def __init__(self) -> None:
        chromium, chromedriver = shutil.which("chromium"), shutil.which("chromedriver")
        if chromium is None or chromedriver is None:
            pytest.skip("chromium or chromium-driver is not installed")
        webdriver = pytest.importorskip("selenium.webdriver")
        options = webdriver.ChromeOptions()
        options.binary_location = chromium
        for argument in (
            "--headless=new",
            "--disable-dev-shm-usage",
            "--hide-scrollbars",
            "--force-device-scale-factor=1",
        ):
            options.add_argument(argument)
        if os.geteuid() == 0:
            options.add_argument("--no-sandbox")  # containers often have only root
        options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        self.driver: Any = webdriver.Chrome(options=options, service=webdriver.ChromeService(chromedriver))

    def close(self) -> None:
        self.driver.quit()

    def open(self, page: Path, *, scripts: bool = True, screen: tuple[int, int] = DESKTOP) -> None:
        """Open a page, optionally without scripts, and clear the logs of the previous one."""
        self.driver.get("about:blank")
        metrics = {"width": screen[0], "height": screen[1], "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        self.driver.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", {"value": not scripts})
        self.complaints()
        self.requests()
        self.driver.get(page.as_uri())

    def run(self, script: str, *arguments: object) -> Any:
        return self.driver.execute_script(script, *arguments)

    def boxes(self, selector: str) -> list[Box]:
        """The boxes of all elements that match a CSS selector, except those in a figure for another screen size."""
        return [Box(*found) for found in self.run(_BOXES, selector)]

    def box(self, selector: str) -> Box:
        (found,) = self.boxes(selector)
        return found

    def complaints(self) -> list[str]:
        """The console messages."""
        return [entry["message"] for entry in self.driver.get_log("browser")]

    def requests(self) -> list[str]:
        """The network requests for the page and its resources."""
        output = (json.loads(entry["message"])["message"] for entry in self.driver.get_log("performance"))
        return [item["params"]["request"]["url"] for item in output if item["method"] == "Network.requestWillBeSent"]
