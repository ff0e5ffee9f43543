"""Events as lines of text: when, what, who, why, and the frame that proves it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import ServerFact
from raft_dissect.diagnosis import Finding
from raft_dissect.events import KINDS
from raft_dissect.events.folding import Folding, Repetitions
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

_MOST_KINDS = 6
"""Kinds of repeated events that are named."""
_ENDLESS = 10_000
"""Columns where nothing says how many there are."""


def severity(event: ClusterEvent) -> str:
    """Return how serious an event is, which decides its colour. A finding has a severity of its own."""
    if event.kind == "finding_begun" and isinstance(event.fact, Finding):
        return event.fact.severity
    return KINDS[event.kind].severity


class EventText:
    """Makes the lines of events; `width` is where they end, None for no end."""

    def __init__(
        self, clock: Clock, style: Style, width: int | None, several: bool = False, names: ServerNames | None = None
    ) -> None:
        """With `several` files the number of a frame has that of its file before it; `names` are shared with others."""
        self._names = names = ServerNames() if names is None else names
        self._page = Page(clock, style, names, width, several)
        self._sentences = Sentences(names)
        self._clusters = 1
        self.folding = Folding()
        """Which events are told."""

    def lines(self, event: ClusterEvent) -> list[str]:
        """The lines of an event, one unless the terminal is narrow."""
        return self.timed(event.place.time_ns, self.sentence(event), severity(event))

    def folded(self, events: Iterable[ClusterEvent]) -> list[str]:
        """The lines that there are to print when something happens: none where it only repeats what was told."""
        return self._all(one for event in events for one in self.folding.take(event))

    def passed(self, now_ns: int, *, is_over: bool = False) -> list[str]:
        """The lines that there are to print when time has passed: of what was repeated, and of what lasts."""
        return self._all(self.folding.pass_to(now_ns, is_over=is_over))

    def _all(self, found: Iterable[ClusterEvent | Repetitions]) -> list[str]:
        lines = []
        for one in found:
            if isinstance(one, Repetitions):
                lines += self.timed(one.time_ns, self.repetitions(one), "note")
            else:
                lines += self.lines(one)
        return lines

    def repetitions(self, found: Repetitions) -> str:
        """How many more events there were, and of which kinds."""
        when = "the last minute" if found.minutes == 1 else f"the last {found.minutes} minutes"
        most = found.kinds.most_common(_MOST_KINDS)
        others = found.kinds.total() - sum(times for _, times in most)
        kinds = [f"{times:,} {kind}" for kind, times in most] + [f"{others:,} others"] * bool(others)
        frames = f"frames {self._page.frame(found.first)} to {self._page.frame(found.last)}"
        return f"{found.kinds.total():,} more events in {when}: {', '.join(kinds)} ({frames})"

    def sentence(self, event: ClusterEvent) -> str:
        """What happened, in which cluster if there are several, and the frame that proves it."""
        self._clusters = max(self._clusters, event.cluster + 1)
        cluster = f"cluster {event.cluster + 1}: " if self._clusters > 1 else ""
        frame = f" (frame {self._page.frame(event.place)})" if event.place.frame else ""
        if isinstance(event.fact, ServerFact):
            self._names.learn([(event.fact.name, addresses_of(event.fact))])
        sentence = cluster + self._sentences.sentence(KINDS[event.kind], event.fact) + frame
        if isinstance(event.fact, Finding):
            sentence = self._page.shortened(sentence, event.fact.servers)
        return sentence

    def at(self, time_ns: int, kind: Kind, fact: object) -> list[str]:
        """The lines of something that no packet proves."""
        return self.timed(time_ns, self._sentences.sentence(kind, fact), kind.severity)

    def timed(self, time_ns: int, sentence: str, level: str) -> list[str]:
        """The lines of a sentence behind its time."""
        start = f"{self._page.time(time_ns)}  "
        first, *others = wrapped(sentence, self._page.width or _ENDLESS, start, " " * len(start))
        colour = SEVERITY_COLOURS.get(level)
        if colour is not None:
            first = start + self._page.style.paint(first[len(start) :], colour)
        return [first, *others]
