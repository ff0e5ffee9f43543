"""A running cluster of the drills, the commands at its members, and the judgement of their answers."""

from __future__ import annotations

import os
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

from tests.drills import clock
from tests.drills.faults import Saboteur
from tests.drills.go_cluster import go_cluster
from tests.drills.lxd_cluster import lxd_cluster
from tests.drills.plan import Plan, Step
from tests.drills.situation import Situation
from tests.drills.truth import Surroundings
from tests.support.rig.private_proc import seeing_only

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence
    from pathlib import Path

    from tests.drills.cluster import Answer

PRODUCTS = ("lxd", "go-tls")
HEALTHY, DEGRADED, NO_LEADER, UNKNOWN = 0, 10, 11, 12
_LIMIT_SECONDS = 15
_SETTLE_SECONDS = 12
_NO_BLAME = "is (probably )?leader|follows|is a running spare|gets no response|entered term|cannot connect to"
_SYMPTOMS = "could not connect|cannot connect|gets no response|requested votes"
_MISSING = "is (down|gone|hung|unre|cut off)"
_LISTED_AS_MISSING = r"(?:(?:,| and) \S+)* (?:is|are) (?:down|hung|unresponsive|cut off)"


class Scenario(NamedTuple):
    play: Callable[[Lab], None]
    members: int = 3
    products: tuple[str, ...] = PRODUCTS
    surroundings: Surroundings = Surroundings()
    situation: type[Situation] = Situation
    loaded: bool = False


class Result(NamedTuple):
    what: str
    verdict: str
    """`ok`, `FALSE`, `MISSED`, `LATE` or `ERROR`; `note` for what was done to the cluster."""
    output: str
    seconds: float = 0.0

    def __str__(self) -> str:
        return f"{self.verdict:6} {self.seconds:4.1f} s  {self.what}: {self.output}"


class Truth(NamedTuple):
    """What was done to a cluster, and so what an answer may and must say."""

    codes: Collection[int]
    """The exit codes that are true of the cluster. `unknown` is never false."""
    faulty: Collection[int] = ()
    """The members that may be blamed."""
    cause: str = ""
    """A pattern that the answer at each faulty member must match."""
    elsewhere: str | None = None
    """The same for the other members. By default they must name a faulty member."""
    excused: Collection[int] = ()
    """The members whose fault has ended. An answer may mention them."""


class Check(NamedTuple):
    option: str
    begun: float
    answers: list[tuple[int, int, str, float]]
    """The member, the exit code, the output and the seconds of each run."""


