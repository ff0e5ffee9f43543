"""Run `raft-dissect live` on generated loopback traffic in a namespace, and measure its resource use."""

from __future__ import annotations

import json
import os
import signal
import struct
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from readers import HERE, environment

sys.path.insert(0, str(HERE.parent))

from raft_dissect import wire  # the checkout must be found first
from raft_dissect.wire import table
from tests.support.rig import Cluster
from tests.support.rig.network import BRIDGE

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from readers import Ours

PORT = 9001
HOSTS = ("10.9.0.1", "10.9.0.2", "10.9.0.3")
"""The servers' hosts, the leader first. They avoid 127.0.0.0/8, where hosts do not identify servers."""
PROBE_SECONDS = 5
"""Interval between probe connections. The delay of each one's event shows how far the analysis lags."""
_LAYOUT = "c-0.18.0"
_SAMPLE_SECONDS = 0.5
_TICKS = os.sysconf("SC_CLK_TCK")
_IDLE = 0.1
"""Share of a core below which the analysis has nothing left to do."""
_PATIENCE = 60
_ONE, _OTHER = 0x1122334455667788, 0x2122334455667788


class Kind(NamedTuple):
    """A kind of load."""

    name: str
    data: int
    """Bytes of the entry in each AppendEntries."""
    batch: int
    """Consecutive messages per write, as a pipelining leader sends them."""


KINDS = {kind.name: kind for kind in (Kind("small", 8, 1), Kind("mtu", 1368, 1), Kind("batched", 8, 16))}


class Sample(NamedTuple):
    """One sample of the process's resource use."""

    seconds: float
    """Since the load began."""
    cpu: float
    """Seconds of user and system time since then."""
    resident: int
    """Resident bytes, including the kernel's ring."""
    own: int
    """Resident bytes, excluding the ring and the program's code."""


class Run(NamedTuple):
    """The result of one load."""

    rate: float
    """The requested rate in messages per second; 0 for the sender's maximum."""
    sent: int
    """Messages."""
    bytes: int
    """Bytes of messages, or of packets for a real cluster."""
    seconds: float
    reported: int
    """Messages in the summary."""
    packets: int
    """Packets in the summary."""
    received: int
    """Packets that the kernel put into the ring."""
    dropped: int
    delays: tuple[float, ...]
    """Seconds from the packets of each probe connection to its event."""
    late: int
    """Lines that report that the analysis is lagging."""
    drained: float
    """Seconds from the end of the load until the analysis had nothing left to do."""
    gaps: int
    samples: tuple[Sample, ...]
    load: float
    """The machine's load average before the run."""

    @property
    def share(self) -> float:
        """CPU use during the load, as a share of one core."""
        return self.samples[-1].cpu / self.samples[-1].seconds

    def own(self, quarter: int) -> int:
        """The mean of `Sample.own` during one quarter of the time, 0 to 3; the first value if it has no sample."""
        end = self.samples[-1].seconds
        found = [sample.own for sample in self.samples if quarter <= 4 * sample.seconds / end <= quarter + 1]
        return sum(found) // len(found) if found else self.samples[0].own

    @property
    def peak(self) -> int:
        """Peak memory, including the ring."""
        return max(sample.resident for sample in self.samples)


