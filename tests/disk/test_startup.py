"""Rules of the libraries' loading procedure that the stored cases do not reach, and the repairs."""

from __future__ import annotations

import random
import struct

import pytest

from raft_dissect import data_directories
from tests.support.build import directories as build
from tests.support.build.directories import change, closed, commands, flipped, member, name, opened, snapshot, write


def read(folder, files, library=None):
    (found,) = data_directories(write(folder, files), library=library).directories
    return found


def kinds(found):
    return [finding.kind for finding in found.findings]


def damaged(files, offset=-1):
    return {file: flipped(content, offset) for file, content in files.items()}


def test_open_segments_follow_in_numeric_order(tmp_path):
    found = read(tmp_path, member(term=3) | opened(9, commands(2, 2)) | opened(10, commands(3, 1)))
    assert (found.state, found.last_index, found.last_term) == ("sound", 8, 3)


def test_an_entry_larger_than_the_read_buffer_is_verified_to_its_end(tmp_path, monkeypatch):
    monkeypatch.setattr("raft_dissect.disk.segments.CHUNK_BYTES", 128)
    large = {name(6, 7): build.FORMAT + build.batch(commands(1, 2, bytes(range(200)) * 2))}
    assert read(tmp_path, member() | large).last_index == 7
    assert read(tmp_path, member() | damaged(large)).last_index == 5


def test_damage_in_an_open_segment_misnumbers_the_next_one(tmp_path):
    found = read(tmp_path, member() | damaged(opened(1, commands(1, 3)), 8 + 40 + 35) | opened(2, commands(1, 2)))
    assert found.last_index == 5 + 1 + 2
    assert "drop 2 entries" in found.findings[0].text
    assert "wrong indexes" in found.findings[0].text


def test_entries_after_a_damaged_header_are_counted(tmp_path):
    found = read(tmp_path, member() | damaged(opened(1, commands(1, 7)), 8 + 40))
    assert "drop at least 6 entries" in found.findings[0].text


def test_two_damaged_segments_at_the_end_prevent_the_first_start(tmp_path):
    """The server sets the last one aside, and loads the directory only once more."""
    found = read(tmp_path, member() | closed(6, commands(1, 1)) | {name(7, 7): b""} | {name(8, 8): b""})
    assert (found.will_start, found.repair) == (False, ((name(7, 7), name(8, 8)), 6, 2))


def test_a_log_that_ends_before_the_snapshot_is_dropped(tmp_path):
    found = read(tmp_path, member() | snapshot(1, 20, 1, 2, 3) | opened(1, commands(1, 3)))
    assert (found.will_start, found.last_index, kinds(found)[0]) == (True, 20, "drops_entries")


def test_the_first_server_fails_without_metadata_if_it_has_its_first_segment(tmp_path):
    files = build.yaml_files(1, 1) | closed(1, [change(1, 1)]) | closed(2, commands(1, 3))
    found = read(tmp_path, files)
    assert (found.will_start, found.repair) == (False, None)


def test_only_dqlite_rejects_a_log_without_its_beginning(tmp_path):
    found = read(tmp_path, build.yaml_files(2, 1, 2, 3) | build.metadata(1) | opened(1, commands(1, 3)))
    assert [start.outcome for start in found.libraries.values()] == ["starts", "fails", "starts"]
    assert (found.state, kinds(found)[0]) == ("damaged", "log_incomplete")


def test_a_repair_handles_several_damages_at_once(tmp_path):
    log = damaged(closed(6, commands(1, 5))) | closed(11, commands(1, 5)) | damaged(closed(16, commands(1, 5)))
    later = closed(21, commands(1, 2)) | opened(1, commands(1, 1))
    found = read(tmp_path, member() | log | later | snapshot(1, 12, 1, 2, 3) | damaged(snapshot(1, 14, 1, 2, 3), 30))
    moved = {"snapshot-1-14-14000", "snapshot-1-14-14000.meta", name(6, 10), name(16, 20), name(21, 22), "open-1"}
    assert (set(found.repair.files), found.repair.last_index, found.repair.lost_entries) == (moved, 15, 8)


def test_a_repair_never_renumbers_an_open_segment(tmp_path):
    found = read(tmp_path, member() | {name(6, 8): build.segment(commands(1, 3))[:-3]} | opened(1, commands(1, 9)))
    assert found.repair == ((name(6, 8), "open-1"), 5, 12)


@pytest.mark.parametrize(("older_term", "repair"), [(2, (("metadata2",), 6, 0)), (1, None)])
def test_metadata_is_moved_away_only_if_the_other_file_has_the_term_of_the_log(tmp_path, older_term, repair):
    found = read(tmp_path, member(term=older_term) | closed(6, commands(2, 1)) | {"metadata2": bytes(32)})
    assert (found.will_start, found.term, found.repair) == (False, None, repair)


