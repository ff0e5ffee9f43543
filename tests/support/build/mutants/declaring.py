"""The `mutant` decorator, which declares a fault with its rule, its capture and its mutation."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit import RULES
from tests.support.build.packets import SECOND

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from tests.support.build.mutations import Transcript, Utterance

    type Mutation = Callable[[Transcript], Utterance]

_ORDER = {rule.id: number for number, rule in enumerate(RULES)}
_declared: list[Mutant] = []


class Mutant(NamedTuple):
    """A real capture with a fault in it."""

    rule: str
    """Id of the rule that must find the fault."""
    capture: str
    """Name of the file in `pcaps/`."""
    what: str
    """What is changed, as a sentence."""
    mutate: Mutation
    """Injects the fault into a transcript, and returns the message at whose frame the rule must report it."""
    before: float = 2
    after: float = 0.1
    """Seconds of the capture around that message that the rule needs to find the fault."""
    also: tuple[str, ...] = ()
    """The other rules that the change breaks."""

    def around(self, utterance: Utterance) -> tuple[int, int]:
        """The start and end of that window."""
        return round(utterance.time_ns - self.before * SECOND), round(utterance.time_ns + self.after * SECOND)

    @property
    def id(self) -> str:
        """A unique name."""
        return f"{self.rule}-{self.mutate.__name__}"


def mutant(
    rule: str, capture: str, *, before: float = 2, after: float = 0.1, also: tuple[str, ...] = ()
) -> Callable[[Mutation], Mutation]:
    """Declare a fault; the first line of the function's docstring says what it changes.

    `before` and `after` are the seconds around it that the rule needs. `also` names other rules that it breaks.
    """

    def declare(mutate: Mutation) -> Mutation:
        what = (mutate.__doc__ or "").strip().partition("\n")[0]
        _declared.append(Mutant(rule, capture, what, mutate, before, after, also))
        return mutate

    return declare


def declared() -> Iterable[Mutant]:
    """All that were declared so far, in the order of the catalogue."""
    return sorted(_declared, key=lambda case: _ORDER[case.rule])
