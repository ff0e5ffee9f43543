"""The steady-state fast path gives the same results as processing each message individually.

That holds whichever field changes, including fields and rules that do not exist yet.
"""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import audit
from raft_dissect.audit import auditor
from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.cluster import Analysis
from raft_dissect.cluster.clusters import feed_batch
from raft_dissect.dissection import Dissection
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table
from tests.support.build.capture_files import pcap
from tests.support.build.scripts import Script, command
from tests.support.effort import EVERY

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.audit.step import Step

CALM = (table.APPEND_ENTRIES, table.APPEND_ENTRIES_RESULT)
CHANGES = {5: lambda value, _: value + 1, 6: lambda value, _: value + 1, 9: lambda _, most: most, 11: lambda *_: 0}
"""How a field is changed in the fifth message of each dozen, and in other patterns."""


class Changing(Script):
    """A script in which some messages of one type have a wrong value in one field."""

    def __init__(self, layout: str, type_: int, at: int, size: int) -> None:
        """`at` is the field's byte offset in the message."""
        super().__init__(layout)
        self._type = type_
        self._field = slice(at, at + size)
        self._said = 0

    def _send(self, sender: int, receiver: int, data: bytes) -> None:
        if data[0] == self._type:
            self._said += 1
            change = CHANGES.get(self._said % 12) if self._said > 24 else None
            old = data[self._field]
            if change is not None and old:
                most = (1 << 8 * len(old)) - 1
                new = change(int.from_bytes(old, "little"), most) & most
                data = data[: self._field.start] + new.to_bytes(len(old), "little") + data[self._field.stop :]
        super()._send(sender, receiver, data)


def dialogue(script: Script, rounds: int = 40) -> Script:
    """A leader with two followers, which gets a client entry in every third round of heartbeats."""
    last = 8
    script.append(1, 2, 2, (1, last)).append(1, 3, 2, (1, last)).result(2, 1, 2, last).result(3, 1, 2, last)
    for number in range(rounds):
        entries = [command(2, 16)] if number % 3 == 0 else []
        term = 1 if last == 8 else 2
        fields = {"term": 2, "prev_log_term": term, "prev_log_index": last, "leader_commit": last}
        last += len(entries)
        for follower in (2, 3):
            script.at(100 + number * 100 + follower / 100).send(1, follower, "AppendEntries", fields, entries=entries)
            script.at(101 + number * 100 + follower / 100).result(follower, 1, 2, last)
    return script


def fields() -> dict[str, tuple[str, int, int, int]]:
    """The layout, type, offset and size of every field in steady-state messages, by name."""
    found = {}
    for message in table.MESSAGES:
        for form in message.forms if message.number in CALM else ():
            parts = [*table.PREAMBLE, *(field for field in form.fields if field.kind != "entries")]
            if message.number == table.APPEND_ENTRIES:
                parts[-1:-1] = table.ENTRY
            at = 0
            for field in parts:
                found[f"{message.name} {form.layouts[-1]} {field.name} at {at}"] = (
                    form.layouts[-1],
                    message.number,
                    at,
                    field.size,
                )
                at += field.size
    return found


def check(script: Script, path: Path) -> int:
    """Compare the fast and the slow path, and return the number of findings."""
    packets = script.packets()
    path.write_bytes(pcap(*packets))
    verdicts = audit(packets)
    assert audit(str(path)) == verdicts
    one_by_one, in_runs = Analysis(), Analysis()
    for event in Dissection(path):
        one_by_one.feed(event)
    for batch in Dissection(path).batches():
        feed_batch(in_runs, batch)
    end_ns = packets[-1].time_ns
    assert in_runs.facts(end_ns) == one_by_one.facts(end_ns)
    return sum(finding.times for finding in verdicts.findings)


@pytest.mark.parametrize("name", fields())
def test_results_are_the_same_whichever_field_changes(name: str, tmp_path: Path) -> None:
    check(dialogue(Changing(*fields()[name]), 40 if EVERY else 18), tmp_path / "changing.pcap")


