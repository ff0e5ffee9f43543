"""Takes what rules find, folds repeats, counts, and asks again later where the capture may still tell more."""

from __future__ import annotations

from collections import Counter, defaultdict
from heapq import heappop, heappush
from itertools import repeat
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.verdicts import AuditFinding, Tally
from raft_dissect.util.units import NEVER_NS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.audit.rule import Rule, Severity
    from raft_dissect.audit.verdicts import Reason, Verdict
    from raft_dissect.values import Place

GRACE_NS = 3_000_000_000
"""How long rules wait for packets that may come late: a hole in a stream may hold back messages for a second, and
capture points may have different clocks."""
_MAX_FINDINGS = 10_000
"""Findings that are kept apart; later ones are only counted."""
_MAX_WAITING = 10_000
"""Questions that wait for an answer; when there are more the oldest are answered with what is known."""
_MOST_HELD = 10_000
"""Rules that have held and are added up together."""
_id_of = itemgetter(0)
"""Of a rule."""
_Question = tuple[int, int, "Callable[[], None]"]
"""When it is due, its number, and what asks it."""


class Subject(NamedTuple):
    """Whom and what a finding is about; what is None does not matter."""

    server: int | None = None
    peer: int | None = None
    term: int | None = None
    log_index: int | None = None


class Found(NamedTuple):
    """What a rule has found, as `Judge.find` is told of it."""

    rule: Rule
    place: Place
    message: str
    subject: Subject
    sure: bool
    severity: Severity | None
    evidence: Sequence[Place | None]
    about: object
    cause: str


class Sample(NamedTuple):
    """How the rules ended for one message: they held or were not evaluated, and nothing waits."""

    held: tuple[Rule, ...]
    skipped: tuple[tuple[Rule, Reason], ...]


