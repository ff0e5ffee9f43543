"""What programs call to analyze and to audit a capture: all stages put together."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.dissection import Dissection
from raft_dissect.values.capture_time import RunningTime

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.audit import Verdicts
    from raft_dissect.clients import Heard, Statement
    from raft_dissect.content import Content
    from raft_dissect.dissection import Path, Source
    from raft_dissect.report import Report


def analyze(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    members: Path | None = None,
) -> Report:
    """Say what happened in the clusters whose traffic was captured.

    `members` is the path of go-dqlite's cluster.yaml, or of the saved output of `lxc cluster list` or
    `incus cluster list`, which shows who votes. The other arguments are those of `messages`.
    Raises CaptureError when a file cannot be read, or `members` is no member list; what is damaged inside a capture is
    in the report's diagnostics.
    """
    from raft_dissect.capture.member_files import read_members  # start-up counts: each function imports its own
    from raft_dissect.content.writes import SAMPLES
    from raft_dissect.results.builder import ReportBuilder

    dissection = Dissection(
        source,
        ports=ports,
        layout=layout,
        tls_keys=tls_keys,
        via_tshark=via_tshark,
        watch_sealed=True,
        samples=SAMPLES,
        waits=True,
        members=None if members is None else read_members(members),
        time=RunningTime(),
    )
    builder = ReportBuilder()
    for batch in dissection.batches():
        builder.feed(batch)
    return builder.report(dissection)


def statements(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    follow: bool = False,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    keep_rows: int = 0,
) -> Iterator[Statement]:
    """Give the SQL statements of dqlite's clients, in the order of their requests.

    Each one has what was asked and what came of it, and where its time went as far as the capture shows that. They hold
    content: `understood.normal` is the text without its values. Of the rows of each query the first `keep_rows` are
    kept. The other arguments and the errors are those of `messages`.
    """
    from raft_dissect.clients import Heard  # as above

    dissection = Dissection(source, ports=ports, follow=follow, tls_keys=tls_keys, via_tshark=via_tshark, clients=True)
    return _statements(dissection, Heard(keep_rows, at_once=follow))


def _statements(dissection: Dissection, heard: Heard) -> Iterator[Statement]:
    from raft_dissect.clients import Statement  # as above

    for batch in dissection.batches():
        for item in heard.feed(batch, dissection.take_clients(), dissection.statistics.last_ns):
            if isinstance(item, Statement):
                yield item
    yield from (item for item in heard.close(dissection.take_clients()) if isinstance(item, Statement))


def databases(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
) -> tuple[Content, ...]:
    """Give the databases that clusters of dqlite have replicated by the end of a capture, for each cluster.

    The arguments and the errors are those of `messages`. Payloads are read whatever their size.
    """
    from raft_dissect.content import ContentBuilder  # as above

    builder = ContentBuilder()
    dissection = Dissection(
        source,
        ports=ports,
        tls_keys=tls_keys,
        via_tshark=via_tshark,
        time=RunningTime(),
        **builder.reading,
    )
    for batch in dissection.batches():
        builder.feed(batch)
    return tuple(content for content in builder.contents() if content is not None)


def audit(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    off: Collection[str] = (),
    tls_keys: Path | None = None,
    via_tshark: bool = False,
) -> Verdicts:
    """Check the clusters whose traffic was captured against the rules of Raft and of C-Raft's protocol.

    `off` are the ids of rules that are not asked; the other arguments and the errors are those of `messages`.
    """
    from raft_dissect.audit.builder import AuditBuilder  # as above

    dissection = Dissection(
        source,
        ports=ports,
        layout=layout,
        digest_data=True,
        tls_keys=tls_keys,
        via_tshark=via_tshark,
        time=RunningTime(),
    )
    builder = AuditBuilder(off)
    for batch in dissection.batches():
        builder.feed(batch)
    return builder.verdicts(dissection)