@pytest.mark.parametrize(("ids", "advises_rejoining"), [((1, 2, 3), True), ((1, 2), False), ((2,), False)])
def test_rejoining_is_advised_first_if_the_others_can_have_a_quorum(tmp_path, ids, advises_rejoining):
    files = build.yaml_files(2, *ids) | build.metadata(1) | closed(1, [change(1, *ids)]) | {name(2, 2): b"\1"}
    advice = read(tmp_path, files).findings[0].advice
    assert advice.startswith("If the other members have a quorum, remove") is advises_rejoining
    assert "loses 1 entry after index 1" in advice


def test_format_2_is_unsupported_rather_than_damaged(tmp_path):
    found = read(tmp_path, member() | {name(6, 6): struct.pack("<Q", 2) + bytes(48)})
    assert (found.will_start, found.state, kinds(found)) == (None, "unknown", ["not_verified"])


def test_without_lz4_the_snapshot_is_reported_as_not_verified(tmp_path, monkeypatch):
    monkeypatch.setattr("raft_dissect.disk.snapshots._liblz4", lambda: None)
    found = read(tmp_path, member() | snapshot(1, 4, 1, 2, 3))
    assert (found.will_start, found.last_index, found.snapshots[0].state) == (None, 5, "unverified")
    assert "was not verified, because LZ4 is unavailable" in found.findings[0].text


@pytest.mark.parametrize(("cut", "will_start"), [(0, True), (8, False)])
def test_an_uncompressed_snapshot_is_checked_for_its_structure(tmp_path, cut, will_start):
    files = snapshot(1, 4, 1, 2, 3, compressed=False)
    files["snapshot-1-4-4000"] = files["snapshot-1-4-4000"][: -cut or None]
    found = read(tmp_path, member() | files)
    assert (found.will_start, kinds(found)) == (will_start, ["no_checksum" if will_start else "will_not_start"])


def test_the_snapshot_of_an_unknown_application_is_not_called_damaged(tmp_path):
    files = build.metadata(1) | snapshot(1, 4, 1, 2, 3) | {"snapshot-1-4-4000": b"any state machine"}
    assert read(tmp_path, files).state == "unknown"


def test_a_snapshot_of_several_buffers_is_verified(tmp_path):
    files = snapshot(1, 4, 1, 2, 3, content=random.Random(1).randbytes(3 << 19) + bytes(2 << 20))
    assert read(tmp_path, member() | files).snapshots[0].state == "intact"


def test_incus_is_assumed_to_use_cowsql(tmp_path):
    files = member() | snapshot(1, 2, 1, 2, 3) | damaged(snapshot(1, 4, 1, 2, 3))
    files["snapshot-1-4-4000.meta"] = b""
    assert [read(tmp_path / product, files).will_start for product in ("lxd", "incus")] == [False, True]


@pytest.mark.parametrize(("content", "will_start"), [(bytes(60), False), (b"[{Address: a, ID: 1}]", None)])
def test_yaml_is_called_damaged_only_if_it_is_certainly_invalid(tmp_path, content, will_start):
    assert read(tmp_path, member() | {"cluster.yaml": content}).will_start is will_start


@pytest.mark.parametrize(
    ("content", "is_invalid"),
    [
        (b"- Address 10.0.0.1:9000\n  ID: 1\n", True),
        (b"- Address:10.0.0.1:9000\n  ID: 1\n", True),
        (b"- Address: 10.0.0.1:9000\n\tID: 1\n", True),
        (b"- Address:\n    10.0.0.1:9000\n  ID: 1\n", False),
        (b"- {Address: '10.0.0.1:9000',\n  ID: 1}\n", False),
    ],
)
def test_a_typing_error_in_the_member_list_prevents_the_start(tmp_path, content, is_invalid):
    """PyYAML rejects the same ones."""
    assert (read(tmp_path, member() | {"cluster.yaml": content}).will_start is False) == is_invalid


def test_after_any_repair_the_server_starts_with_a_prefix_of_its_log(tmp_path):
    chance, whole = random.Random(5), member() | snapshot(1, 8, 1, 2, 3) | snapshot(1, 13, 1, 2, 3)
    for first in (6, 11, 16):
        whole |= closed(first, commands(1, 5))
    whole |= opened(1, commands(1, 3))
    repairs = 0
    for trial in range(100):
        files = dict(whole)
        for file in chance.sample(sorted(files.keys() - {"info.yaml", "cluster.yaml", "metadata1"}), 2):
            at = chance.randrange(len(files[file]))
            files[file] = chance.choice([files[file][:at], flipped(files[file], at)])
        found = read(tmp_path / str(trial), files)
        if found.repair:
            repairs += 1
            after = read(tmp_path / f"{trial}-repaired", {f: files[f] for f in files if f not in found.repair.files})
            assert (after.will_start, after.last_index) == (True, found.repair.last_index)
            assert after.last_index + found.repair.lost_entries <= 23
    assert repairs > 30


def test_a_lost_membership_change_is_pointed_out(tmp_path):
    found = read(tmp_path, member() | damaged(opened(1, [*commands(1, 1), change(1, 1, 2)]), 8 + 35))
    assert len(found.members) == 3
    assert "configuration reverts to that of index 1" in found.findings[0].text
