"""Errors for captures that cannot be opened or recorded."""

from __future__ import annotations


class CaptureError(Exception):
    """A file cannot be opened, or is not a capture. `str()` is a one-line message for the user.

    Damage or truncation later in a valid capture raises no exception. It is reported as a `CaptureProblem` among the
    packets.
    """

    def __init__(self, path: str, problem: str) -> None:
        super().__init__(path, problem)
        self.path = path
        """The path as the user gave it; `-` for standard input."""
        self.problem = problem
        """The problem and its remedy, in one line."""

    def __str__(self) -> str:
        name = "standard input" if self.path == "-" else self.path
        return f"{name}: {self.problem}"


class UnavailableError(CaptureError):
    """A requirement is missing, such as a permission, an output directory, or a feature of the operating system."""

    def __init__(self, path: str, problem: str, advice: tuple[str, ...] = ()) -> None:
        super().__init__(path, problem)
        self.advice = advice
        """Alternative remedies, each sufficient by itself, with the exact commands."""


class ProcessGoneError(CaptureError):
    """The process to capture does not exist, or exited while the capture was being set up."""
