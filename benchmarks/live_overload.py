"""Run `live` or `record` on an overloaded leader, and check its memory and that it ends on time. Requires root.

    python -m benchmarks.live_overload --seconds 300
    python -m benchmarks.live_overload -- record --dir {folder}/ring

A follower of an encrypted go-dqlite cluster has a full disk, so the leader resends the same row with each heartbeat.
The command reads the leader's process, interface and clients, and competes for the CPU with busy loops.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from tests.support.rig import storage
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.live_watching import shared_folder
from tests.support.rig.network import EDGE
from tests.support.rig.recorder import PROGRAM

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_LIVE = ("live", "--write", "{folder}/live.pcapng", "--rotate-size", "100M", "--rotate-files", "3")
_LEADER, _VICTIM = 1, 3
_MAX_RESIDENT = 250_000_000
_KILL_RESIDENT = 4 * _MAX_RESIDENT
_MAX_STOP_CPU_SECONDS = 2.0
_KILL_SECONDS = 60
_WARM_UP_SECONDS = 5
_TICKS = os.sysconf("SC_CLK_TCK")
_SPIN = 'while kill -0 "$0"; do i=0; while [ $((i += 1)) -lt 100000 ]; do :; done; done 2>/dev/null'
"""A busy loop that ends with the process whose id it is given."""
_SESSION = """\
loops=$1 spin=$2; shift 2
for _ in $(seq "$loops"); do sh -c "kill -STOP \\$\\$; $spin" $$ & done
exec "$@"
"""
"""Starts the loops, stopped until SIGCONT, and then the command."""


class Result(NamedTuple):
    code: int
    resent: float
    """Bytes per second that the leader sent."""
    peak: int
    """Resident bytes, including the kernel's rings."""
    cpu: float
    late: float
    """Seconds from the deadline to the exit."""
    late_cpu: float
    """CPU seconds that the command used in that time."""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=20, help="length of the run (default: 20)")
    parser.add_argument("--loops", type=int, default=12, help="busy loops (default: 12)")
    parser.add_argument("--rate", type=int, default=40, help="limit of the resent MB/s (default: 40)")
    parser.add_argument("--row", type=int, default=4_000_000, help="bytes of the rejected row (default: 4000000)")
    parser.add_argument("--nice", type=int, default=0, help="yield the CPU to other programs (default: 0)")
    parser.add_argument(
        "--wait", type=float, default=10, help="seconds after the deadline at which the loops stop (default: 10)"
    )
    parser.add_argument("--signal", action="store_true", help="end the command with SIGTERM instead of --for")
    parser.add_argument("--no-interface", action="store_true", help="leave out -i")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="copy the output and the files to this directory")
    parser.add_argument("command", nargs="*", default=_LIVE, help="subcommand and options; {folder} is temporary")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is removed
    with shared_folder() as folder, _resending(options.rate, options.nice) as cluster:
        result = _run(options, cluster, folder)
        if options.keep:
            shutil.copytree(folder, options.keep, dirs_exist_ok=True)
    print(
        f"exit code {result.code}; leader sent {result.resent / 1e6:.1f} MB/s; peak {result.peak / 1e6:.0f} MB; "
        f"{result.cpu:.1f} CPU s; ended {result.late:.1f} s after the deadline, using {result.late_cpu:.2f} CPU s"
    )
    has_failed = result.code != 0 or result.late < -1
    return int(has_failed or result.peak > _MAX_RESIDENT or result.late_cpu > _MAX_STOP_CPU_SECONDS)


