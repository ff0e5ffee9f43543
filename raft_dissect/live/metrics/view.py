"""The `View` that stores the live loop's state and serves it as metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.live.metrics.clients import ClientCounts
from raft_dissect.live.metrics.counts import EventCounts
from raft_dissect.live.metrics.known import ScrapeState, TickState, Waits
from raft_dissect.live.metrics.table import BUCKETS
from raft_dissect.live.view import View
from raft_dissect.util.installation import install_command

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from raft_dissect.clients import Statement
    from raft_dissect.events import ClusterEvent
    from raft_dissect.live.metrics.address import Address
    from raft_dissect.live.metrics.known import RecorderState
    from raft_dissect.live.view import LiveState


class MetricsError(Exception):
    """Metrics cannot be served; `str()` is a one-line message for the user."""


class MetricsView(View):
    """A context manager that serves the state of the loop's latest tick until it is closed.

    Scrapes run in other threads, and read only immutable copies of the analysis state.
    """

    wants_statements = True

    def __init__(
        self,
        address: Address,
        *,
        clock: Callable[[], int] | None = None,
        rules_off: Collection[str] = (),
        start: bool = True,
        names: Mapping[str, str] | None = None,
    ) -> None:
        """`clock` returns the current time in nanoseconds since the epoch; by default the capture time is used.

        `rules_off` are the disabled audit rules. If `start` is false, the address is bound but serving begins only with
        `start()`. `names` are as for `ServerNames`. Raises MetricsError if the address cannot be bound, or
        prometheus-client is not installed.
        """
        try:
            from raft_dissect.live.metrics.endpoint import MetricsEndpoint  # requires an optional package
        except ImportError as error:
            if error.name is None or error.name.partition(".")[0] != "prometheus_client":
                raise
            line = f"requires the prometheus-client package: {install_command('prometheus-client>=0.27')}"
            raise MetricsError(line) from error
        self.recorder: Callable[[], RecorderState | None] = lambda: None
        """The `record` command replaces this attribute to add its own metrics."""
        self._clock = clock
        self._rules_off = frozenset(rules_off)
        self._given_names = names or {}
        self._counts = EventCounts()
        self._acknowledged, self._committed = Waits(BUCKETS), Waits(BUCKETS)
        self._clients = ClientCounts(BUCKETS)
        self._tick = TickState(None, {}, {}, {}, is_over=False)
        try:
            self._endpoint = MetricsEndpoint(address, self._known)
        except OSError as error:
            raise MetricsError(f"cannot serve metrics at {address}: {error.strerror or error}") from error
        if start:
            self.start()

    def start(self) -> None:
        self._endpoint.start()

    @property
    def address(self) -> Address:
        """The bound address, with the actual port if port 0 was given."""
        return self._endpoint.address

    @property
    def url(self) -> str:
        return f"http://{self.address}/metrics"

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        self._counts.note(events)

    def executed(self, statements: Sequence[Statement]) -> None:
        self._clients.note(statements)

    def tick(self, snapshot: LiveState) -> None:
        self._take(snapshot, is_over=False)

    def finish(self, snapshot: LiveState) -> None:
        self._take(snapshot, is_over=True)

    def close(self) -> None:
        """Stop serving, and close open connections. Calling it again does nothing."""
        self._endpoint.close()

    def __enter__(self) -> MetricsView:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _take(self, snapshot: LiveState, *, is_over: bool) -> None:
        self._endpoint.check()
        clusters = snapshot.clusters
        acknowledged = self._acknowledged.cumulated(
            ((cluster.number, str(pair.leader), str(pair.follower)), pair.ack)
            for cluster in clusters
            for pair in cluster.pairs
        )
        committed = self._committed.cumulated(
            ((cluster.number, str(leader)), times) for cluster in clusters for leader, times in cluster.commits
        )
        counts, clients = self._counts.present(clusters), self._clients.present()
        self._tick = TickState(snapshot, counts, acknowledged, committed, is_over, clients, self.recorder())

    def _known(self) -> ScrapeState:
        """Return the state for a scrape. This runs in the server's threads."""
        return ScrapeState(
            self._tick, None if self._clock is None else self._clock(), self._rules_off, self._given_names
        )

    # Released name.
    beat = tick
