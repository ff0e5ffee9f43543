"""The predictions equal what real servers did with the directories in `tests/data/disk`."""

from __future__ import annotations

import pytest

from raft_dissect import data_directories
from tests.support.build.directories import TRUTH


@pytest.mark.parametrize("case", TRUTH)
def test_the_start_is_predicted_for_every_library(cases, case):
    for member, starts in TRUTH[case]["members"].items():
        for library in starts.keys() - {"rows_if_sole_survivor"}:
            real = starts[library]
            (found,) = data_directories(cases / case / member, library=library).directories
            assert found.libraries[library].outcome == {"refuses": "fails", "crashes": "fails"}.get(
                real["outcome"], real["outcome"]
            )
            assert found.will_start is (real["outcome"] == "starts")
            ours = found._asdict() | {
                "voted_for": str(found.voted_for),
                "members": [[str(server.id), server.address, server.role] for server in found.members],
            }
            keys = real.keys() & ours.keys() if found.will_start else ()
            assert {key: ours[key] for key in keys} == {key: real[key] for key in keys}


@pytest.mark.parametrize("case", [case for case in TRUTH if "repair" in TRUTH[case]])
def test_the_repair_is_the_one_after_which_the_server_started(cases, case):
    real = TRUTH[case]["repair"]
    (found,) = data_directories(cases / case).directories
    assert {file.removesuffix(".meta") for file in found.repair.files} == {
        file.removesuffix(".meta") for file in real["files"]
    }
    assert found.repair.last_index == real["last_index"]
    assert found.repair.lost_entries == TRUTH[case]["acknowledged_rows"] - real["rows"]  # each row is one entry
    assert all(file in found.findings[0].advice for file in found.repair.files)


@pytest.mark.parametrize("case", ["open-torn", "open-bit", "last-closed-bit", "last-closed-empty"])
def test_a_silent_loss_is_announced_with_its_size(cases, case):
    lost = TRUTH[case]["acknowledged_rows"] - TRUTH[case]["members"]["1"]["raft"]["rows"]
    (found,) = data_directories(cases / case).directories
    (finding,) = found.findings
    assert (found.will_start, found.state, finding.kind) == (True, "damaged", "drops_entries")
    assert f" {lost} entr" in finding.text


@pytest.mark.parametrize("case", ["power-cut", "longest-is-stale", "one-behind", "longest-is-stale-1.18.6"])
def test_the_newest_members_are_those_that_kept_every_row_as_sole_survivors(cases, case):
    rows = {member: starts["rows_if_sole_survivor"] for member, starts in TRUTH[case]["members"].items()}
    report = data_directories(cases / case)
    assert report.newest == tuple(
        str(cases / case / member) for member in rows if rows[member] == TRUTH[case]["acknowledged_rows"]
    )
    assert (report.same_cluster, report.state) == (True, "sound")


def test_a_recovered_member_is_recognized_and_does_not_look_oldest(cases):
    report = data_directories(cases / "recovered-on-one")
    assert report.newest == (str(cases / "recovered-on-one" / "3"),)
    assert [finding.kind for finding in report.findings] == ["recovery_incomplete"]
    assert ["recovered" in {f.kind for f in found.findings} for found in report.directories] == [False, False, True]


@pytest.mark.parametrize("other", ["longest-is-stale-1.18.6/2", "lxd-killed/1", "stopped/1"])
def test_members_of_different_clusters_are_not_ranked(cases, other):
    """The first and the last have the same addresses and the same first id as the other cluster."""
    report = data_directories(cases / "one-behind" / "1", cases / other)
    assert (report.same_cluster, report.newest, report.findings[0].kind) == (False, (), "different_clusters")


@pytest.mark.parametrize(
    ("case", "state", "kinds"),
    [
        ("stopped", "sound", []),
        ("killed", "sound", []),
        ("lxd-killed/2", "sound", []),
        ("old-closed-missing", "sound", ["unused_files"]),
        ("snapshot-meta-missing", "sound", ["unused_files"]),
        ("no-segments", "sound", ["no_log_after_snapshot"]),
        ("yaml-edited", "sound", ["member_list_differs"]),
        ("address-edited", "damaged", ["address_differs", "member_list_differs"]),
        ("cluster-yaml-empty", "damaged", ["no_known_members"]),
        ("no-metadata", "damaged", ["term_lost"]),
        ("snapshot-bit", "damaged", ["will_not_start", "libraries_differ"]),
        ("emptied/1", "damaged", ["new_cluster"]),
        ("emptied/2", "damaged", ["empty_log"]),
    ],
)
def test_findings(cases, case, state, kinds):
    (found,) = data_directories(cases / case).directories
    assert (found.state, [finding.kind for finding in found.findings]) == (state, kinds)
