"""The public API. Each function runs a capture through the stages that its result needs.

The functions import their stages lazily, to keep start-up fast.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.capture.running_time import RunningTime
from raft_dissect.dissection import Dissection
from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from raft_dissect.audit import Verdicts
    from raft_dissect.capture.borrowed import BinaryFile
    from raft_dissect.clients import Statement, StatementTracker
    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.content import Content
    from raft_dissect.disk.results import DiskReport
    from raft_dissect.disk.startup import Library
    from raft_dissect.dissection import Path, Source
    from raft_dissect.events import ClusterEvent
    from raft_dissect.report import Report
    from raft_dissect.report.audit.words import FailOn
    from raft_dissect.report.tabular.records import Records
    from raft_dissect.results.condition import Condition
    from raft_dissect.values import MemberList


class Health(NamedTuple):
    """The result of `health`."""

    state: HealthState
    """`healthy`, `degraded`, `no_leader` or `unknown`. With several clusters, the worst of their states."""
    clusters: tuple[Condition, ...]
    """The leader, members and recommended next step for each cluster.

    If the capture contains no cluster, there is a single item whose state is `unknown`.
    """

    def __repr__(self) -> str:
        return brief(self, "state", **counts(self, "clusters"))


def analyze(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    members: Path | None = None,
) -> Report:
    """Analyze a capture, and return the facts and findings for each cluster in it.

    `members` is the path of a member list, which identifies the voters: go-dqlite's cluster.yaml, or the saved output
    of `lxc cluster list` or `incus cluster list`. The other arguments are as for `messages`.

    Raises CaptureError if a file cannot be read or `members` is not a member list. Damage inside a capture does not
    raise; it is listed in the report's diagnostics.
    """
    reading = {"ports": ports, "layout": layout, "tls_keys": tls_keys, "via_tshark": via_tshark}
    return _analyze(source, RunningTime(), members, reading)


def _analyze(source: Source, time: RunningTime, members: Path | None, reading: Mapping[str, Any]) -> Report:
    from raft_dissect.content.writes import SAMPLES
    from raft_dissect.results.builder import ReportBuilder

    supplied = _read_members(members)
    dissection = Dissection(
        source, watch_sealed=True, samples=SAMPLES, waits=True, members=supplied, time=time, **reading
    )
    builder = ReportBuilder()
    for batch in dissection.batches():
        builder.feed(batch)
    return builder.report(dissection)


def _read_members(path: Path | None) -> MemberList | None:
    from raft_dissect.capture.member_files import read_members

    return None if path is None else read_members(path)


def health(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    members: Path | None = None,
    servers: int = 3,
) -> Health:
    """Return the state of each cluster at the end of a capture, as the `health` command prints it.

    `servers` is the minimum number of servers in a healthy cluster. Other arguments and errors are as for `analyze`.
    """
    from raft_dissect.report.health import worst
    from raft_dissect.results.condition import conditions

    report = analyze(source, ports=ports, layout=layout, tls_keys=tls_keys, via_tshark=via_tshark, members=members)
    found = conditions(report, least=servers)
    return Health(worst(found), found)


def events(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    members: Path | None = None,
) -> tuple[ClusterEvent, ...]:
    """Return the events that `events --json` prints, in the order in which they were detected.

    Arguments and errors are as for `analyze`.
    """
    dissection = Dissection(
        source,
        ports=ports,
        layout=layout,
        tls_keys=tls_keys,
        via_tshark=via_tshark,
        watch_sealed=True,
        members=_read_members(members),
        time=RunningTime(),
    )
    return tuple(_events(dissection))


def _events(dissection: Dissection) -> Iterator[ClusterEvent]:
    from raft_dissect.cluster import Analysis, Clusters
    from raft_dissect.events import Watch
    from raft_dissect.events.driver import WatchDriver
    from raft_dissect.events.watch import TICK_NS

    clusters = Clusters(Analysis)
    watch = Watch(clusters, dissection, has_view=False)
    following = WatchDriver(clusters, watch, dissection)
    for batch, tick_ns in dissection.beats(TICK_NS, together=True):
        for _, found in following.take(batch, tick_ns):
            yield from found
    yield from watch.poll(dissection.end_ns, is_last=True)


def statements(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    follow: bool = False,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    keep_rows: int = 0,
) -> Iterator[Statement]:
    """Iterate over the SQL statements of dqlite clients, in request order.

    Each statement has its request, its outcome and, as far as the capture shows it, a breakdown of its latency.
    Statements contain private data; `understood.normal` is the SQL with its literals removed. The first `keep_rows`
    rows of each query are kept. Other arguments and errors are as for `messages`.
    """
    from raft_dissect.clients import StatementTracker

    dissection = Dissection(source, ports=ports, follow=follow, tls_keys=tls_keys, via_tshark=via_tshark, clients=True)
    return _statements(dissection, StatementTracker(keep_rows, at_once=follow))


def _statements(dissection: Dissection, tracker: StatementTracker) -> Iterator[Statement]:
    from raft_dissect.clients import Statement

    for batch in dissection.batches():
        for item in tracker.feed(batch, dissection.take_clients(), dissection.statistics.last_ns):
            if isinstance(item, Statement):
                yield item
    yield from (item for item in tracker.close(dissection.take_clients()) if isinstance(item, Statement))


def databases(
    source: Source,
    *,
    ports: Collection[int] | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
) -> tuple[Content, ...]:
    """Return the databases that each dqlite cluster had replicated by the end of the capture.

    Payloads are read regardless of their size. Arguments and errors are as for `messages`.
    """
    from raft_dissect.content import ContentBuilder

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
    members: Path | None = None,
) -> Verdicts:
    """Check the clusters in a capture against the rules of Raft and of C-Raft's protocol.

    `off` lists the ids of rules to skip. `members` is as for `analyze`; a list may be stale, so it supports only
    suspects. Other arguments and errors are as for `messages`.

    To decide pass or fail, check the result's `violations` and `messages`, not its `findings`: a healthy cluster also
    has findings, and a capture without Raft traffic has none.
    """
    from raft_dissect.checks.reading import open_for_audit, read_audit

    dissection = open_for_audit(
        source, ports=ports, layout=layout, tls_keys=tls_keys, via_tshark=via_tshark, members=_read_members(members)
    )
    return read_audit(dissection, off)[0].verdicts


def assert_audit_passes(
    source: Source,
    *,
    fail_on: FailOn = "error",
    off: Collection[str] = (),
    ports: Collection[int] | None = None,
    layout: str | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    members: Path | None = None,
) -> Verdicts:
    """Audit a capture in a test, and return the result of `audit` if it passes.

    Raises AssertionError whenever `raft-dissect audit --require-raft` would fail: on a finding at or above the level
    `fail_on` (`error`, `warning` or `note`), on a capture without Raft messages, and on a damaged or truncated file.
    Raises ValueError for an unknown level or rule. Other arguments and errors are as for `audit`.
    """
    __tracebackhide__ = True  # pytest shows the caller's line instead of this function
    from raft_dissect.checks.assertion import check_options, failure
    from raft_dissect.checks.reading import open_for_audit, read_audit

    check_options(fail_on, off)
    dissection = open_for_audit(
        source, ports=ports, layout=layout, tls_keys=tls_keys, via_tshark=via_tshark, members=_read_members(members)
    )
    audited, damage = read_audit(dissection, off)
    if message := failure(audited, damage, dissection, fail_on, ports):
        raise AssertionError(message)
    return audited.verdicts


def data_directories(*paths: Path | BinaryFile, library: Library | None = None) -> DiskReport:
    """Read Raft data directories, predict whether their servers will start, and compare their logs.

    Each path is a data directory, a folder above one or several, or a tar archive, which may also be an open binary
    file. Without paths, the directories on this host are read. `library` is `raft`, `dqlite` or `cowsql`; by default it
    is inferred. Nothing is written.

    Raises CaptureError if a path is unreadable or has no Raft files, and ValueError for an unknown library. Damage
    inside a directory does not raise; it is listed in the findings.
    """
    from raft_dissect.disk.analysis import analyze_directories

    return analyze_directories(paths, library)


def records(
    source: Source,
    table: str,
    *,
    ports: Collection[int] | None = None,
    layout: str | None = None,
    tls_keys: Path | None = None,
    via_tshark: bool = False,
    members: Path | None = None,
) -> Records:
    """Return an iterator over the rows of a table: flat dictionaries, all with the same keys and types.

    `table` is `messages`, `events`, `statements`, or a table of `report --csv`, such as `findings` or `elections`.
    Server ids are strings, and times are `datetime` objects in UTC. The result can be passed to `pandas.DataFrame` and,
    if pyarrow is installed, to Polars and DuckDB.

    Raises ValueError for an unknown table. Other arguments and errors are as for `analyze`.
    """
    from raft_dissect.report.tables import TABLES
    from raft_dissect.report.tabular.facts import fact_table
    from raft_dissect.report.tabular.records import Records
    from raft_dissect.report.times import Clock

    reading: dict[str, Any] = {"ports": ports, "layout": layout, "tls_keys": tls_keys, "via_tshark": via_tshark}
    time = RunningTime()
    clock = Clock(clock_ns=time.clock_ns)
    if table in TABLES:
        return Records(fact_table(_analyze(source, time, members, reading), clock, table))
    if table == "messages":
        return _message_records(Dissection(source, **reading))
    if table == "events":
        from raft_dissect.report.tabular.events import event_table

        dissection = Dissection(source, watch_sealed=True, members=_read_members(members), time=time, **reading)
        return Records(event_table(_events(dissection), dissection.files, clock), dissection.close)
    if table == "statements":
        from raft_dissect.clients import StatementTracker
        from raft_dissect.report.tabular.statements import statement_table

        dissection = Dissection(source, clients=True, **reading)
        return Records(
            statement_table(_statements(dissection, StatementTracker()), dissection.files, Clock()), dissection.close
        )
    raise ValueError(f"unknown table {table!r}; choose one of messages, events, statements, {', '.join(TABLES)}")


def _message_records(dissection: Dissection) -> Records:
    from raft_dissect.report.records import MessageRecords
    from raft_dissect.report.tabular.messages import message_table
    from raft_dissect.report.tabular.records import Records
    from raft_dissect.report.times import Clock

    known = MessageRecords(dissection.files, Clock())

    def batches() -> Iterator[Any]:
        from raft_dissect.report.tabular.message_columns import message_batches  # loads pyarrow

        return message_batches(dissection.batches(), known, dissection.files)

    return Records(message_table(known.ahead(dissection), known, dissection.files), dissection.close, batches)
