"""Real captures with one injected fault each, so that every audit rule has a case that breaks it.

    @mutant("EL-02", "s7-canon-0.18.1-pv.pcap")
    def second_vote(dialogue: Transcript) -> Utterance:
        "A voter grants its vote to a second candidate of the term."
        return dialogue.find("RequestVoteResult", 13, vote_granted=0, pre_vote=0).set(vote_granted=1)

Each group of rules has one module. `tests/audit/test_mutants.py` audits every mutant, and `docs/reference/coverage.md`
counts them.
"""

from __future__ import annotations

import pkgutil
from importlib import import_module

from tests.support.build.mutants.declaring import Mutant, declared, mutant

__all__ = ["MUTANTS", "WITHOUT", "Mutant", "mutant"]

for _module in pkgutil.iter_modules(__path__, f"{__name__}."):
    import_module(_module.name)

MUTANTS: tuple[Mutant, ...] = tuple(declared())
"""In the order of the catalogue."""
WITHOUT: dict[str, str] = {
    "LIVE-11": "It checks capture clocks, not messages. `tests/audit/test_liveness.py` splits a capture into two files "
    "whose clocks are 50 ms apart.",
}
"""The rules that no mutated capture can trigger, with the reason."""
