"""Scenarios drawn from a seed: up to three independent faults and changes of membership, of which some have ended.

No scenario says what such a mixture must look like, so the judge asks for less: no blame for a sound member, no
`healthy` while a voter does not work at all, and no `no leader` under sound voters that have one. A sound member must
name a faulty one or refer to the leader. The cause is not judged.
"""

from __future__ import annotations

import random
import resource
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from tests.drills import clock
from tests.drills.situations import field_faults
from tests.drills.truth import Surroundings
from tests.soak.hosts.lab import DEGRADED, HEALTHY, NO_LEADER, PRODUCTS, Result, Scenario, Truth, any_of
from tests.support.rig.network import EDGE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from tests.drills.cluster import Answer
    from tests.soak.hosts.lab import Lab

_SIZES = (3, 3, 3, 4, 5, 6, 7)
_ADDRESSING = ("ipv4", "ipv4", "ipv6", "names-ipv4", "cloud-ipv4")
_LATENCIES_MS = (None, None, 30, 100, 700)
_PAUSE_SECONDS = (0, 1, 5, 20, 45)
_ARRIVAL_SECONDS = (8, 15, 30, 70)
_RECENT_SECONDS = 6
_WATCH_SECONDS = 60
_FEW_FILES = 16
_REFERRAL = "run this command on|run `health` on a voter"
"""What a follower or a spare says if it cannot see the other members."""


class Step(NamedTuple):
    pause: float
    kind: str
    role: str
    """`leader`, `voter` or `other`. It goes to any sound member if no sound one has that role."""


def _drop_outbound(lab: Lab, host: int) -> None:
    lab.network.firewall(host, "-o", EDGE, "-p", "tcp", "--dport", str(lab.cluster.port), "-j", "DROP", chain="OUTPUT")


def _crash_loop(lab: Lab, host: int) -> None:
    lab.restarting.append(host)
    threading.Thread(target=lab.inflict, args=("crashloop", host), daemon=True).start()


def _switch_off(lab: Lab, host: int) -> None:
    lab.inflict("unplug", host)
    lab.inflict("kill", host)


def _shut_down(lab: Lab, host: int) -> None:
    lab.inflict("stop", host)
    clock.sleep(3)
    _set_link(lab, host, "down")


def _hang_and_kill(lab: Lab, host: int) -> None:
    lab.inflict("hang", host)
    clock.sleep(10)
    lab.inflict("kill", host)


def _power_cycle(lab: Lab, host: int) -> None:
    """The host forgets its sockets, so that it resets the peers' old connections once it is back."""
    _set_link(lab, host, "down")
    lab.inflict("kill", host)
    lab.situation.run(host, "ss", "-K", "-t", "state", "all")
    clock.sleep(18)
    _set_link(lab, host, "up")
    clock.sleep(5)
    lab.cluster.launch(host)


def _restart(lab: Lab, host: int, how: str) -> None:
    lab.inflict(how, host)
    clock.sleep(3)
    lab.cluster.launch(host)


def _pause(lab: Lab, host: int) -> None:
    field_faults.suspend(lab.cluster.process(host), 8)


def _remove(lab: Lab, host: int) -> None:
    """Remove a member by force while it is down, and start it again with its old data."""
    leader = _roles(lab).leader
    lab.inflict("kill", host)
    if leader in (None, host):
        return
    with suppress(OSError):  # without a working leader, the member just stays down
        if lab.is_lxd:
            lab.cluster.daemons.request(leader, "DELETE", f"/1.0/cluster/members/node{host}?force=1", timeout=20)
            lab.cluster.launch(host)
        else:
            field_faults.remove_while_down(lab.cluster, host, leader)


def _set_link(lab: Lab, host: int, state: str) -> None:
    lab.situation.run(0, "ip", "link", "set", lab.network.port(host), state)


def _lose_link(lab: Lab, host: int, seconds: float) -> None:
    _set_link(lab, host, "down")
    clock.sleep(seconds)
    _set_link(lab, host, "up")


def _flap(lab: Lab, host: int) -> None:
    lab.situation.repeat(partial(_lose_link, lab, host, 4), 2)


def _starve(lab: Lab, host: int) -> None:
    lab.situation.repeat(partial(field_faults.suspend, lab.cluster.process(host), 2), 0.1)


def _use_up_files(lab: Lab, host: int) -> None:
    resource.prlimit(lab.cluster.process(host), resource.RLIMIT_NOFILE, (_FEW_FILES, _FEW_FILES))


def _keep_resetting(lab: Lab, host: int) -> None:
    port = str(lab.cluster.port)
    lab.situation.repeat(lambda: lab.situation.run(host, "ss", "-K", "dport", "=", port), 3)


def _inflict(kind: str, lab: Lab, host: int) -> None:
    lab.inflict(kind, host)