@contextmanager
def _resending(rate: int, nice: int) -> Iterator[GoCluster]:
    """A healthy cluster with one follower on a small disk, behind a link of `rate` MB/s."""
    with GoCluster(traced=False) as cluster, ExitStack() as stack:
        _data(cluster).mkdir(parents=True)
        stack.enter_context(storage.small_disk(_data(cluster), "tmpfs"))
        cluster.start()
        if cluster.wait_for_leader() != _LEADER:
            raise SystemExit("the leader changed during the set-up; try again")
        for server in cluster.servers.values():
            _weigh(server.pid, nice // 2)
        for command in (
            f"qdisc add dev {EDGE} root handle 1: htb",
            f"class add dev {EDGE} parent 1: classid 1:1 htb rate {rate}mbps quantum 60000",
            f"filter add dev {EDGE} parent 1: u32 match ip dst {cluster.network.ip(_VICTIM)} flowid 1:1",
        ):
            subprocess.run([*cluster.network.command(_LEADER), "tc", *command.split()], check=True)
        yield cluster


def _data(cluster: GoCluster) -> Path:
    return cluster.folder / str(_VICTIM) / "data"


def _run(options: argparse.Namespace, cluster: GoCluster, folder: Path) -> Result:
    leader = cluster.servers[_LEADER]
    arguments = [part.format(folder=folder) for part in options.command]
    arguments += ["--process", str(leader.pid), "--clients", *(() if options.no_interface else ("-i", EDGE))]
    arguments += () if options.signal else ("--for", str(options.seconds))
    command = [*cluster.network.command(_LEADER), *PROGRAM, *arguments]
    with _session(command, options, folder) as process:
        while process.poll() is None and not _has_started(process.pid, stays_root="root" in arguments):
            time.sleep(0.02)
        deadline = time.monotonic() + options.seconds
        time.sleep(_WARM_UP_SECONDS)
        storage.fill(_data(cluster))
        leader.do(f"write {options.row}")
        _weigh(process.pid, options.nice)
        os.killpg(process.pid, signal.SIGCONT)
        sent, begun = _sent(leader.pid), time.monotonic()
        peak, cpu = _sample(process, deadline)
        resent = (_sent(leader.pid) - sent) / (time.monotonic() - begun)
        if options.signal:
            process.send_signal(signal.SIGTERM)
        samples = [(peak, cpu), _sample(process, deadline + options.wait)]
        if process.poll() is None:
            _relieve(process.pid)
            samples.append(_sample(process, time.monotonic() + _KILL_SECONDS))
        peak, last_cpu = map(max, zip(*samples, strict=True))
        late = time.monotonic() - deadline
    return Result(process.returncode, resent, int(peak), last_cpu, late, last_cpu - cpu)


@contextmanager
def _session(command: Sequence[str], options: argparse.Namespace, folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Start the command, and in the same session the loops, which wait for SIGCONT."""
    shell = ["sh", "-c", _SESSION, "sh", str(options.loops), _SPIN, *command]
    with (
        (folder / "output").open("wb") as output,
        subprocess.Popen(shell, stdout=output, stderr=output, start_new_session=True) as process,
    ):
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def _has_started(pid: int, *, stays_root: bool) -> bool:
    """The command becomes a batch process, and then drops root, just before --for starts to count."""
    return os.sched_getscheduler(pid) == os.SCHED_BATCH if stays_root else _status(pid, "NoNewPrivs") == 1


def _weigh(session: int, nice: int) -> None:
    """With autogroups, processes compete within their session, and the sessions with each other."""
    with suppress(FileNotFoundError):
        Path(f"/proc/{session}/autogroup").write_text(str(nice))


def _relieve(session: int) -> None:
    """Stop the loops, so that the command gets the CPU."""
    with suppress(ProcessLookupError):
        _weigh(session, 0)
        os.killpg(session, signal.SIGSTOP)
        os.kill(session, signal.SIGCONT)


def _sample(process: subprocess.Popen[bytes], until: float) -> tuple[int, float]:
    """Return the peak memory and the CPU seconds at a monotonic time, at the exit, or once memory use runs away."""
    peak, cpu = 0, 0.0
    while process.poll() is None and time.monotonic() < until and peak < _KILL_RESIDENT:
        fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
        peak, cpu = max(peak, _status(process.pid, "VmHWM") << 10), (int(fields[11]) + int(fields[12])) / _TICKS
        time.sleep(0.05)
    return peak, cpu


def _status(pid: int, name: str) -> int:
    """A numeric field of /proc/PID/status; 0 if the process has exited and lacks it."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith(f"{name}:")), 0)


def _sent(pid: int) -> int:
    """Bytes that the interface in the namespace of a process has sent."""
    rows = (line.split() for line in Path(f"/proc/{pid}/net/dev").read_text().splitlines())
    return next(int(row[9]) for row in rows if row[0] == f"{EDGE}:")


if __name__ == "__main__":
    sys.exit(main())
