"""The table of causes: why a server does not respond, decided by elimination. No other module names a cause.

The input is the outcome of the attempts to reach each layer of the server. An outcome that the capture cannot show is
simply absent, so the table does not depend on the capture point, on TLS or on `--process`. Less evidence therefore
makes a verdict vaguer. To fix a false verdict, correct an observation or a row; do not overrule the table later.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import AbsenceEvidence, Cause, ServerName
    from raft_dissect.values import Place

Attempt = Literal[
    "address rebound",
    "address refused",
    "host answered",
    "host unanswered",
    "link answered",
    "link unanswered",
    "link refused",
    "port refused",
    "port reset",
    "process answered",
    "process unanswered",
    "process closed",
    "process exited",
    "process paused",
    "raft answered",
    "raft unanswered",
    "observer answered",
    "observer rebound",
    "observer unreachable",
]
"""A layer and its outcome during an episode. The observer is the server that made the attempts.

- `address`, `observer` `rebound`: a competing binding shows that the address may not lead to that server.
- `address refused`: some host refused connections, but nothing ties that host to the server.
- `host`: it sent packets; or it ignored retransmissions and neighbour requests.
- `link`: the requests were delivered; segments were lost while the host was up; or resets seem to come from a router.
- `port`: a SYN was answered with RST; or the connections of a working server were all reset, and none was closed.
- `process`: it sent payload; it left its socket unread, or its local clients waiting; it closed all its connections; a
  trace or its host shows that it has exited; or its host shows that it is stopped or frozen.
- `raft`: it sent other Raft messages; or it left requests without a response.
- `observer answered`: other hosts reached the observer, so a response would have reached it too.
- `observer unreachable`: its own host shows that no peer can connect to it, that its paths to several are slow, or
  that it lacks the CPU time to read the responses.
"""


class Episode(NamedTuple):
    """A period in which the attempts to reach a server failed. The other fields are those of `Absence`."""

    server: ServerName
    attempts: frozenset[Attempt]
    place: Place
    begun: Place
    ended: Place | None
    evidence: AbsenceEvidence = "silence"
    reached: Place | None = None
    unwatched: Place | None = None

    def overlaps(self, first: Place, last: Place) -> bool:
        """Whether the episode includes any time from `first` to `last`."""
        return self.begun.time_ns <= last.time_ns and (self.ended is None or self.ended.time_ns >= first.time_ns)

    def observing(self, *found: Attempt) -> Episode:
        """Return the episode with further outcomes."""
        return self._replace(attempts=self.attempts.union(found))


def attempts(*found: Attempt) -> frozenset[Attempt]:
    """Return a set of outcomes."""
    return frozenset(found)


class _Row(NamedTuple):
    refuted_by: frozenset[Attempt]
    """Any one of these rules the cause out."""
    confirmed_by: tuple[frozenset[Attempt], ...]
    """Any one of these combinations proves it."""


STOPPED = attempts("address refused", "port refused", "process closed", "process exited")
"""The host itself sends these, on a connection that it shares with the observer."""
_CAUSES: dict[Cause, _Row] = {
    "observer_at_fault": _Row(
        STOPPED | {"link refused", "observer answered"},
        (attempts("observer rebound"), attempts("observer unreachable")),
    ),
    "address_changed": _Row(attempts("process exited"), (attempts("address rebound"), attempts("port reset"))),
    "process_down": _Row(
        attempts("process answered", "process unanswered", "raft answered", "link answered"),
        (attempts("process exited"), attempts("process closed"), attempts("port refused")),
    ),
    "not_listening": _Row(
        attempts("host unanswered", "process exited"), (attempts("port refused", "process answered"),)
    ),
    "process_hung": _Row(
        STOPPED | {"host unanswered", "link unanswered", "raft answered"},
        (
            attempts("process paused"),
            attempts("process unanswered"),
            attempts("raft unanswered", "link answered", "observer answered"),
        ),
    ),
    "host_gone": _Row(
        STOPPED | {"host answered", "link answered", "link unanswered", "process unanswered", "raft answered"},
        (attempts("host unanswered", "observer answered"),),
    ),
    "link_blocked": _Row(STOPPED | {"link answered"}, (attempts("link unanswered", "observer answered"),)),
}
"""The first confirmed cause is the verdict: a wrong address makes all later observations misleading."""


class Verdict(NamedTuple):
    """The result of the elimination."""

    cause: Cause | None
    """The confirmed cause; None if there is none."""
    remaining: tuple[Cause, ...]
    """The causes that no observation refutes."""


@cache
def verdict(observed: frozenset[Attempt]) -> Verdict:
    """Return the verdict for the outcomes of an episode."""
    remaining = tuple(cause for cause, row in _CAUSES.items() if not row.refuted_by & observed)
    confirmed = (cause for cause in remaining if any(proof <= observed for proof in _CAUSES[cause].confirmed_by))
    return Verdict(next(confirmed, None), remaining)