class Judge:
    def __init__(self, rules: Iterable[Rule], told: Callable[[AuditFinding], None] | None = None) -> None:
        """`rules` are those that are asked; `told` is called with each finding that is no repeat."""
        self._rules = {rule.id: rule for rule in rules}
        self._told = told
        self._times_held: Counter[str] = Counter()
        self._held: list[Rule] = []  # since they were added up
        self._verdicts: Counter[tuple[str, Verdict]] = Counter()
        self._skipped: defaultdict[tuple[str, Reason], int] = defaultdict(int)
        self._findings: dict[tuple[object, ...], AuditFinding] = {}
        self._waiting: list[_Question] = []
        self._reminders: list[_Question] = []
        self._asked = 0
        self._recorded: tuple[int, list[tuple[Rule, Reason]]] | None = None
        self.now_ns = 0
        """The latest time of the capture so far."""
        self.by_host: frozenset[str] = frozenset()
        """Ids of the rules for which it does not matter now that a server has no name: they judge it by its host."""
        self.hold: Callable[[Rule], None] = self._held.append
        """A rule holds. That is by far the most frequent end, so it takes no more than putting it into a list."""
        self.hold_all: Callable[[Iterable[Rule]], None] = self._held.extend

    def hold_times(self, rule: Rule, times: int) -> None:
        """A rule holds for so many subjects."""
        if times == 1:
            self._held.append(rule)
        elif self._recorded is None:
            self._times_held[rule.id] += times
        else:
            self._held.extend(repeat(rule, times))

    def holds(self, rule: Rule, condition: bool) -> bool:
        """Whether a rule holds; if it does, that is counted."""
        if condition:
            self.hold(rule)
        return condition

    def skip(self, rule: Rule, reason: Reason, times: int = 1) -> None:
        if reason == "unknown_server" and rule.id in self.by_host:
            return
        self._skipped[rule.id, reason] += times
        if self._recorded is not None:
            self._recorded[1].extend(repeat((rule, reason), times))

    def skip_all(self, reason: Reason, *rules: Rule) -> None:
        for rule in rules:
            self.skip(rule, reason)

    def skips(self, rule: Rule, reason: Reason | None) -> bool:
        """Whether there is a reason not to evaluate a rule; if there is, that is counted."""
        if reason is not None:
            self.skip(rule, reason)
        return reason is not None

    def record(self) -> None:
        """Take note of how the rules end from now on."""
        self._recorded = len(self._held), []

    def recorded(self) -> Sample | None:
        """How they ended since then; None when something was found, or waits."""
        recorded, self._recorded = self._recorded, None
        return None if recorded is None else Sample(tuple(self._held[recorded[0] :]), tuple(recorded[1]))

    def repeat(self, sample: Sample, times: int) -> None:
        """So many messages ended as one of which it was recorded."""
        for rule in sample.held:
            self._times_held[rule.id] += times
        for rule, reason in sample.skipped:
            self.skip(rule, reason, times)

    def _add_up(self) -> None:
        self._times_held.update(map(_id_of, self._held))
        self._held.clear()

    @property
    def due_ns(self) -> int:
        """When the next question is to be asked again."""
        return self._waiting[0][0] if self._waiting else NEVER_NS

    def find(
        self,
        rule: Rule,
        place: Place,
        message: str,
        subject: Subject,
        *,
        sure: bool = True,
        severity: Severity | None = None,
        evidence: Sequence[Place | None] = (),
        about: object = None,
        cause: str = "",
    ) -> None:
        """The rule did not hold at a place.

        `sure` says whether all that was used is certain. In the evidence None stands for what is not known. Findings of
        one rule and verdict with the same server, peer and `about` are repeats. `cause` is the id of a known defect
        that is the only one that can have led to it.
        """
        self.take(Found(rule, place, message, subject, sure, severity, evidence, about, cause))

    def take(self, found: Found) -> None:
        self._recorded = None
        rule, place, subject = found.rule, found.place, found.subject
        if rule.id not in self._rules:
            return
        severity = found.severity or rule.severity
        verdict: Verdict = "observation" if severity != "error" else "violation" if found.sure else "suspect"
        self._verdicts[rule.id, verdict] += 1
        key = (rule.id, verdict, severity, subject.server, subject.peer, found.about)
        known = self._findings.get(key)
        if known is not None:
            self._findings[key] = known._replace(times=known.times + 1, last=max(known.last or known.place, place))
        elif len(self._findings) < _MAX_FINDINGS:
            places = tuple(sorted(one for one in {place, *found.evidence} if one is not None))
            finding = AuditFinding(rule, severity, verdict, place, places, *subject, found.message, cause=found.cause)
            self._findings[key] = finding
            if self._told is not None:
                self._told(finding)

    def later(self, check: Callable[[], None], place: Place, wait_ns: int = GRACE_NS) -> None:
        """Call `check` once the capture has gone on for so long behind a place, or at its end."""
        self._recorded = None
        self._put(self._waiting, check, place.time_ns + wait_ns)

    def remind(self, check: Callable[[], None], place: Place, wait_ns: int) -> None:
        """As `later`, for what may also be asked later still, while messages only continue those before them."""
        self._put(self._reminders, check, place.time_ns + wait_ns)

    def _put(self, questions: list[_Question], check: Callable[[], None], due_ns: int) -> None:
        self._asked += 1
        heappush(questions, (due_ns, self._asked, check))
        if len(questions) > _MAX_WAITING:
            heappop(questions)[2]()

    def forget(self) -> None:
        """What waits is about a past that does not count any more."""
        self._waiting.clear()
        self._reminders.clear()

    def advance(self, time_ns: int) -> None:
        if len(self._held) > _MOST_HELD:
            self._add_up()
        if time_ns <= self.now_ns:
            return
        self.now_ns = time_ns
        if self._waiting and self._waiting[0][0] <= time_ns:
            _ask(self._waiting, time_ns)
        if self._reminders and self._reminders[0][0] <= time_ns:
            _ask(self._reminders, time_ns)

    def finish(self) -> None:
        while self._waiting or self._reminders:
            _ask(self._waiting, 2 * NEVER_NS)
            _ask(self._reminders, 2 * NEVER_NS)

    @property
    def findings(self) -> list[AuditFinding]:
        return sorted(self._findings.values(), key=lambda finding: (finding.place, finding.rule.id))

    @property
    def tallies(self) -> list[Tally]:
        self._add_up()
        skipped: dict[str, dict[Reason, int]] = {}
        for (id_, reason), times in self._skipped.items():
            skipped.setdefault(id_, {})[reason] = times
        return [
            Tally(
                rule,
                self._times_held[id_],
                self._verdicts[id_, "violation"],
                self._verdicts[id_, "suspect"],
                self._verdicts[id_, "observation"],
                skipped.get(id_, {}),
            )
            for id_, rule in self._rules.items()
        ]


def _ask(questions: list[_Question], time_ns: int) -> None:
    """Ask everything again that is due."""
    while questions and questions[0][0] <= time_ns:
        heappop(questions)[2]()
