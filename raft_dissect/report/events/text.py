"""Events as lines of text, with their time and frame."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import ServerFact
from raft_dissect.diagnosis import Finding
from raft_dissect.events.folding import Folding, Repetitions
from raft_dissect.events.kinds import KINDS, LAST_SEEN, SUPERSEDED
from raft_dissect.report.events.sentences import Sentences
from raft_dissect.report.names import ServerNames, addresses_of
from raft_dissect.report.text.page import Page
from raft_dissect.report.text.terminal import SEVERITY_COLOURS, wrapped

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.events import ClusterEvent
    from raft_dissect.events.kinds import Kind
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock

_MAX_KINDS = 6
"""Maximum number of kinds listed in a summary of repetitions."""
_ENDLESS = 10_000
"""Line width if the output is not a terminal."""


def severity(event: ClusterEvent) -> str:
    """Return the severity that determines an event's colour. For a finding, this is the finding's severity."""
    if event.kind == "finding_begun" and isinstance(event.fact, Finding):
        return event.fact.severity
    return _kind(event).severity


def _kind(event: ClusterEvent) -> Kind:
    if event.superseded_by is not None:
        return SUPERSEDED
    return LAST_SEEN if event.may_continue else KINDS[event.kind]


class EventText:
    """Formats events as lines, wrapped at `width` unless that is None."""

    def __init__(
        self, clock: Clock, style: Style, width: int | None, several: bool = False, names: ServerNames | None = None
    ) -> None:
        """With `several` files, frames are shown as `file:frame`. `names` may be shared with other formatters."""
        self._names = names = ServerNames() if names is None else names
        self._page = Page(clock, style, names, width, several)
        self._sentences = Sentences(names)
        self._clusters = 1
        self.folding = Folding()
        """Decides which events are printed, and which are only counted."""

    def lines(self, event: ClusterEvent) -> list[str]:
        """Return the wrapped lines of an event."""
        return self.timed(event.place.time_ns, self.sentence(event), severity(event))

    def folded(self, events: Iterable[ClusterEvent]) -> list[str]:
        """Return the lines for new events, omitting repeated events that are only counted."""
        return self._all(item for event in events for item in self.folding.take(event))

    def passed(self, now_ns: int, *, is_over: bool = False) -> list[str]:
        """Advance to `now_ns`, and return the lines that become due: repetition counts and postponed events."""
        return self._all(self.folding.advance_to(now_ns, is_over=is_over))

    def _all(self, found: Iterable[ClusterEvent | Repetitions]) -> list[str]:
        lines = []
        for item in found:
            if isinstance(item, Repetitions):
                lines += self.timed(item.time_ns, self.repetitions(item), "note")
            else:
                lines += self.lines(item)
        return lines

    def repetitions(self, found: Repetitions) -> str:
        """Return a summary of the suppressed repetitions, with a count for each kind of event."""
        when = "the last minute" if found.minutes == 1 else f"the last {found.minutes} minutes"
        most = found.kinds.most_common(_MAX_KINDS)
        others = found.kinds.total() - sum(times for _, times in most)
        kinds = [f"{times:,} `{kind}`" for kind, times in most] + [f"{others:,} others"] * bool(others)
        first, last = self._page.frame(found.first), self._page.frame(found.last)
        frames = f"frame {first}" if first == last else f"frames {first} to {last}"
        return f"{found.kinds.total():,} more events in {when}: {', '.join(kinds)} ({frames})"

    def sentence(self, event: ClusterEvent) -> str:
        """Return an event's message text with its frame, and with its cluster if there are several clusters."""
        self._clusters = max(self._clusters, event.cluster + 1)
        cluster = f"cluster {event.cluster + 1}: " if self._clusters > 1 else ""
        frame = f" (frame {self._page.frame(event.place)})" if event.place.frame else ""
        if isinstance(event.fact, ServerFact):
            self._names.learn([(event.fact.name, addresses_of(event.fact))])
        return cluster + self._sentences.sentence(_kind(event), event.fact) + frame

    def at(self, time_ns: int, kind: Kind, fact: object) -> list[str]:
        """Return the lines of an event that has no packet."""
        return self.timed(time_ns, self._sentences.sentence(kind, fact), kind.severity)

    def timed(self, time_ns: int, sentence: str, level: str) -> list[str]:
        """Return a message text as lines, prefixed with its time and coloured by `level`."""
        start = f"{self._page.time(time_ns)}  "
        first, *others = wrapped(sentence, self._page.width or _ENDLESS, start, " " * len(start))
        colour = SEVERITY_COLOURS.get(level)
        if colour is not None:
            first = start + self._page.style.paint(first[len(start) :], colour)
        return [first, *others]
