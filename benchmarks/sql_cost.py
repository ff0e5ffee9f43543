"""Compare the cost of `report` on healthy captures with SQL between two installations.

    python benchmarks/sql_cost.py BASE_PYTHON NEW_PYTHON [--statements N] [--instructions]

Each interpreter must import the raft_dissect to be measured. The cost is the least CPU time of three runs, or with
`--instructions` the count of valgrind, which does not depend on the machine's load.
"""

from __future__ import annotations

import argparse
import os
import re
import resource
import struct
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from captures import _write
from traffic import FOLLOWERS, LEADER, PORT, PUSH_ACK, SYN, SYN_ACK, Cluster, host_of, tcp_packet

from raft_dissect.wire.client_codec import Value, encode_request, encode_response

if TYPE_CHECKING:
    from traffic import Packets

_HEAD = 8
_VALGRIND = (
    "valgrind",
    "--tool=cachegrind",
    "--cache-sim=no",
    "--trace-children=yes",
    f"--cachegrind-out-file={os.devnull}",
)
_RESULT = encode_response("RESULT", {"last_insert_id": 1, "rows_affected": 1})
_ROWS = encode_response("ROWS", {"columns": ("id", "name"), "rows": ((Value(1, 1), Value(3, "n")),), "end": 2**64 - 1})
_BEGIN, _COMMIT, _UPDATE = (
    encode_request("EXEC_SQL", {"database": 0, "sql": sql}) for sql in ("BEGIN", "COMMIT", "UPDATE t SET n = n + 1")
)
_SELECT = encode_request("QUERY_SQL", {"database": 0, "sql": "SELECT id, name FROM t ORDER BY id"})
WORKLOADS = {
    "writes": (_UPDATE,),
    "transactions": (*(_BEGIN, _SELECT, _SELECT, _COMMIT) * 4, _BEGIN, _UPDATE, _COMMIT),
    "reads": (*(_SELECT,) * 50, _UPDATE),
}
"""The requests of one round, whose last one commits an entry."""


class _Client:
    """A connection to the leader. Like Go's client, it sends the head of a request in a packet of its own."""

    def __init__(self) -> None:
        self._out = host_of(9) + host_of(LEADER), 50_000, PORT
        self._back = host_of(LEADER) + host_of(9), PORT, 50_000
        self._sent = self._received = 1

    def opening(self) -> Packets:
        yield tcp_packet(*self._out, 0, 0, SYN, b""), 0
        yield tcp_packet(*self._back, 0, 1, SYN_ACK, b""), 0
        yield from self.request(struct.pack("<Q", 1))

    def request(self, message: bytes) -> Packets:
        for data in filter(None, (message[:_HEAD], message[_HEAD:])):
            yield tcp_packet(*self._out, self._sent, self._received, PUSH_ACK, data), 0
            self._sent += len(data)

    def response(self, message: bytes) -> Packets:
        yield tcp_packet(*self._back, self._received, self._sent, PUSH_ACK, message), 0
        self._received += len(message)


def workload(requests: tuple[bytes, ...], statements: int) -> Packets:
    """A cluster of three whose client repeats some requests."""
    cluster, client = Cluster(), _Client()
    yield from cluster.opening()
    yield from client.opening()
    for _ in range(statements // len(requests)):
        for number, request in enumerate(requests, start=1):
            yield from client.request(request)
            if number == len(requests):
                cluster.index += 1
                for follower in FOLLOWERS:
                    yield cluster.flows[LEADER, follower].packet(cluster.append(bytes(1024))), 1
                    yield cluster.flows[follower, LEADER].packet(cluster.result()), 1
            yield from client.response(_ROWS if request is _SELECT else _RESULT)


def cost(python: str, capture: Path, *, instructions: bool) -> float:
    """CPU seconds, or millions of instructions, of one report."""
    command = [python, "-m", "raft_dissect", "report", str(capture)]
    if instructions:
        command = [*_VALGRIND, *command]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, capture_output=True, text=True, check=True, cwd=capture.parent)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if instructions:
        return int(re.findall(r"I\s+refs:\s+([\d,]+)", done.stderr)[0].replace(",", "")) / 1e6
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Print a table with a row for each workload."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pythons", nargs=2, metavar="PYTHON")
    parser.add_argument("--statements", type=int, default=30_000)
    parser.add_argument("--instructions", action="store_true")
    options = parser.parse_args()
    print("| workload | base | new | ratio |\n| --- | --- | --- | --- |")
    with tempfile.TemporaryDirectory() as directory:
        for name, requests in WORKLOADS.items():
            capture = Path(directory, f"{name}.pcap")
            _write(capture, workload(requests, options.statements))
            runs = [
                [cost(python, capture, instructions=options.instructions) for python in options.pythons]
                for _ in range(1 if options.instructions else 3)
            ]
            base, new = map(min, zip(*runs, strict=True))
            print(f"| {name} | {base:,.2f} | {new:,.2f} | {new / base:.3f} |", flush=True)


if __name__ == "__main__":
    main()
