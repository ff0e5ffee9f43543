"""Each rule finds its injected fault in a real capture at the right frame, and no unrelated rule reports an error."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import audit
from raft_dissect.audit import RULES, SEVERITIES
from raft_dissect.audit.catalogue import GROUPS
from raft_dissect.audit.group import Group
from tests.support.build.capture_files import pcap
from tests.support.build.mutants import MUTANTS, WITHOUT
from tests.support.build.mutations import transcript
from tests.support.drive.audits import accusations, of_file
from tests.support.effort import EVERY

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.build.mutants import Mutant

SEVERITY = {rule.id: rule.severity for rule in RULES}
NEVER_PROVEN = "EL-15", "REPL-12"


@pytest.mark.parametrize(
    ("file", "mutant"),
    [pytest.param(case.capture, case, id=case.id) for case in sorted(MUTANTS, key=lambda case: case.capture)],
)
def test_one_rule_finds_the_fault(file: str, mutant: Mutant, tmp_path: Path) -> None:
    """The seconds around the fault are enough. With every variant enabled, the whole capture is used."""
    # Healthy clusters have measurements too, so the fault must change the measurement.
    chat = SEVERITY[mutant.rule] == "chat"
    before = audit(transcript(file).packets()) if chat else of_file(file)
    known = {finding.message for finding in before.findings if finding.rule.id == mutant.rule}
    assert chat or not known

    dialogue = transcript(file)
    utterance = mutant.mutate(dialogue)
    if not EVERY and not chat:
        dialogue.keep(*mutant.around(utterance))
    packets, frames = dialogue.written()
    path = tmp_path / "mutant.pcap"
    path.write_bytes(pcap(*packets))
    verdicts = audit(str(path))

    least = SEVERITIES.index(SEVERITY[mutant.rule])
    new = (finding for finding in verdicts.findings if finding.rule.id == mutant.rule and finding.message not in known)
    first = next(finding for finding in new if SEVERITIES.index(finding.severity) <= least)
    assert first.place.frame == frames[utterance]
    assert first.server is None or {first.server, first.peer} & {utterance.sender, utterance.receiver}
    others = {(accusation.rule, accusation.verdict) for accusation in accusations(verdicts)}
    others = {other for other in others if other[0] not in mutant.also}
    verdict = "suspect" if mutant.rule in NEVER_PROVEN else "violation"
    assert others == ({(mutant.rule, verdict)} if first.severity == "error" else set())


def test_every_rule_has_an_injected_fault() -> None:
    assert {mutant.rule for mutant in MUTANTS} | set(WITHOUT) == {rule.id for rule in RULES}


def test_rule_groups_have_no_uncalled_public_method() -> None:
    """A misspelt hook would silently receive no messages."""
    methods = {name for group in GROUPS for name in vars(group) if not name.startswith("_")}
    assert methods - set(dir(Group)) == set()


def test_injected_faults_are_unique_and_described() -> None:
    assert len({(mutant.id, mutant.capture) for mutant in MUTANTS}) == len(MUTANTS)
    assert [mutant.id for mutant in MUTANTS if not mutant.what.endswith(".")] == []


def test_every_rule_states_its_impact_and_has_valid_causes() -> None:
    assert [rule.id for rule in RULES if not rule.harm.endswith(".")] == []
    causes = {rule.id: set(rule.follows) for rule in RULES}
    for _ in RULES:  # causes of causes
        causes = {id_: found.union(*(causes[cause] for cause in found)) for id_, found in causes.items()}
    assert [id_ for id_, found in causes.items() if id_ in found] == []
