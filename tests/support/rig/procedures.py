"""Runs the commands of the troubleshooting topics exactly as `explain` prints them."""

from __future__ import annotations

import re
import subprocess
from typing import TYPE_CHECKING

from raft_dissect.diagnosis.topics import TOPICS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path


def command(topic: str, start: str, **placeholders: object) -> str:
    """The topic's command that begins with `start`, without `sudo`, and with its placeholders filled in."""
    text = " ".join(part for step in TOPICS[topic].steps for part in (step.text, *step.products.values()))
    spans = (span.removeprefix("sudo ") for span in re.findall(r"`([^`]+)`", text))
    (found,) = {span for span in spans if span.startswith(start)}
    return re.sub(r"\b[A-Z_]{3,}\b", lambda name: str(placeholders[name[0]]), found)


def shell(line: str, prefix: Sequence[str], folder: Path, env: Mapping[str, str], answers: str = "") -> str:
    """Run a command line after `prefix`, which selects a host, and return its output."""
    done = subprocess.run(
        [*prefix, "sh", "-c", line],
        cwd=folder,
        env=env,
        input=answers,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    if done.returncode:
        raise OSError(f"{line}: exit code {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout
