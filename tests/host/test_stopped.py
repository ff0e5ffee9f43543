"""The test process stands in for the program that has a stopped server's port."""

import os
import socket
from types import SimpleNamespace

from raft_dissect.host import stopped
from raft_dissect.host.stopped import is_port_taken


def test_a_port_is_taken_only_while_another_program_listens_at_that_address(monkeypatch):
    servers = []
    monkeypatch.setattr(stopped, "find_servers", lambda: SimpleNamespace(servers=servers))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        assert is_port_taken(f"127.0.0.1:{port}")
        assert not is_port_taken(f"127.0.0.2:{port}")
        servers.append(SimpleNamespace(pid=os.getpid(), ports=[port]))  # the server has just started
        assert not is_port_taken(f"127.0.0.1:{port}")
    servers.clear()
    assert not is_port_taken(f"127.0.0.1:{port}")


def test_the_listener_of_a_server_that_is_exiting_is_not_another_program(monkeypatch):
    monkeypatch.setattr(stopped, "find_servers", lambda: SimpleNamespace(servers=[]))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        monkeypatch.setattr(stopped, "time", SimpleNamespace(sleep=lambda _: listener.close()))
        assert not is_port_taken(f"127.0.0.1:{listener.getsockname()[1]}")
