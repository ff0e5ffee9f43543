"""Which stored member list an inspection believes. The log is a stand-in; tests/system has the real one."""

import errno
import os
import time
from itertools import islice

import pytest

from raft_dissect.capture.detection.servers import LocalServer
from raft_dissect.disk import segments
from raft_dissect.disk.directory import Configuration
from raft_dissect.host import inspection, stored_members
from raft_dissect.host.addresses import with_addresses
from raft_dissect.host.inspection import Target, inspections
from raft_dissect.values import Member
from tests.support.build.directories import local_database

_ROLES = {"voter": 0, "standby": 1, "spare": 2}


def members(*roles):
    return tuple(Member(f"10.0.0.{id_}:9000", role, id_) for id_, role in enumerate(roles, 1))


def as_yaml(member):
    return f"Address: {member.address}\n  ID: {member.id}\n  Role: {_ROLES[member.role]}\n"


VOTING, DEMOTED = members("voter", "voter", "voter"), members("voter", "voter", "spare")


@pytest.mark.parametrize(
    ("logged", "listed", "is_list_newer", "believed"),
    [
        pytest.param(VOTING, DEMOTED, False, VOTING, id="just promoted"),
        pytest.param(VOTING, DEMOTED, True, DEMOTED, id="demoted without an entry"),
        pytest.param(VOTING, VOTING[:2], False, VOTING, id="just joined"),
        pytest.param(VOTING, VOTING[:2], True, VOTING[:2], id="removed"),
        pytest.param(VOTING, members("spare", "voter", "voter"), True, VOTING, id="a voter trusts its log"),
        pytest.param(None, DEMOTED, False, DEMOTED, id="a spare without a log"),
        pytest.param(members(*["spare"] * 3), DEMOTED, True, members(*["spare"] * 3), id="no voters"),
    ],
)
def test_the_roles_at_member_3(tmp_path, monkeypatch, logged, listed, is_list_newer, believed):
    monkeypatch.setattr(stored_members, "stored_configuration", lambda _: logged and Configuration(9, logged))
    monkeypatch.setattr(inspection, "_with_damage", lambda facts, *_: facts)
    (tmp_path / "info.yaml").write_text(as_yaml(VOTING[2]).replace("\n  ", "\n"))
    (tmp_path / "cluster.yaml").write_text("".join(f"- {as_yaml(member)}" for member in listed))
    (tmp_path / "open-1").touch()
    os.utime(tmp_path / ("open-1" if is_list_newer else "cluster.yaml"), (1, 1))
    ((facts, _),) = inspections(Target(folder=str(tmp_path)))
    assert (facts.members, facts.own.id) == (believed, 3)


def test_an_old_list_is_not_believed_because_it_was_replaced_after_it_had_been_read(tmp_path, monkeypatch):
    def read_log(_):
        (tmp_path / "cluster.yaml").write_text("".join(f"- {as_yaml(member)}" for member in VOTING))
        return Configuration(9, VOTING)

    monkeypatch.setattr(stored_members, "stored_configuration", read_log)
    monkeypatch.setattr(inspection, "_with_damage", lambda facts, *_: facts)
    (tmp_path / "info.yaml").write_text(as_yaml(VOTING[2]).replace("\n  ", "\n"))
    (tmp_path / "cluster.yaml").write_text("".join(f"- {as_yaml(member)}" for member in DEMOTED))
    (tmp_path / "open-1").touch()
    os.utime(tmp_path / "cluster.yaml", (1, 1))
    os.utime(tmp_path / "open-1", (2, 2))
    ((facts, _),) = inspections(Target(folder=str(tmp_path)))
    assert facts.members == VOTING


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, {"unusable_file": None, "configured_address": None, "is_joining": False, "lacks_info": False}),
        ({"info.yaml": None}, {"lacks_info": True}),
        ({"info.yaml": ""}, {"lacks_info": True}),
        ({"info.yaml": None, "cluster.yaml": None}, {"lacks_info": False}),  # not go-dqlite's `app` package
        ({"cluster.yaml": ""}, {"unusable_file": "cluster.yaml", "members": VOTING}),
        ({"cluster.yaml": "\0" * 100}, {"unusable_file": "cluster.yaml"}),
        ({"info.yaml": "Address: 10.9.9.9:9000\nID: 3\n"}, {"configured_address": "10.9.9.9:9000", "own": VOTING[2]}),
        ({"cluster.yaml": "- Address: 10.9.9.9:9000\n  ID: 3\n  Role: 0\n"}, {"unusable_file": "cluster.yaml"}),
        ({"info.yaml": "Address: 10.0.0.3:9000\nID: 2\n"}, {"id_of": "10.0.0.2:9000", "own": VOTING[2]}),
        ({"join": "", "cluster.yaml": "- Address: 10.0.0.1:9000\n"}, {"members": (Member("10.0.0.1:9000", None),)}),
    ],
)
def test_the_member_files_are_compared_with_the_log(tmp_path, monkeypatch, files, expected):
    monkeypatch.setattr(stored_members, "stored_configuration", lambda _: Configuration(9, VOTING))
    monkeypatch.setattr(inspection, "_with_damage", lambda facts, *_: facts)
    listed = "".join(f"- {as_yaml(member)}" for member in VOTING)
    for name, text in ({"info.yaml": "Address: 10.0.0.3:9000\nID: 3\n", "cluster.yaml": listed} | files).items():
        if text is not None:
            (tmp_path / name).write_text(text)
    ((facts, _),) = inspections(Target(folder=str(tmp_path)))
    assert {name: getattr(facts, name) for name in expected} == expected


