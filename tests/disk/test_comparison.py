"""Which member has the newest log, and whether the logs share one history."""

from __future__ import annotations

from pathlib import Path

from raft_dissect import data_directories
from tests.support.build import directories as build
from tests.support.build.directories import change, closed, commands, member, name, opened, snapshot, write


def compare(folder, **members):
    for label, files in members.items():
        write(folder / label, files)
    report = data_directories(folder)
    kinds = [finding.kind for finding in report.findings if finding.kind != "voters_not_compared"]
    return [Path(path).name for path in report.newest], kinds, report


def test_a_higher_last_term_beats_a_longer_log_and_a_higher_current_term(tmp_path):
    stale = member(1, term=9) | closed(6, commands(1, 1) + commands(2, 7))
    newest, kinds, report = compare(tmp_path, a=stale, b=member(2, 3) | opened(1, commands(1, 1) + commands(3, 1)))
    assert (newest, kinds, report.divergences) == (["b"], ["logs_diverge"], ((str(tmp_path / "a"), 7),))


def test_a_snapshot_counts_as_the_end_of_a_log(tmp_path):
    installed = build.yaml_files(1, 1, 2, 3) | build.metadata(2) | snapshot(2, 50, 1, 2, 3)
    newest, kinds, report = compare(tmp_path, a=installed, b=member())
    assert (newest, kinds, report.same_cluster) == (["a"], [], True)


def test_batching_does_not_affect_the_comparison(tmp_path):
    entries = [*commands(1, 1, b"12345678"), *commands(1, 1)]
    batched = member(1) | {name(6, 7): build.FORMAT + build.batch(entries)}
    assert compare(tmp_path, a=batched, b=member(2) | closed(6, entries))[:2] == (["a", "b"], [])


def test_a_member_that_needs_a_harmless_repair_can_be_the_newest(tmp_path):
    files = member(1) | closed(6, commands(1, 2))
    del files["info.yaml"]
    assert compare(tmp_path, a=files, b=member(2))[:2] == (["a"], [])


def test_a_damaged_log_that_was_the_newest_is_pointed_out(tmp_path):
    newest, kinds, _ = compare(tmp_path, a=member(1) | {name(6, 9): b""}, b=member(2) | closed(6, commands(1, 1)))
    assert (newest, kinds) == (["b"], ["newer_entries_damaged"])


def test_an_unreadable_log_leaves_the_newest_open(tmp_path):
    assert compare(tmp_path, a=member(1) | {name(6, 9): (2).to_bytes(8, "little")}, b=member(2))[0] == []


def test_voters_that_were_not_compared_are_named(tmp_path):
    (finding,) = compare(tmp_path, a=member(1), b=member(2))[2].findings
    assert finding.text == "The comparison lacks 1 of 3 voters: 10.0.0.3:9000."


def test_a_recovery_is_recognized_without_a_decreasing_term(tmp_path):
    newest, kinds, report = compare(tmp_path, a=member(1) | closed(6, [change(1, 1)]), b=member(2))
    assert (newest, kinds) == (["a"], ["recovery_incomplete"])
    assert "recovered" in {finding.kind for finding in report.directories[0].findings}


def test_removing_one_member_is_not_a_recovery(tmp_path):
    _, kinds, report = compare(tmp_path, a=member(1) | closed(6, [change(1, 1, 2)]), b=member(2))
    assert "recovered" not in kinds + [finding.kind for finding in report.directories[0].findings]


def test_a_recovery_from_a_stale_member_is_not_the_newest(tmp_path):
    recovered, other = member(1) | closed(6, [change(1, 1)]), member(2) | closed(6, commands(1, 1))
    newest, kinds, report = compare(tmp_path, a=recovered, b=other)
    assert (newest, kinds, report.same_cluster) == (["b"], ["recovery_incomplete", "logs_diverge"], True)


def test_writes_on_both_sides_of_a_recovery_have_no_newest_log(tmp_path):
    recovered = member(1) | closed(6, [change(1, 1)]) | closed(7, commands(1, 9))
    newest, kinds, _ = compare(tmp_path, a=recovered, b=member(2) | closed(6, commands(1, 2)))
    assert (newest, kinds) == ([], ["logs_conflict", "recovery_incomplete"])


def test_a_stale_tail_beside_a_correct_recovery_leaves_the_recovered_member_newest(tmp_path):
    recovered = member(1, 3) | closed(6, commands(3, 1)) | closed(7, [change(1, 1)])
    assert compare(tmp_path, a=recovered, b=member(2, 2) | closed(6, commands(2, 9)))[0] == ["a"]


def test_a_removed_segment_shows_in_the_comparison(tmp_path):
    """The entries of the open segment get indexes that are too low."""
    ids = (2**40, 2**41)
    base = build.metadata(1) | closed(1, [change(1, *ids)]) | opened(1, commands(1, 2, b"12345678"))
    newest, kinds, report = compare(tmp_path, a=base, b=base | closed(2, commands(1, 3)))
    assert (newest, kinds, report.same_cluster) == ([], ["logs_conflict"], True)


def test_a_first_server_that_was_emptied_and_used_is_not_the_newest_member(tmp_path):
    """The two logs have no index in common."""
    first = 3297041220608546238
    old = build.metadata(1) | snapshot(1, 100, first, 2**40, 2**41, configuration_index=7)
    newest, kinds, _ = compare(tmp_path, old=old, recreated=build.metadata(1) | snapshot(1, 5000, first))
    assert (newest, kinds) == ([], ["different_clusters"])
