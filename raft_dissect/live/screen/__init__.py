"""The full-screen view of `live`. Only this package needs Textual, which is imported when the view starts."""

from raft_dissect.live.screen.needs import what_is_missing
from raft_dissect.live.screen.run import ViewEnd, run_screen
from raft_dissect.live.screen.view import ScreenView

__all__ = ["ScreenView", "ViewEnd", "run_screen", "what_is_missing"]
