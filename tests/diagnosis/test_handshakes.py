"""A finding from evidence outside Raft messages reaches every command."""

import json

import pytest

from raft_dissect.dissection import Dissection
from raft_dissect.live.lines import JsonLines
from raft_dissect.live.loop import Loop
from raft_dissect.report.times import Clock
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import beat
from tests.support.build.packets import Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import numbered, sent_at
from tests.support.build.transformations import by_time
from tests.support.drive.command import run

CLIENT_HELLO = bytes([22, 3, 1, 0, 4, 1, 0, 0, 0])
SERVER_HELLO = bytes([22, 3, 3, 0, 4, 2, 0, 0, 0])


def with_clients(path, *, are_answered):
    """A healthy cluster for 20 s, in which four clients start a TLS handshake with the leader."""
    timed = []
    for number in range(4):
        client = Connection(Address("10.0.0.50", 50000 + number), Address("10.0.0.1", 9001))
        response = client.reply(0, SERVER_HELLO if are_answered else b"", received=len(CLIENT_HELLO))
        frames = (*client.opening(), client.data(0, CLIENT_HELLO), response)
        timed += [(1050 + 2000 * number, numbered(frame, 10 + index)) for index, frame in enumerate(frames)]
    path.write_bytes(pcap(*by_time([*beat(Script(), 0, 20_000, 2, 3).packets(), *sent_at(*timed)])))
    return str(path)


def begun(lines):
    return [event["kind"] for event in map(json.loads, lines) if event["event"] == "finding_begun"]


@pytest.mark.parametrize(("are_answered", "kinds", "code"), [(False, ["handshakes_stalled"], 10), (True, [], 0)])
def test_a_leader_that_answers_no_handshake_is_named_by_every_command(tmp_path, capsys, are_answered, kinds, code):
    file = with_clients(tmp_path / "clients.pcap", are_answered=are_answered)
    assert [finding["kind"] for finding in json.loads(run("report", "--json", file).out)["findings"]] == kinds
    assert run("health", file).code == code
    assert begun(run("events", "--json", file).lines) == kinds
    Loop(Dissection(file, digest_data=True, watch_sealed=True), [JsonLines(Clock(), [file])]).run()
    assert begun(capsys.readouterr().out.splitlines()) == kinds
