"""Each rule of the audit finds its fault in a real capture, where it is, and no other rule calls it an error."""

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


@pytest.mark.parametrize(
    ("file", "mutant"),
    [pytest.param(each.capture, each, id=each.id) for each in sorted(MUTANTS, key=lambda each: each.capture)],
)
def test_one_rule_finds_the_fault(file: str, mutant: Mutant, tmp_path: Path) -> None:
    """The seconds around the fault are enough for it; with everything behind it no other rule has more to say."""
    # A figure is told of healthy clusters too: with the fault it is another one.
    chat = SEVERITY[mutant.rule] == "chat"
    before = audit(transcript(file).packets()) if chat else of_file(file)
    known = {finding.message for finding in before.findings if finding.rule.id == mutant.rule}
    assert chat or not known

    talk = transcript(file)
    utterance = mutant.mutate(talk)
    if not EVERY and not chat:
        talk.keep(*mutant.around(utterance))
    packets, frames = talk.written()
    path = tmp_path / "mutant.pcap"
    path.write_bytes(pcap(*packets))
    verdicts = audit(str(path))

    least = SEVERITIES.index(SEVERITY[mutant.rule])
    new = (each for each in verdicts.findings if each.rule.id == mutant.rule and each.message not in known)
    first = next(each for each in new if SEVERITIES.index(each.severity) <= least)
    assert first.place.frame == frames[utterance]
    assert first.server is None or {first.server, first.peer} & {utterance.sender, utterance.receiver}
    if first.severity == "error":
        assert {(each.rule, each.verdict) for each in accusations(verdicts)} == {(mutant.rule, "violation")}
    else:
        assert accusations(verdicts) == []


def test_every_rule_has_a_fault_that_it_finds() -> None:
    assert {mutant.rule for mutant in MUTANTS} | set(WITHOUT) == {rule.id for rule in RULES}


def test_groups_of_rules_have_no_method_that_nobody_calls() -> None:
    """A misspelt one would leave its rules without the messages of a type."""
    methods = {name for group in GROUPS for name in vars(group) if not name.startswith("_")}
    assert methods - set(dir(Group)) == set()


def test_faults_are_declared_once_and_in_words() -> None:
    assert len({(mutant.id, mutant.capture) for mutant in MUTANTS}) == len(MUTANTS)
    assert [mutant.id for mutant in MUTANTS if not mutant.what.endswith(".")] == []


def test_every_rule_says_what_harm_it_prevents_and_follows_only_from_others() -> None:
    assert [rule.id for rule in RULES if not rule.harm.endswith(".")] == []
    causes = {rule.id: set(rule.follows) for rule in RULES}
    for _ in RULES:  # causes of causes
        causes = {id_: found.union(*(causes[cause] for cause in found)) for id_, found in causes.items()}
    assert [id_ for id_, found in causes.items() if id_ in found] == []
