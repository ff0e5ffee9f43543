"""What `health` says on a host whose disk or file system has failed."""

import pytest

from raft_dissect.values.host import HostFacts
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, host, write_inspected
from tests.support.drive.command import run


def unreadable(members, **fields):
    facts = host(1, (None,) * max(members, 1), configuration_index=None, is_unreadable=True, **fields)
    return facts._replace(members=facts.members[:members])


@pytest.mark.parametrize("members", [0, 1, 2, 3])
def test_a_stopped_member_that_cannot_read_its_log_does_not_know_whether_there_is_a_leader(tmp_path, members):
    """Its list may be unreadable too, or older than the other members: the server has been unable to write it."""
    line = run("health", write_inspected(tmp_path, unreadable(members, process=None))).out
    assert line.startswith("unknown: server ")
    assert "1 cannot read its data directory" in line
    assert "not a member" not in line


def test_a_leader_without_any_readable_file_is_degraded(tmp_path):
    facts = HostFacts(own=host(1).own._replace(role=None, id=None, name=None), process=RUNNING, is_unreadable=True)
    line = run("health", write_inspected(tmp_path, facts, LEADING)).out
    assert line.startswith("degraded")
    assert "server 1 cannot read its data directory" in line


def test_failed_writes_in_the_kernel_log_name_the_disk_although_it_has_free_space(tmp_path):
    line = run("health", write_inspected(tmp_path, host(2, write_errors=3, free_bytes=1 << 30), FOLLOWING)).out
    assert line.startswith("degraded")
    assert "server node2 has a failing disk" in line