RULE = Rule("OWN-01", "Nothing is left to say", "warning", "A field is 0.", "", "The field.", "", "It is not.")


def rules_about(name: str, declared: frozenset[str] | None) -> type[Group]:
    """Test rules that read one field, with a declaration of the fields that may vary."""

    class OwnRules(Group):
        steady_fields = declared

        def message(self, step: Step) -> None:
            if name in step.fields and not self.judge.holds(RULE, not step.fields[name]):
                self.judge.find(RULE, step.place, "It is not.", Subject(step.sender))

    return OwnRules


def add(rules: type[Group], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(auditor, "GROUPS", (*auditor.GROUPS, rules))
    monkeypatch.setattr(auditor, "RULES", (*auditor.RULES, RULE))


def found(path: Path) -> int:
    """The number of findings of the test rule."""
    return sum(finding.times for finding in audit(str(path)).findings if finding.rule is RULE)


@pytest.mark.parametrize("declared", [None, STEADY_FIELDS - {"capacity"}])
def test_a_new_rule_sees_every_field_that_it_does_not_declare_steady(
    declared: frozenset[str] | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Of 82 results the last 58 are changed, 3 of each dozen to a non-zero capacity."""
    add(rules_about("capacity", declared), monkeypatch)
    path = tmp_path / "changing.pcap"
    check(dialogue(Changing(*fields()["AppendEntriesResult w-0.22.1 capacity at 42"])), path)
    assert found(path) == 4 * 3 + 3


def test_a_new_rule_that_declares_its_own_field_steady_is_detected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    add(rules_about("capacity", STEADY_FIELDS | {"capacity"}), monkeypatch)
    monkeypatch.setattr(auditor, "GROUPS", auditor.GROUPS[-1:])  # other groups may not declare it steady
    monkeypatch.delenv("CI", raising=False)  # in CI, pytest spends seconds on a full diff for the expected failure
    with pytest.raises(AssertionError):
        check(dialogue(Changing(*fields()["AppendEntriesResult w-0.22.1 capacity at 42"])), tmp_path / "changing.pcap")


@pytest.mark.parametrize("size", [4, 8, 16])
def test_a_new_field_is_seen_by_the_rules(size: int, tmp_path: Path) -> None:
    """Fields come from the wire table, so this runs in another process whose table has an extra field."""
    path = os.pathsep.join(sys.path)
    command = [sys.executable, "-c", OWN_FIELD, str(size), str(tmp_path / "changing.pcap")]
    run = subprocess.run(
        command, cwd=tmp_path, env={**os.environ, "PYTHONPATH": path}, capture_output=True, text=True, check=False
    )
    assert (run.stdout, run.returncode) == ("15 of 15\n", 0), run.stderr


OWN_FIELD = """
import sys
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path

size, path = int(sys.argv[1]), Path(sys.argv[2])
(folder,) = find_spec("raft_dissect").submodule_search_locations
spec = spec_from_file_location("raft_dissect.wire.table", f"{folder}/wire/table.py")
table = sys.modules[spec.name] = module_from_spec(spec)
spec.loader.exec_module(table)
result = table.MESSAGES[table.APPEND_ENTRIES_RESULT - 1]
kept = result.forms[-1].fields[:-1] if size == 4 else result.forms[-1].fields
form = result.forms[-1]._replace(fields=(*kept, table.Field("own", size if size < 16 else 8, "what is new")))
if size == 16:
    form = form._replace(fields=(*form.fields, table.Field("last", 8, "what is new, too")))
messages = list(table.MESSAGES)
messages[table.APPEND_ENTRIES_RESULT - 1] = result._replace(forms=(*result.forms[:-1], form))
table.MESSAGES = tuple(messages)

from tests.values import test_steady as tests

tests.add(tests.rules_about("own", tests.STEADY_FIELDS), tests.pytest.MonkeyPatch())
(name,) = (name for name in tests.fields() if " own " in name)
script = tests.dialogue(tests.Changing(*tests.fields()[name]))
tests.check(script, path)
print(tests.found(path), "of", 15)
"""
