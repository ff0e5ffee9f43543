"""Servers whose clock differs from that of the others, as their capture files show."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import server
from raft_dissect.util.addresses import split
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.values import ClockDifference


def clocks_differ(
    clocks: Sequence[ClockDifference], files: Sequence[str], clusters: Sequence[ClusterFacts]
) -> Iterator[Finding]:
    """Each clock that differs from that of the other files."""
    corrected = {file for clock in clocks for file in clock.files}
    others = [path for file, path in enumerate(files) if file not in corrected]
    for clock in clocks:
        number, name = _server(clock, clusters)
        more = f" and {counted(len(clock.files) - 1, 'more file')}" if len(clock.files) > 1 else ""
        where = "" if name is None else f" ({server(name)})"
        which = "ahead of" if clock.ahead_ns > 0 else "behind"
        them = "the others" if len(others) > 1 else f"that of {others[0]}"
        yield Finding(
            "warning",
            "clocks_differ",
            f"The clock of {files[clock.files[0]]}{more}{where} is {duration(abs(clock.ahead_ns) / 1e9)} {which} "
            f"{them}; its times were corrected.",
            "Look at NTP there." if len(others) > 1 else "Look at NTP on both: packets do not tell which is right.",
            () if name is None else (name,),
            (clock.place,),
            number,
        )


def _server(clock: ClockDifference, clusters: Sequence[ClusterFacts]) -> tuple[int, ServerName | None]:
    """The server with this clock, if it is known, and the number of its cluster."""
    for number, facts in enumerate(clusters):
        found = [one.name for one in facts.servers if clock.host in {split(address)[0] for address in one.addresses}]
        if len(found) == 1:
            return number, found[0]
    return 0, None
