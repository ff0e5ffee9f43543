"""The documented example of live capture with Scapy works beside a real cluster."""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

from tests.support.drive.command import environment
from tests.support.effort import thorough
from tests.support.paths import ROOT
from tests.support.rig import Cluster
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

pytestmark = [needs_clusters(), thorough]

NAMES = {"request_vote": "RequestVote", "request_vote_result": "RequestVoteResult"}


def captures(pid: int) -> bool:
    """Whether a process has bound a packet socket to a device. Only the sockets of its namespace are listed."""
    rows = Path(f"/proc/{pid}/net/packet").read_text().splitlines()[1:]
    return any(int(row.split()[4]) for row in rows)


def test_async_sniffer_gives_the_votes_that_servers_logged(tmp_path: Path) -> None:
    page = (ROOT / "docs" / "scapy.md").read_text()
    (example,) = re.findall(r"<!-- example: live -->\n```python\n(.*?)```", page, re.DOTALL)
    assert "time.sleep(10)" in example
    example = example.replace("time.sleep(10)", "input()")  # wait for all messages, however long that takes
    out = tmp_path / "out"
    with Cluster() as cluster, out.open("w") as output:
        command = [*cluster.network.command(0), sys.executable, "-c", example]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, text=True, env=environment()) as script:
            wait_for("Scapy", lambda: captures(script.pid))
            first = cluster.start(3)
            cluster.kill(first)
            cluster.wait_for_leader()
            for server in cluster.running():
                cluster.stop(server)
            logs = [record for id_ in cluster.servers for record in cluster.log(id_, "received")]
            logged = Counter(NAMES[record["type"]] for record in logs if record["type"] in NAMES)
            wait_for("all votes", lambda: logged <= votes(out.read_text()))
            script.communicate("\n")
    *lines, last = out.read_text().splitlines()
    found = votes("\n".join(lines))
    assert len(lines) == found.total()
    assert logged["RequestVote"] >= 2
    # Messages in flight to a server that exited are on the wire, but in no log.
    assert found <= logged + Counter(dict.fromkeys(logged, 4))
    assert last == "0 messages were not complete"


def votes(printed: str) -> Counter[str]:
    return Counter(re.findall(r"\b(RequestVote(?:Result)?)\b", printed))
