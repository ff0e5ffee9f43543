"""The released surface (docs/compatibility.md). `python -m tests.support.released` extends it for a release."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from raft_dissect.diagnosis.kinds import KINDS
from tests.support.build.capture_files import pcap
from tests.support.build.scenarios import scenario
from tests.support.captures import FILES
from tests.support.paths import TEST_DATA
from tests.support.surface import OUTPUTS, of_output, of_the_package

if TYPE_CHECKING:
    from raft_dissect.values import Packet

FOLDER = TEST_DATA / "released"
SHOWN_QUICKLY = FOLDER / "surface.txt"
SHOWN_BY_ALL_CAPTURES = FOLDER / "surface_of_all_captures.txt"
"""What no quick test shows: mostly words for what happens rarely."""
KNOWN_COMMITS = FOLDER.parent / "situations" / "all-disks-slow.pcap"
"""A capture that shows closely how long commits take."""


def cluster() -> list[Packet]:
    """The packets of a cluster to which much happens."""
    return scenario((FOLDER / "cluster.txt").read_text()).packets


def quick_surface(folder: Path) -> set[str]:
    """Everything but what only some example captures show; a capture that is made for it goes into the folder."""
    path = folder / "cluster.pcap"
    packets = cluster()
    # One packet is left out, so that outputs also say what they say of a gap.
    missing = max(place for place, packet in enumerate(packets) if packet.original_length > 1400)
    path.write_bytes(pcap(*packets[:missing], *packets[missing + 1 :]))
    shown = [of_output(name, str(path)) for name in OUTPUTS]
    others = ("tls13-cowsql-0.22.1.pcap", str(KNOWN_COMMITS))
    return of_the_package().union(*shown, *(of_output("report", other) for other in others))


def surface_of_all_captures() -> set[str]:
    """What the outputs have for the example captures; this takes minutes.

    Which finding a capture has, and under which other one, changes as the diagnosis is corrected: their words stay.
    """
    words = {f"json report .findings[]{under}.kind = {kind}" for kind in KINDS for under in ("", ".effects[]")}
    return words | {fact for name in OUTPUTS for file in FILES for fact in of_output(name, file)}


def gone(file: Path, now: set[str]) -> list[str]:
    """The facts in this file that do not hold any more."""
    return [fact for fact in file.read_text().splitlines() if fact not in now]


def _add(file: Path, facts: set[str]) -> None:
    released = set(file.read_text().splitlines()) if file.exists() else set()
    file.write_text("".join(f"{fact}\n" for fact in sorted(released | facts)))
    print(f"{file.name}: {len(facts - released)} added")


if __name__ == "__main__":
    with TemporaryDirectory() as folder:
        quick = quick_surface(Path(folder))
    _add(SHOWN_QUICKLY, quick)
    _add(SHOWN_BY_ALL_CAPTURES, surface_of_all_captures() - quick)