@pytest.mark.parametrize(("role", "unusable"), [("voter", None), ("standby", "cluster.yaml")])
def test_a_member_file_must_list_a_voter(tmp_path, monkeypatch, role, unusable):
    members = (*VOTING[:2], VOTING[2]._replace(role=role))
    monkeypatch.setattr(stored_members, "stored_configuration", lambda _: Configuration(9, members))
    monkeypatch.setattr(inspection, "_with_damage", lambda facts, *_: facts)
    (tmp_path / "info.yaml").write_text("Address: 10.0.0.3:9000\nID: 3\n")
    (tmp_path / "cluster.yaml").write_text(f"- {as_yaml(VOTING[2])}")
    ((facts, _),) = inspections(Target(folder=str(tmp_path)))
    assert facts.unusable_file == unusable


def test_a_server_without_a_log_is_identified_although_its_member_list_lacks_it(tmp_path):
    first, _, third = members("voter", "voter", "voter")
    (tmp_path / "info.yaml").write_text(as_yaml(third).replace("\n  ", "\n"))
    (tmp_path / "cluster.yaml").write_text(f"- {as_yaml(first)}")
    facts, _ = next(inspections(Target(folder=str(tmp_path))))
    assert (facts.members, facts.own.address, facts.has_empty_log) == ((first,), third.address, True)


def test_a_list_does_not_give_the_roles_of_a_log_that_fails_with_io_errors(tmp_path, monkeypatch):
    """The small files are still in the page cache."""

    def fail(*_, **__):
        raise OSError(errno.EIO, "Input/output error")

    (tmp_path / "info.yaml").write_text("Address: 10.0.0.1:9001\nID: 1\nRole: 0\n")
    (tmp_path / "cluster.yaml").write_text("- Address: 10.0.0.1:9001\n  ID: 1\n  Role: 0\n")
    (tmp_path / "open-1").touch()
    monkeypatch.setattr(segments, "read_segment", fail)
    facts = stored_members.from_directory(str(tmp_path))
    assert (facts.is_unreadable, facts.members) == (True, (Member("10.0.0.1:9001", None, 1),))


def test_the_errors_of_a_disk_outlast_the_server_that_they_stop(tmp_path, monkeypatch):
    monkeypatch.setattr(inspection, "recent_write_errors", lambda *_: 3)
    monkeypatch.setattr(inspection, "_reinspected", lambda *_: None)
    (tmp_path / "info.yaml").write_text("Address: 10.0.0.1:9000\nID: 1\n")
    target = Target(server=LocalServer(os.getpid(), "app", (), None, tmp_path))
    assert {facts.write_errors for facts, _ in islice(inspections(target), 30)} == {3}


def test_a_joining_server_is_not_taken_for_the_member_that_has_its_id(tmp_path):
    (tmp_path / "join").touch()
    (tmp_path / "info.yaml").write_text("Address: 127.0.0.2:9000\nID: 3\n")
    (tmp_path / "cluster.yaml").write_text("- Address: 127.0.0.1:9000\n  ID: 3\n")
    ((facts, _),) = inspections(Target(folder=str(tmp_path)))
    assert with_addresses(facts, None).own.address == "127.0.0.2:9000"


def test_the_check_of_a_large_directory_ends_at_the_time_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(inspection, "analyze_directories", lambda _: time.sleep(600))
    ((facts, _),) = inspections(Target(folder=str(tmp_path), disk_seconds=0.01))
    assert facts.is_damaged is None


@pytest.mark.parametrize(("fault", "believed"), [("incomplete", VOTING), (None, VOTING[:1])])
def test_an_incomplete_log_does_not_replace_the_member_list(tmp_path, monkeypatch, fault, believed):
    """The log has lost the entries with which members 2 and 3 joined."""
    monkeypatch.setattr(stored_members, "stored_configuration", lambda _: Configuration(1, VOTING[:1]))
    monkeypatch.setattr(inspection, "log_fault", lambda *_: fault)
    (tmp_path / "info.yaml").write_text("Address: 10.0.0.1:9000\nID: 1\n")
    (tmp_path / "cluster.yaml").write_text("".join(f"- {as_yaml(member)}" for member in VOTING))
    facts, _ = next(inspections(Target(server=LocalServer(os.getpid(), "app", (), None, tmp_path))))
    assert facts.members == believed


@pytest.mark.parametrize(
    ("index", "logged", "name", "is_new"),
    [
        pytest.param(1, "10.0.0.1:8443", "", True, id="database/global was deleted"),
        pytest.param(1, "10.0.0.1:8443", "a", False, id="repaired"),
        pytest.param(21, "10.0.0.1:8443", "", False, id="clustering was enabled"),
        pytest.param(1, "1", "", False, id="an old release keeps the first address"),
    ],
)
def test_lxd_has_a_new_log_if_it_bootstrapped_while_clustered(tmp_path, monkeypatch, index, logged, name, is_new):
    monkeypatch.setattr(
        stored_members, "stored_configuration", lambda _: Configuration(index, (Member(logged, "voter", 1),))
    )
    monkeypatch.setattr(inspection, "_with_damage", lambda facts, *_: facts)
    (tmp_path / "global").mkdir()
    local_database(tmp_path, [(1, "10.0.0.1:8443", 0, name)], "10.0.0.1:8443")
    ((facts, _),) = inspections(Target(folder=str(tmp_path / "global")))
    assert facts.has_new_log == is_new
