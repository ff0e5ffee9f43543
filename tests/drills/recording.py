"""Record one drill: form a cluster, start the captures, inflict the faults, and save the truth."""

from __future__ import annotations

import gzip
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.causes import EXITS
from tests.drills.checks import check_bystanders
from tests.drills.faults import Saboteur
from tests.drills.go_cluster import go_cluster
from tests.drills.health_check import check_health
from tests.drills.lxd_cluster import lxd_cluster
from tests.drills.situation import Situation
from tests.drills.situations import SITUATIONS
from tests.drills.truth import HEALTH_SOURCES, Claim, Member, Truth, View
from tests.drills.watcher import Watcher
from tests.support.rig.network import EDGE

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from tests.drills.cluster import Answer, Cluster
    from tests.drills.plan import Plan
    from tests.drills.truth import Fault

_TARDY_SECONDS = 12
"""How long `live` may take to start, so that a late view still lasts long enough."""
_LATE_VIEW_SECONDS = 30
_SETTLE_SECONDS = 15
"""Minimum time from the end of the last temporary fault to the end of every view."""
_ELECTION_SECONDS = 6
"""The longest default election timeout. The two times above grow by as much as a cluster's own exceeds it."""
_START_SECONDS = 3
"""How much longer than the late tcpdump views the recording lasts, because `live` takes time to start."""
_CHECKED_MEMBERS = 3
_LAST_POLL_SECONDS = 3
_POLL_GAP_SECONDS = 5
"""A member that has not answered for longer begins a new claim."""


def record(plan: Plan, folder: Path) -> Truth:
    """Run a drill and write its captures into a folder. Nothing else is left behind, also after an exception."""
    formed = go_cluster if plan.product.startswith("go-") else lxd_cluster
    situation = SITUATIONS.get(plan.scenario, Situation)(plan)
    with TemporaryDirectory() as scratch:
        with formed(plan, SITUATIONS[plan.routing](plan) if plan.routing else situation) as cluster:
            truth = _Drill(plan, cluster, situation, Path(scratch)).run(folder)
        for name in {view.file for view in truth.views}:
            (folder / name).write_bytes(gzip.compress(Path(scratch, name).with_suffix("").read_bytes(), 3))
    return truth