class Live:
    """A `raft-dissect live --json` in a namespace: its lines, and its resource use."""

    def __init__(self, form: Ours, command: Sequence[str], *options: str) -> None:
        """`command` is a prefix that runs it in the namespace."""
        self.records: list[tuple[float, dict[str, Any]]] = []
        """The lines with the times at which they came, in seconds since the epoch."""
        self._process = subprocess.Popen(
            [*command, form.python, "-m", "raft_dissect", "live", "--json", "--user", "root", *options],
            stdout=subprocess.PIPE,
            cwd=os.sep,
            env=environment(form),
        )
        self._reader = threading.Thread(target=self._read)
        self._reader.start()
        if "--process" not in options:
            self._wait_for_ring()
        self._wait_until_idle()  # until it has started
        self._begun = time.monotonic()
        self._cpu = 0.0
        self._samples: list[Sample] = []
        self._stopped = threading.Event()
        self._sampler = threading.Thread(target=self._sample)

    def begin(self) -> None:
        """Mark the start of the load."""
        self._begun = time.monotonic()
        self._cpu = self.cpu()
        self._sampler.start()

    def end(self) -> tuple[tuple[Sample, ...], float]:
        """End the load. Return the samples, and the seconds until everything was analyzed."""
        self._stopped.set()
        self._sampler.join()
        if self._process.poll() is not None:
            raise SystemExit("raft-dissect live has ended before its time")
        samples = (*self._samples, self._now())
        return samples, self._wait_until_idle()

    def finish(self) -> dict[str, Any]:
        """Stop it, and return its summary."""
        self._process.send_signal(signal.SIGINT)
        try:
            code = self._process.wait(_PATIENCE)
        except subprocess.TimeoutExpired:
            self._process.kill()
            raise SystemExit("raft-dissect live does not end") from None
        self._reader.join()
        if code or not self.records or self.records[-1][1]["event"] != "summary":
            raise SystemExit(f"raft-dissect live failed with code {code}")
        return self.records[-1][1]

    def kill(self) -> None:
        """Kill it."""
        self._process.kill()
        self._process.wait()
        self._reader.join()
        self._stopped.set()

    def cpu(self) -> float:
        """Seconds of user and system time so far."""
        fields = Path(f"/proc/{self._process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / _TICKS

    def _wait_until_idle(self) -> float:
        """Wait until it is idle, and return the seconds that this took."""
        begun = time.monotonic()
        before = self.cpu()
        while time.monotonic() - begun < _PATIENCE:
            time.sleep(_SAMPLE_SECONDS)
            now = self.cpu()
            if (now - before) / _SAMPLE_SECONDS < _IDLE:
                break
            before = now
        return time.monotonic() - begun - _SAMPLE_SECONDS

    def _sample(self) -> None:
        while not self._stopped.wait(_SAMPLE_SECONDS) and self._process.poll() is None:
            self._samples.append(self._now())

    def _now(self) -> Sample:
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        sizes = {name: int(value.split()[0]) << 10 for name, value in _fields(status) if name in ("VmRSS", "RssAnon")}
        return Sample(time.monotonic() - self._begun, self.cpu() - self._cpu, sizes["VmRSS"], sizes["RssAnon"])

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self.records.append((time.time(), json.loads(line)))

    def _wait_for_ring(self) -> None:
        """Wait until the kernel captures for it."""
        table_of_sockets = Path(f"/proc/{self._process.pid}/net/packet")
        deadline = time.monotonic() + _PATIENCE
        while time.monotonic() < deadline and self._process.poll() is None:
            # A bound socket lists its device's index. Until the process enters its namespace, it sees other sockets.
            rows = [row.split() for row in table_of_sockets.read_text().splitlines()[1:]]
            if any(int(row[4]) for row in rows) and b"raft_dissect" in self._command_line():
                return
            time.sleep(0.01)
        self.kill()
        raise SystemExit("raft-dissect live does not begin to capture")

    def _command_line(self) -> bytes:
        return Path(f"/proc/{self._process.pid}/cmdline").read_bytes().partition(b"exec")[0]


def _fields(status: str) -> Iterator[tuple[str, str]]:
    for line in status.splitlines():
        name, _, value = line.partition(":")
        yield name, value


class Sender:
    """The compiled load generator."""

    def __init__(self, directory: Path) -> None:
        """Build it in `directory`. Raises SystemExit if it cannot be compiled."""
        self._directory = directory
        self._program = directory / "live_sender"
        source = HERE / "live_sender.c"
        try:
            subprocess.run(["gcc", "-O2", "-o", str(self._program), str(source)], check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise SystemExit(f"the sender cannot be compiled: {error}") from None

    @contextmanager
    def sending(self, kind: Kind, rate: float, seconds: float, command: Sequence[str]) -> Iterator[dict[str, Any]]:
        """Send the load, and yield its totals. The connections stay open during the `with` block."""
        templates = self._directory / kind.name
        templates.write_bytes(_templates(kind.data))
        arguments = [str(templates), str(rate), str(seconds), str(kind.batch), str(PROBE_SECONDS), HOSTS[0]]
        process = subprocess.Popen(
            [*command, str(self._program), *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert process.stdout is not None
        try:
            line = process.stdout.readline()
            if not line:
                raise SystemExit("the sender failed")
            yield json.loads(line)
        finally:
            process.communicate()


def _templates(size: int) -> bytes:
    """The message templates that the sender fills in. See live_sender.c."""
    fields = {"term": 2, "prev_log_index": _ONE, "prev_log_term": 2, "leader_commit": _OTHER}
    entries = [(2, table.COMMAND, b"c" * size)]
    append = wire.encode_message(table.APPEND_ENTRIES, fields, layout=_LAYOUT, entries=entries)
    fields = {"term": 2, "last_log_index": _ONE}
    result = wire.encode_message(table.APPEND_ENTRIES_RESULT, fields, layout=_LAYOUT)
    handshakes = [wire.encode_handshake("raft", id_, f"{host}:{PORT}") for id_, host in enumerate(HOSTS, 1)]
    one, other = (struct.pack("<Q", marker) for marker in (_ONE, _OTHER))
    places = append.index(one), append.index(other), result.index(one)
    blobs = (struct.pack("<I", len(blob)) + blob for blob in (*handshakes, append, result))
    return b"".join(blobs) + struct.pack("<III", *places)


def load(form: Ours, sender: Sender, kind: Kind, rate: float, seconds: float, command: Sequence[str]) -> Run:
    """Send a load while one of our builds captures it. `command` is the prefix for the namespace."""
    before = os.getloadavg()[0]
    live = Live(form, command, "-i", "lo", "--port", str(PORT))
    try:
        live.begin()
        with sender.sending(kind, rate, seconds, command) as sent:
            samples, drained = live.end()
            summary = live.finish()
    finally:
        live.kill()
    return _run(live, rate, sent["messages"], sent["bytes"], summary, samples, drained, before)


def real(form: Ours, seconds: float) -> Run:
    """Saturate a libraft cluster while one of our builds captures on its bridge."""
    before = os.getloadavg()[0]
    with Cluster() as cluster:
        live = Live(form, cluster.network.command(0), "-i", BRIDGE)
        try:
            live.begin()
            cluster.start()
            cluster.load(None)
            time.sleep(seconds)
            cluster.load_off()
            cluster.wait_until_applied()
            for server in cluster.servers:
                cluster.stop(server)
            samples, drained = live.end()
            summary = live.finish()
        finally:
            live.kill()
        logs = (cluster.log(server, "sent") for server in cluster.servers)
        sent = sum(not record["status"] for log in logs for record in log)
    return _run(live, 0, sent, summary["bytes"], summary, samples, drained, before)


def _run(
    live: Live,
    rate: float,
    sent: int,
    size: int,
    summary: dict[str, Any],
    samples: tuple[Sample, ...],
    drained: float,
    before: float,
) -> Run:
    (source,) = summary["sources"]
    delays = [came - record["time_ns"] / 1e9 for came, record in live.records if record["event"] == "connection_opened"]
    return Run(
        rate,
        sent,
        size,
        samples[-1].seconds,
        sum(summary["messages"].values()),
        summary["packets"],
        source["received"],
        source["dropped"],
        tuple(delays),
        sum(record["event"] == "late" for _, record in live.records),
        drained,
        summary["gaps"],
        samples,
        before,
    )