_OF_DRILLS = ("kill", "stop", "hang", "unplug", "blackhole", "drop", "reject")
_LASTING: dict[str, Callable[[Lab, int], None]] = {
    **{kind: partial(_inflict, kind) for kind in _OF_DRILLS},
    "partition": lambda lab, host: lab.network.partition([host], "" if lab.network.switch else "bridge"),
    "drop-outbound": _drop_outbound,
    "switch-off": _switch_off,
    "shutdown": _shut_down,
    "hang-and-kill": _hang_and_kill,
    "address-changed": lambda lab, host: field_faults.change_address(lab.network, host),
    "remove": _remove,
}
_IMPAIRING: dict[str, Callable[[Lab, int], None]] = {
    **{kind: partial(_inflict, kind) for kind in ("loss", "mtu")},
    "crash-loop": _crash_loop,
    "flapping-link": _flap,
    "starved": _starve,
    "slow-disk": lambda lab, host: lab.disturb_writes(host, "delay_enter=900ms"),
    "failing-disk": lambda lab, host: lab.disturb_writes(host, "error=EIO"),
    "out-of-files": _use_up_files,
    "resets": _keep_resetting,
}
"""Their victims work some of the time, or until they have to write or to connect."""
_PASSING: dict[str, Callable[[Lab, int], None]] = {
    "crash-once": partial(_restart, how="kill"),
    "restart": partial(_restart, how="stop"),
    "power-cycle": _power_cycle,
    "pause": _pause,
    "link-lost-once": partial(_lose_link, seconds=15),
}
_FAULTS = _LASTING | _IMPAIRING | _PASSING


def _roles(lab: Lab) -> Answer:
    """The latest poll of any member, preferably a recent one that names a leader."""
    answers = [answer for host in lab.members if (answer := lab.roles(host))]
    return max(answers, key=lambda answer: answer.time + _RECENT_SECONDS * (answer.leader is not None))


def _victim(lab: Lab, step: Step, faulty: set[int], chance: random.Random) -> int:
    roles, sound = _roles(lab), [host for host in lab.members if host not in faulty and lab.cluster.process(host)]
    role_of = {**dict.fromkeys(roles.voters, "voter"), roles.leader: "leader"}
    return chance.choice([host for host in sound if role_of.get(host, "other") == step.role] or sound)


def _expect(lab: Lab, kinds: dict[int, str], option: str) -> None:
    """`kinds` has the last thing that happened to each victim. A stand-by may replace one during the check."""
    before, check, after = _roles(lab), lab.check(option), _roles(lab)
    lab.results.append(Result("polls", "note", f"{before[1:]}, then {after[1:]}"))
    faulty = {host for host, kind in kinds.items() if kind not in _PASSING}
    voters = faulty.intersection(before.voters, after.voters)
    is_led = (
        before.leader is not None and before.time > check.begun - _RECENT_SECONDS and faulty.isdisjoint(before.voters)
    )
    codes = [DEGRADED] + [HEALTHY] * all(kinds[host] in _IMPAIRING for host in voters) + [NO_LEADER] * (not is_led)
    elsewhere = f"{any_of(faulty)}|{_REFERRAL}" if voters else ""
    lab.judge(Truth(codes, faulty, elsewhere=elsewhere, excused=kinds), check)


def _inflict_all(steps: Iterable[Step], lab: Lab, chance: random.Random) -> dict[int, str]:
    """Return the last thing that happened to each victim."""
    kinds: dict[int, str] = {}
    for step in steps:
        clock.sleep(step.pause)
        host = _victim(lab, step, {host for host, kind in kinds.items() if kind not in _PASSING}, chance)
        lab.results.append(Result("step", "note", f"after {step.pause} s: {step.kind} at {host}; {_roles(lab)[1:]}"))
        _FAULTS[step.kind](lab, host)
        kinds[host] = step.kind
    return kinds


def _arrive(seed: int, steps: list[Step], lab: Lab) -> None:
    chance = random.Random(f"victims {seed}")
    kinds = _inflict_all(steps, lab, chance)
    clock.sleep(arrival := chance.choice(_ARRIVAL_SECONDS))
    lab.results.append(Result("step", "note", f"after {arrival} s: the operator arrives"))
    _expect(lab, kinds, chance.choice(("--probe", "--quiet")))


def _watch(seed: int, steps: list[Step], lab: Lab) -> None:
    """Check three members from before the first fault. Neither their answers nor their events may blame a sound one."""
    chance = random.Random(f"victims {seed}")
    hosts = [lab.members[0], *chance.sample(lab.members[1:], 2)]
    lab.restarting += hosts  # any of them may become a victim
    with ThreadPoolExecutor(1) as pool:
        check = pool.submit(lab.check, f"--for={_WATCH_SECONDS}", hosts)
        clock.sleep(_RECENT_SECONDS)
        kinds = _inflict_all((step._replace(pause=min(step.pause, _WATCH_SECONDS / 5)) for step in steps), lab, chance)
    lab.judge(Truth((HEALTHY, DEGRADED, NO_LEADER), kinds, elsewhere=""), check.result())
    lab.judge_events(kinds)


def mixture(seed: int, *, is_watched: bool = False) -> Scenario:
    """Draw a cluster and what happens to it. One member at least stays sound."""
    chance = random.Random(f"mixture {seed}")
    members = chance.choice(_SIZES)
    kinds = chance.sample([*_FAULTS], min(chance.choice((2, 3)), members - 1))
    roles = ("leader", "leader", "voter", "voter", "other")
    steps = [Step(chance.choice(_PAUSE_SECONDS), kind, chance.choice(roles)) for kind in kinds]
    addressing = "ipv4" if "address-changed" in kinds else chance.choice(_ADDRESSING)
    product = chance.choice((*PRODUCTS, "go-tls"))
    surroundings = Surroundings(
        addressing=addressing, latency_ms=None if product == "lxd" else chance.choice(_LATENCIES_MS)
    )
    play = partial(_watch if is_watched else _arrive, seed, [steps[0]._replace(pause=0), *steps[1:]])
    return Scenario(play, members, (product,), surroundings, loaded=chance.random() < 0.5)
