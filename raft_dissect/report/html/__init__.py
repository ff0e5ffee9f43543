"""The report as one self-contained HTML page, which works without a network or JavaScript."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.report.html.watching import Watched, Watcher

if TYPE_CHECKING:
    from raft_dissect.report.html.page import html_page

__all__ = ["Watched", "Watcher", "html_page"]


def __getattr__(name: str) -> Any:
    """Import the renderer on first use, so that it does not occupy 5 MB of memory while the capture is read."""
    if name != "html_page":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from raft_dissect.report.html.page import html_page

    return html_page