class _Drill:
    def __init__(self, plan: Plan, cluster: Cluster, situation: Situation, scratch: Path) -> None:
        self._plan = plan
        self._cluster = cluster
        self._network = cluster.network
        self._situation = situation
        self._scratch = scratch
        self._chance = random.Random(f"victims {plan.seed}")
        self._watchers: list[tuple[Watcher, str, float]] = []
        """Each with its window and the time at which it began to capture."""
        self._own_lists: dict[int, str | None] = {}

    def run(self, folder: Path) -> Truth:
        for host in self._network.hosts:  # one segment for each packet, as on a physical network
            subprocess.run([*self._network.command(host), "ip", "link", "set", EDGE, "gso_max_segs", "1"], check=True)
        clock.require("all members have their roles", self._agreed_roles, 120)
        clock.sleep(self._plan.settle_seconds)
        roles = self._agreed_roles()
        if roles is None:
            raise OSError("the roles changed before the fault")
        members, member_list = self._members(), self._cluster.save_member_list(folder)
        faults, views = self._capture(roles)
        if self._plan.surroundings.has_member_list:
            for view in (view for view in views if view.source not in HEALTH_SOURCES):
                view.member_list = self._save_own_list(view.member, folder / member_list)
        if self._situation.name:
            for host in self._network.hosts:
                (folder / f"at{host}.log.gz").write_bytes(gzip.compress(self._cluster.output(host).encode()))
            faults[0].confirmation = self._situation.confirm(faults[0])
        begin = min(view.begin for view in views)
        check_bystanders(self._plan, self._cluster, faults, begin, max(view.end for view in views))
        return Truth(
            seed=self._plan.seed,
            product=self._plan.product,
            scenario=self._plan.scenario,
            loaded=self._plan.loaded,
            members=members,
            faults=faults,
            claims=[claim for host in self._network.hosts for claim in _claims(host, self._cluster.answers(host))],
            views=views,
            surroundings=self._plan.surroundings,
            member_list=member_list,
            failed_writes={str(host): self._failed_writes(host, begin) for host in self._network.hosts},
        )

    def _capture(self, roles: Answer) -> tuple[list[Fault], list[View]]:
        by_role = self._by_role(roles)
        victims = [by_role[step.whom] for step in self._plan.steps]
        watched = self._choose_watched(roles, victims)
        if self._situation.name:
            self._situation.victims, self._situation.leader = victims[0], by_role["leader"][0]
            self._situation.prepare()
        finished = threading.Event()
        saboteur = Saboteur(self._cluster, self._situation, finished)
        with ExitStack() as undo:
            interface = "any" if self._network.device else EDGE
            for host in self._network.hosts:
                undo.enter_context(self._network.capture(self._scratch / f"all{host}.pcap", interface, host))
            undo.callback(self._network.heal)  # a capture ends with a marker frame, which needs a link
            begin = time.time()
            self._watch(watched, "whole", undo)
            clock.sleep(self._plan.lead_seconds)
            self._check_unchanged(roles)
            start, threads = time.time(), undo.enter_context(ThreadPoolExecutor())
            undo.callback(finished.set)
            steps = zip(self._plan.steps, victims, strict=True)
            running = [(step, threads.submit(saboteur.run, step, hosts)) for step, hosts in steps]
            arrival = start + self._plan.surroundings.arrival_seconds
            clock.sleep_until(arrival)
            if self._has_stable_process(watched, victims, saboteur.faults):
                self._watch(watched, "late", undo)
                if time.time() > arrival + _TARDY_SECONDS:
                    raise TimeoutError("the late views began too late: the machine is too busy")
            checks = self._check_health(by_role["leader"], victims, saboteur.faults)
            for step, future in running:
                if step.kind != "crashloop":
                    future.result()
            late = (arrival, self._end_of_late_views(arrival, saboteur.faults))
            clock.sleep_until(late[1] + _START_SECONDS)
            self._own_lists = {host: self._cluster.own_member_list(host, begin) for host in self._network.hosts}
            end = self._stop_watchers()
            clock.sleep_until(end + _LAST_POLL_SECONDS)
            self._check_survivors(saboteur.faults)
        for _, future in running:
            future.result()
        return saboteur.faults, [*self._wire_views((begin, end), late), *self._process_views(watched, end), *checks]

    def _end_of_late_views(self, arrival: float, faults: list[Fault]) -> float:
        ends = [arrival + _LATE_VIEW_SECONDS, *(fault.end + _SETTLE_SECONDS for fault in faults if fault.end)]
        return max(ends) + max(2 * self._plan.surroundings.election_seconds - _ELECTION_SECONDS, 0)

    def _save_own_list(self, host: int, earlier: Path) -> str:
        """Save the list that the operator finds at a member, which may be out of date. Returns the file's name."""
        path = earlier.with_name(f"at{host}.{earlier.name}")
        path.write_text(self._own_lists[host] or earlier.read_text())
        return path.name

    def _agreed_roles(self) -> Answer | None:
        """The leader's last answer, if every member has a role and all voters agree."""
        latest = {host: answers[-1] for host in self._network.hosts if (answers := self._cluster.answers(host))}
        if len(latest) < self._plan.members:
            return None
        roles = latest.get(latest[self._plan.join_order[0]].leader or 0)
        if roles is None or (len(roles.voters), len(roles.standbys)) != self._plan.roles:
            return None
        return roles if all(latest[voter].leader == roles.leader for voter in roles.voters) else None

    def _members(self) -> list[Member]:
        network, port = self._network, self._cluster.port
        return [
            Member(number=host, host=network.ip(host), port=port, id=id_, name=name, dns_name=network.dns_name(host))
            for host, (id_, name) in sorted(self._cluster.identities().items())
        ]

    def _by_role(self, roles: Answer) -> dict[str, list[int]]:
        assert roles.leader is not None
        followers = self._shuffled(voter for voter in roles.voters if voter != roles.leader)
        return {
            "leader": [roles.leader],
            "follower": followers[:1],
            "other-follower": followers[1:],
            "followers": followers,
            "leader-and-voter": [roles.leader, *followers[:1]],
            "leader-site": [roles.leader, *roles.standbys[:2]],
            "follower-site": [*followers[:1], *roles.standbys[:2]],
            "standby": self._shuffled(roles.standbys)[:1],
            "non-voter": [host for host in self._network.hosts if host not in roles.voters][:1],
            "all": self._shuffled(self._network.hosts),
        }

    def _shuffled(self, hosts: Iterable[int]) -> list[int]:
        shuffled = list(hosts)
        self._chance.shuffle(shuffled)
        return shuffled

    def _choose_watched(self, roles: Answer, victims: list[list[int]]) -> int:
        if self._plan.watched == "leader" and roles.leader is not None:
            return roles.leader
        if self._plan.watched == "victim" and victims:
            return victims[0][0]
        return self._chance.choice([host for host in self._network.hosts if host != roles.leader] or [1])

    def _has_stable_process(self, host: int, victims: list[list[int]], faults: list[Fault]) -> bool:
        """Whether `live` can attach to a member: its process must not exit while `live` starts."""
        is_restarting = self._plan.scenario == "rolling" and not any(f.end and host in f.victims for f in faults)
        kinds = {step.kind for step, hosts in zip(self._plan.steps, victims, strict=True) if host in hosts}
        is_exiting = "crashloop" in kinds or ("stop" in kinds and not faults)
        return self._cluster.process(host) is not None and not is_restarting and not is_exiting

    def _watch(self, host: int, window: str, undo: ExitStack) -> None:
        """Without TLS the C library uses TCP itself, so `--process` alone would record no traffic."""
        if self._plan.checks_health:
            return
        started = []
        for source in ("process+wire",) if self._plan.product == "go-clear" else ("process", "process+wire"):
            path = self._scratch / f"at{host}.{source}.{window}.pcapng"
            started.append(Watcher(self._cluster, host, source, path, reads_clients=self._situation.reads_clients))
            undo.callback(started[-1].kill)
        self._watchers += [(watcher, window, watcher.await_start()) for watcher in started]

    def _check_health(self, leader: list[int], victims: list[list[int]], faults: list[Fault]) -> list[View]:
        """Check at a victim, the first leader and others at once. A private /proc cannot follow a restart."""
        if not self._plan.checks_health:
            return []
        chance = random.Random(f"checks {self._plan.seed}")
        others = chance.sample(self._network.hosts, self._plan.members)
        hosts = dict.fromkeys((*(hosts[0] for hosts in victims[:1]), *leader, *others))
        steps = zip(self._plan.steps, victims, strict=True)
        killed = {host for step, each in steps if step.kind in ("kill", "stop") and not step.seconds for host in each}
        stopped = {host for host in killed if self._cluster.process(host) is None}
        usable = [host for host in hosts if host in stopped or self._has_stable_process(host, victims, faults)]
        with ThreadPoolExecutor() as threads:
            checks = [
                threads.submit(check_health, self._cluster, host, chance.choice(HEALTH_SOURCES), self._scratch)
                for host in usable[:_CHECKED_MEMBERS]
            ]
        return [check.result() for check in checks]

    def _stop_watchers(self) -> float:
        end = time.time()
        for watcher, _, _ in self._watchers:
            watcher.interrupt()
        for watcher, _, _ in self._watchers:
            watcher.finish()
        return end

    def _check_unchanged(self, roles: Answer) -> None:
        now = self._agreed_roles()
        if now is None or now[1:] != roles[1:]:
            raise OSError("the roles changed before the fault")
        if any(self._cluster.answers(host)[-1].time < time.time() - _POLL_GAP_SECONDS for host in self._network.hosts):
            raise TimeoutError("a member stopped answering before the fault: the machine is too busy")

    def _check_survivors(self, faults: list[Fault]) -> None:
        """Discard a recording in which a member crashed by itself, because its truth would be incomplete."""
        lasting = [fault for fault in faults if fault.kind in EXITS and fault.end is None]
        for host in self._network.hosts:
            if self._cluster.process(host) is None and not any(host in fault.victims for fault in lasting):
                raise OSError(f"member {host} exited by itself")

    def _wire_views(self, whole: tuple[float, float], late: tuple[float, float]) -> Iterator[View]:
        """Apply the capture filter that the documentation recommends. Both windows are cut from one file."""
        recommended = f"tcp port {self._cluster.port} or arp or icmp or icmp6"
        for host in self._network.hosts:
            path = self._scratch / f"at{host}.wire.pcap"
            command = ["tcpdump", "-Z", "root", "-r", str(self._scratch / f"all{host}.pcap"), "-w", str(path)]
            subprocess.run([*command, recommended], check=True, capture_output=True)
            for window, (begin, end) in (("whole", whole), ("late", late)):
                yield View(member=host, source="wire", window=window, file=f"{path.name}.gz", begin=begin, end=end)

    def _process_views(self, host: int, end: float) -> Iterator[View]:
        for watcher, window, begin in self._watchers:
            file = f"{watcher.path.name}.gz"
            yield View(member=host, source=watcher.source, window=window, file=file, begin=begin, end=end)

    def _failed_writes(self, host: int, since: float) -> list[float]:
        writes = self._cluster.writes(host)
        return [round(write.time, 2) for write in writes if write.time >= since and not write.succeeded]


def _claims(member: int, answers: Iterable[Answer]) -> list[Claim]:
    claims: list[Claim] = []
    previous = None
    for answer in answers:
        moment = round(answer.time, 2)
        if previous and previous[1:] == answer[1:] and answer.time - previous.time <= _POLL_GAP_SECONDS:
            claims[-1].last = moment
        else:
            roles = {"voters": list(answer.voters), "standbys": list(answer.standbys)}
            claims.append(Claim(member=member, first=moment, last=moment, leader=answer.leader, **roles))
        previous = answer
    return claims
