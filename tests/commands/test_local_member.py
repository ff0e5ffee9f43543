"""Finding a member whose process starts and exits during the search, as in a restart loop."""

from argparse import Namespace

import pytest

from raft_dissect.capture.detection import servers, sources
from raft_dissect.capture.detection.servers import LocalServer, Scan
from raft_dissect.capture.errors import CaptureError
from raft_dissect.commands import local_member

EXITED, RUNNING = (LocalServer(pid, "node", (), None) for pid in (1 << 30, 1))


@pytest.mark.parametrize("first", [[], [EXITED]], ids=["starts", "exits"])
def test_the_search_is_repeated(monkeypatch, tmp_path, first):
    def sources_of(server, ports):
        if server == EXITED:
            raise CaptureError("node", "the process has exited")
        return sources.Sources(server, None, [], ports)

    scans = iter([Scan(first, []), Scan([RUNNING], [])])
    monkeypatch.setattr(servers, "find_servers", lambda: next(scans))
    monkeypatch.setattr(sources, "sources_of", sources_of)
    monkeypatch.setattr("raft_dissect.host.stopped.uses", lambda *_: True)
    monkeypatch.setattr("raft_dissect.disk.host.is_in_use", lambda _: True)
    monkeypatch.setattr(local_member, "_RESCAN_SECONDS", 0)
    options = Namespace(interface=None, process=None, pid=None, port=None, data_dir=str(tmp_path))
    assert local_member.find_member(options, 0).running.server == RUNNING
