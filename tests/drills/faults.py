"""Inflict the faults of a plan on a cluster, and note when each began and ended."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.overload import overloaded
from tests.drills.truth import Fault

if TYPE_CHECKING:
    import threading
    from collections.abc import Sequence

    from tests.drills.cluster import Cluster
    from tests.drills.plan import Step
    from tests.drills.situation import Situation

_STOP_SECONDS = 20
"""How long a clean stop may take before the process is killed, as a service manager would."""
_CRASHLOOP_DOWN_SECONDS, _CRASHLOOP_UP_SECONDS = 2, 4
_DROPS = {
    "mtu": ("-m", "length", "--length", "1400:65535"),
    "loss": ("-p", "tcp", "-m", "statistic", "--mode", "random", "--probability", "0.25"),
}


class Saboteur:
    """Runs steps, each in a thread of the caller's, until `finished` is set."""

    def __init__(self, cluster: Cluster, situation: Situation, finished: threading.Event) -> None:
        self.faults: list[Fault] = []
        self._cluster = cluster
        self._network = cluster.network
        self._situation = situation
        self._finished = finished

    def run(self, step: Step, victims: Sequence[int]) -> None:
        clock.sleep(step.delay)
        if step.kind == "overload":
            self._overload(step.seconds or 0)
        elif step.kind == self._situation.name:
            self._stage(step, victims)
        elif step.kind == "restart":
            for victim in victims:
                self._inflict(step, [victim])
                self._await_return(victim)
        else:
            self._inflict(step, victims)

    def _stage(self, step: Step, victims: Sequence[int]) -> None:
        start = time.time()
        self._situation.inflict()
        fault = Fault(kind=step.kind, victims=list(victims), start=start, in_effect=time.time())
        self.faults.append(fault)
        if step.seconds is not None:
            clock.sleep(step.seconds)
            self._situation.undo()
            fault.end = time.time()

    def _inflict(self, step: Step, victims: Sequence[int]) -> None:
        start = time.time()
        if step.together:
            self._network.split(victims)
        else:
            for victim in victims:
                self._begin(step, victim)
        mutual = step.mutual and step.kind == "blackhole"
        fault = Fault(
            kind=step.kind,
            victims=[*victims],
            start=start,
            in_effect=time.time(),
            mutual=mutual,
            together=step.together,
        )
        self.faults.append(fault)
        if step.kind == "crashloop":
            self._crash_repeatedly(victims[0])
        elif step.seconds is not None:
            clock.sleep(step.seconds)
            for victim in victims[:1] if step.together else victims:
                self._end(step, victim)
            fault.end = time.time()

    def _begin(self, step: Step, victim: int) -> None:
        to_port = ("-p", "tcp", "--dport", str(self._cluster.port))
        match step.kind:
            case "kill" | "crashloop":
                self._terminate(victim, signal.SIGKILL)
            case "stop" | "restart":
                self._terminate(victim, signal.SIGTERM)
            case "hang":
                self._signal(victim, signal.SIGSTOP)
            case "unplug":
                self._network.partition([victim], "link")
            case "partition":
                self._network.partition([victim], "drop")
            case "blackhole":
                self._blackhole("add", victim, step.mutual)
            case "drop":
                self._network.firewall(victim, *to_port, "-j", "DROP")
            case "reject":
                error = "icmp-host-prohibited" if self._network.version == 4 else "icmp6-adm-prohibited"
                self._network.firewall(victim, *to_port, "-j", "REJECT", "--reject-with", error)
            case _:
                self._network.firewall(victim, *_DROPS[step.kind], "-j", "DROP")

    def _end(self, step: Step, victim: int) -> None:
        match step.kind:
            case "kill" | "stop" | "restart":
                self._cluster.launch(victim)
            case "hang":
                self._signal(victim, signal.SIGCONT)
            case "blackhole":
                self._blackhole("delete", victim, step.mutual)
            case _:
                self._network.heal()

    def _signal(self, victim: int, number: signal.Signals) -> None:
        process = self._cluster.process(victim)
        if process is None:
            raise OSError(f"member {victim} exited by itself")
        os.kill(process, number)

    def _terminate(self, victim: int, number: signal.Signals) -> None:
        self._signal(victim, number)
        if not clock.happens(lambda: self._cluster.process(victim) is None, _STOP_SECONDS):
            self._terminate(victim, signal.SIGKILL)

    def _crash_repeatedly(self, victim: int) -> None:
        while not self._finished.wait(_CRASHLOOP_DOWN_SECONDS):
            self._cluster.launch(victim)
            if not self._finished.wait(_CRASHLOOP_UP_SECONDS) and self._cluster.process(victim):
                self._terminate(victim, signal.SIGKILL)

    def _await_return(self, victim: int) -> None:
        """Wait as an operator does between the steps of a rolling restart."""
        since = time.time()
        clock.require(f"member {victim} returns", lambda: self._cluster.answers(victim)[-1].time > since, 40)
        clock.sleep(3)

    def _blackhole(self, action: str, victim: int, mutual: bool) -> None:
        routes = [(victim, peer) for peer in self._network.hosts if peer != victim]
        for host, peer in routes + ([route[::-1] for route in routes] if mutual else []):
            command = ["ip", "route", action, "blackhole", self._network.ip(peer)]
            subprocess.run([*self._network.command(host), *command], check=True)

    def _overload(self, seconds: float) -> None:
        processes = [process for host in self._network.hosts if (process := self._cluster.process(host))]
        with overloaded(processes, seconds):
            clock.sleep(seconds)
