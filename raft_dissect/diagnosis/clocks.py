"""Findings about clock offsets between the hosts on which the capture files were recorded."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server
from raft_dissect.util.addresses import split
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.values import ClockDifference


_CHECK_ONE = Advice("check NTP on that host")
_CHECK_BOTH = Advice("check NTP on both hosts", "Either clock may be wrong.")


def clocks_differ(
    clocks: Sequence[ClockDifference], files: Sequence[str], clusters: Sequence[ClusterFacts]
) -> Iterator[Finding]:
    """Report each host clock that is offset from the clock of the other capture files."""
    corrected = {file for clock in clocks for file in clock.files}
    others = [path for file, path in enumerate(files) if file not in corrected]
    for clock in clocks:
        number, name = _server(clock, clusters)
        more = f" and {counted(len(clock.files) - 1, 'more file')}" if len(clock.files) > 1 else ""
        where = "" if name is None else f" ({server(name)})"
        which = "ahead of" if clock.ahead_ns > 0 else "behind"
        them = "the others" if len(others) > 1 else f"that of {others[0]}"
        yield Finding.of(
            "warning",
            "clocks_differ",
            Description(
                f"the clock of {files[clock.files[0]]}{more}{where} is "
                f"{duration(abs(clock.ahead_ns) / 1e9)} {which} {them}",
                context="The timestamps were corrected.",
            ),
            _CHECK_ONE if len(others) > 1 else _CHECK_BOTH,
            () if name is None else (name,),
            (clock.place,),
        )._replace(cluster=number)


def _server(clock: ClockDifference, clusters: Sequence[ClusterFacts]) -> tuple[int, ServerName | None]:
    """Return the cluster index and the name of the server with this clock; the name is None if it is unknown."""
    for number, facts in enumerate(clusters):
        found = [
            known.name for known in facts.servers if clock.host in {split(address)[0] for address in known.addresses}
        ]
        if len(found) == 1:
            return number, found[0]
    return 0, None