class Lab:
    """The first of `members` leads, and the next two vote."""

    def __init__(self, situation: Situation, program: Sequence[str], folder: Path, results: list[Result]) -> None:
        self.situation, self.cluster, self.network = situation, situation.cluster, situation.cluster.network
        self.program, self.folder, self.results = program, folder, results
        self.members = situation.plan.join_order
        self.is_lxd = situation.plan.product == "lxd"
        self.never_listening: list[int] = []
        """The members whose process hangs before it has a socket, so that only their directory identifies them."""
        self.restarting: list[int] = []
        """The members whose process changes during a check, which therefore sees all processes."""
        self.finished = threading.Event()
        situation.cleanup.callback(self.finished.set)

    def data(self, host: int) -> Path:
        return self.cluster.data(host)

    def roles(self, host: int | None = None) -> Answer | None:
        """The latest answer of a member, by default the first, to a poll."""
        return next(reversed(self.cluster.answers(host or self.members[0])), None)

    def inflict(self, kind: str, *hosts: int) -> None:
        """Begin a fault of the drills, such as `kill` or `unplug`."""
        Saboteur(self.cluster, self.situation, self.finished).run(Step(kind, ""), hosts)

    def inflict_situation(self, *victims: int) -> None:
        self.situation.victims, self.situation.leader = list(victims), self.members[0]
        self.situation.prepare()
        self.situation.inflict()

    def disturb_writes(self, host: int, effect: str) -> None:
        """Apply one of strace's injections, such as `error=EIO`, to the system calls that store a member's log."""
        calls = "io_submit,fsync,fdatasync"
        options = ["-e", f"trace={calls}", "-e", f"inject={calls}:{effect}", "-o", os.devnull]
        tracer = subprocess.Popen(["strace", "-f", "-qq", *options, "-p", str(self.cluster.process(host))])
        self.situation.cleanup.callback(tracer.wait)
        self.situation.cleanup.callback(tracer.terminate)

    def at(self, host: int) -> list[str]:
        """The prefix of a command that runs on a member's host."""
        if host in self.restarting:
            return [*self.network.command(host)]
        return [*self.network.command(host), *seeing_only(*filter(None, [self.cluster.process(host)]))]

    def health(self, host: int, *options: str) -> tuple[int, str, float]:
        """Return the exit code, the output and the seconds of one run."""
        options = (*options, "--write", str(self.folder / f"{len(self.results)}-at{host}.pcapng"))
        if self.cluster.process(host) is None or host in (*self.never_listening, *self.restarting):
            options = (*options, "--data-dir", str(self.data(host)))  # the directory is in no usual place
        command, begun = [*self.at(host), *self.program, "health", "--quiet", *options], time.monotonic()
        # Linux divides the CPU time among sessions, and an operator has one of their own.
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False, start_new_session=True)
        return done.returncode, f"{done.stdout}{done.stderr}".strip(), time.monotonic() - begun

    def expect_local_health(self, hosts: Sequence[int] = (), *, is_healthy: bool = True) -> None:
        codes = (HEALTHY,) if is_healthy else (DEGRADED, NO_LEADER, UNKNOWN)
        for host, code, output, seconds in self._everywhere("--local", hosts):
            verdict = "ok" if code in codes else "FALSE" if code == HEALTHY else "MISSED"
            self.results.append(Result(f"at {host} --local", verdict, output, seconds))

    def expect(self, truth: Truth, hosts: Sequence[int] = ()) -> None:
        self.judge(truth, self.check("--probe", hosts))

    def check(self, option: str, hosts: Sequence[int] = ()) -> Check:
        """Run `health` at some members, by default at all."""
        return Check(option, time.time(), self._everywhere(option, hosts))

    def judge(self, truth: Truth, check: Check) -> None:
        for host, code, output, seconds in check.answers:
            is_late = check.option == "--probe" and seconds > _LIMIT_SECONDS
            verdict = self._verdict(truth, host, code, output, check.begun) or ("LATE" if is_late else "ok")
            self.results.append(
                Result(f"at {host}{'*' * (host in truth.faulty)} {check.option}", verdict, output, seconds)
            )

    def judge_events(self, faulty: Collection[int]) -> None:
        """Read the recordings of all checks as `events`, which also shows the verdicts that were later withdrawn."""
        sound = any_of([member for member in self.members if member not in faulty])
        blame = rf"^\S+ +(?:(?:warning|problem): Server {sound} (?!{_SYMPTOMS})|server {sound} (?:{_MISSING})).*"
        for capture in sorted(self.folder.glob("*.pcapng")):
            done = subprocess.run([*self.program, "events", str(capture)], capture_output=True, text=True, check=False)
            found = re.search(blame, done.stdout, re.MULTILINE)
            verdict = "ERROR" if done.returncode else "FALSE" if found else "ok"
            self.results.append(Result(f"events of {capture.name}", verdict, found[0] if found else done.stderr))

    def expect_later(self, truth: Truth, hosts: Sequence[int] = ()) -> None:
        clock.sleep(_SETTLE_SECONDS)
        self.expect(truth, hosts)

    def _everywhere(self, option: str, hosts: Sequence[int]) -> list[tuple[int, int, str, float]]:
        with ThreadPoolExecutor(3) as pool:
            return [*pool.map(lambda host: (host, *self.health(host, option)), hosts or self.members)]

    def _verdict(self, truth: Truth, host: int, code: int, output: str, begun: float) -> str | None:
        if code not in (HEALTHY, DEGRADED, NO_LEADER, UNKNOWN):
            return "ERROR"
        healthy = any_of([member for member in self.members if member not in (*truth.faulty, *truth.excused)])
        listed = rf"servers? (?:\S+(?:,| or| and) )*{healthy}"
        blame = rf"[:;] server {healthy} (?!{_NO_BLAME})|(start|bring back) {listed}|{listed}{_LISTED_AS_MISSING}"
        if code not in (*truth.codes, UNKNOWN) or re.search(blame, output) or output.startswith("cluster 1"):
            return "FALSE"
        leader = re.search(r"(?:the leader, )server (\S+);|server (\S+) is (?:probably )?leader", output)
        roles = self.roles(host)
        is_polled = roles is not None and roles.leader is not None and roles.time > begun
        if leader and is_polled and not re.match(any_of([roles.leader]), leader[1] or leader[2]):
            return "FALSE"
        elsewhere = any_of(truth.faulty) if truth.elsewhere is None else truth.elsewhere
        return None if re.search(truth.cause if host in truth.faulty else elsewhere, output) else "MISSED"


def any_of(hosts: Collection[int]) -> str:
    """A pattern for the names of members; it matches nothing without a member."""
    return rf"(?:node|10\.77\.\d\.|fd77::)[{''.join(map(str, hosts)) or '!'}](?:\.lab\.test)?(?![\w.])"


@contextmanager
def formed(
    scenario: Scenario, product: str, program: Sequence[str], folder: Path, results: list[Result]
) -> Iterator[Lab]:
    """Start a cluster, and yield it as soon as its members have their roles."""
    plan = Plan(
        seed=1,
        product=product,
        members=scenario.members,
        loaded=scenario.loaded,
        scenario="none",
        steps=(),
        watched="any",
        settle_seconds=0,
        lead_seconds=0,
        surroundings=scenario.surroundings,
    )
    folder.mkdir()
    folder.chmod(0o777)  # the commands write their captures as `nobody`
    situation = scenario.situation(plan)
    with (lxd_cluster if product == "lxd" else go_cluster)(plan, situation):
        lab = Lab(situation, program, folder, results)

        def has_roles() -> bool:
            roles = lab.roles()
            return roles is not None and (len(roles.voters), len(roles.standbys)) == plan.roles

        clock.require("all members have their roles", has_roles, 120)
        yield lab
