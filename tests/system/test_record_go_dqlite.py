"""`record` beside a real encrypted cluster."""

from __future__ import annotations

import subprocess
import time

from raft_dissect.dissection import Dissection
from raft_dissect.values import Message, ProcessEvent
from tests.support.drive.command import COMMAND, environment, run
from tests.support.drive.recording import manifests
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.live_watching import shared_folder
from tests.support.rig.needs import missing_for_go
from tests.support.rig.private_proc import seeing_only
from tests.support.rig.public_python import NOBODY
from tests.support.rig.waiting import wait_for
from tests.support.skips import skip_module

skip_module(missing_for_go())


def test_the_recorder_finds_an_encrypted_server_and_saves_its_incident_without_root() -> None:
    with GoCluster(traced=False) as cluster, shared_folder() as parent:
        cluster.start()
        leader, folder, log = cluster.wait_for_leader(), parent / "new", parent / "log"
        hook = f"sh -c 'id -u > {parent}/user'"
        command = [*seeing_only(cluster.servers[leader].pid), *COMMAND, "record", f"--dir={folder}"]
        command += ["--on-incident", hook]
        with log.open("w") as errors, subprocess.Popen(command, stderr=errors, env=environment()) as process:
            try:
                wait_for("the start", lambda: " into " in log.read_text())
                wait_for("some traffic", lambda: any(folder.glob("ring/*.gz")))
                cluster.kill(leader % 3 + 1)
                wait_for("the incident", lambda: any(folder.glob("pending/*/manifest.json")))
            finally:
                process.terminate()
        assert process.returncode == 0, log.read_text()
        assert [manifest["first_finding"]["kind"] for manifest in manifests(folder)] == ["server_down"]
        assert {path.stat().st_uid for path in folder.rglob("*")} == {NOBODY.pw_uid}
        wait_for("the hook", lambda: (parent / "user").exists() and (parent / "user").read_text())
        assert int((parent / "user").read_text()) == NOBODY.pw_uid
        assert "shares a file system with the database" in log.read_text()  # both are temporary folders


def test_a_server_is_followed_across_its_restart_but_its_namesakes_are_not() -> None:
    """All three servers have one name, each in its own network namespace. /proc hides the new processes."""
    with GoCluster(traced=False) as cluster, shared_folder() as parent:
        cluster.start()
        leader, folder, log = cluster.wait_for_leader(), parent / "new", parent / "log"
        watched, other = (id_ for id_ in cluster.servers if id_ != leader)
        command = [*seeing_only(*(server.pid for server in cluster.servers.values())), *COMMAND, "record"]
        command += [f"--dir={folder}", f"--pid={cluster.servers[watched].pid}"]
        with log.open("w") as errors, subprocess.Popen(command, stderr=errors, env=environment()) as process:
            try:
                wait_for("the start", lambda: " into " in log.read_text())
                for id_ in (watched, other):
                    cluster.kill(id_)
                restarted_ns = time.time_ns()
                for id_ in (other, watched):
                    cluster.servers[id_].start()
                wait_for("the successor", lambda: f"following PID {cluster.servers[watched].pid}" in log.read_text())
                cluster.servers[cluster.wait_for_leader()].do("pace 5 3")
            finally:
                process.terminate()
        assert run("record", "dump", f"--dir={folder}", f"--output={parent}/dump.pcapng").code == 0
        found = list(Dissection(parent / "dump.pcapng"))
        assert {host for item in found if isinstance(item, ProcessEvent) for host in item.hosts} == {
            cluster.network.ip(watched)
        }
        assert any(isinstance(item, Message) and item.place.time_ns > restarted_ns for item in found)
