"""`disk` beside a real go-dqlite server. Each command sees only the test's processes."""

from __future__ import annotations

import json
import os
import subprocess

import pytest

from tests.support.drive.command import COMMAND, environment
from tests.support.rig.lone_node import Started, running, start_on_copy
from tests.support.rig.needs import missing_for_go
from tests.support.rig.private_proc import seeing_only

pytestmark = pytest.mark.skipif(bool(missing_for_go()), reason=missing_for_go())


def disk(data, *pids):
    command = [*seeing_only(*pids), *COMMAND, "disk", "--json", str(data)]
    done = subprocess.run(command, capture_output=True, env=environment(), timeout=60, check=False)
    (found,) = json.loads(done.stdout)["directories"]
    return done.returncode, found


def test_a_running_server_gets_no_verdict_and_a_repaired_one_starts(tmp_path):
    data = tmp_path / "data"
    with running(tmp_path, 1000) as server:
        server.do("write 10")
        code, found = disk(data, server.pid)
        assert (code, found["will_start"], found["members"][0]["address"]) == (12, None, "127.0.0.1:9000")
        server.stop()
    with running(tmp_path, 1000) as server:  # an older server now keeps no file open
        assert disk(data, server.pid)[1]["running"]
        server.do("write 10")
        server.stop()
    last = max(data.glob("0*"))
    os.truncate(last, last.stat().st_size - 20)
    code, found = disk(data)
    assert (code, found["will_start"], start_on_copy(data).outcome) == (1, False, "fails")
    for file in found["repair"]["files"]:
        (data / file).rename(tmp_path / file)
    assert start_on_copy(data) == Started("starts", found["term"], found["repair"]["last_index"])
