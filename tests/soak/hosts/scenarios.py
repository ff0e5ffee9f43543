"""The scenarios: healthy clusters, and incidents from public reports. The third member is the usual victim."""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import socket
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.disk.sources import stored_configuration
from tests.drills import clock
from tests.drills.situation import Situation
from tests.drills.situations import SITUATIONS, field_faults
from tests.drills.truth import Surroundings
from tests.soak.hosts import networks
from tests.soak.hosts.lab import DEGRADED, HEALTHY, NO_LEADER, Scenario, Truth, any_of
from tests.soak.hosts.procedures import failing_probes, ssh_recipe, thousand_probes
from tests.support.rig import storage

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.soak.hosts.lab import Lab

_NO_FAULT = Truth([HEALTHY], elsewhere="^(?!.*disk)(healthy|.*(no fault found|running spare|but one write took))")
"""On a busy machine, a single write of a healthy cluster can be slow. That rules out `healthy`, and blames nobody."""
_GO, _LXD = ("go-tls",), ("lxd",)
_STANDBY = 1
_PIDFD_OPEN, _PIDFD_GETFD = 434, 438


def _edit_hosts_file(lab: Lab, host: int, old: str, new: str) -> None:
    path = Path("/etc/netns", lab.network.namespace(host), "hosts")
    path.write_text(path.read_text().replace(old, new))


def _after_restart(*hosts: int) -> Truth:
    """A member that the scenario has restarted says so."""
    return _NO_FAULT._replace(
        excused=hosts, elsewhere=f"{_NO_FAULT.elsewhere}|^unknown: server {any_of(hosts)} restarted"
    )


def healthy(lab: Lab) -> None:
    """It begins within seconds of the last promotion, while go-dqlite's member lists still have the old roles."""
    lab.expect_local_health()


def no_fault(lab: Lab) -> None:
    lab.expect(_NO_FAULT)


def promotion(lab: Lab) -> None:
    """A voter hands its role over to the stand-by."""
    first, second, third, standby = lab.members
    lab.inflict("stop", third)
    clock.require("the promotion", lambda: standby in lab.roles().voters, 60)
    lab.expect_local_health([standby, first, second])


def name_gone(lab: Lab) -> None:
    victim = lab.members[2]
    lab.inflict("kill", victim)
    for host in lab.members:
        _edit_hosts_file(lab, host, f"node{victim}.lab", "gone.lab")
    lab.cluster.launch(victim)
    lab.expect_later(Truth([DEGRADED], [victim], "name that does not resolve"))


def listener_gone(lab: Lab) -> None:
    """Shut down a copy of the listening socket. After some time a stand-by takes over the vote."""
    victim = lab.members[2]
    listed = lab.situation.run(victim, "ss", "-Htlnp", f"sport = :{lab.cluster.port}")
    syscall = ctypes.CDLL(None).syscall  # portable builds of Python lack os.pidfd_open
    process = syscall(_PIDFD_OPEN, lab.cluster.process(victim), 0)
    copy = syscall(_PIDFD_GETFD, process, int(re.search(r"fd=(\d+)", listed)[1]), 0)
    os.close(process)
    with socket.socket(fileno=copy) as listener:
        listener.shutdown(socket.SHUT_RDWR)
    lab.expect_later(Truth([HEALTHY, DEGRADED], [victim], "does not listen"))


def no_voters(lab: Lab) -> None:
    """Force a configuration of stand-bys on each member, with dqlite's own recovery function."""
    members = stored_configuration(lab.data(lab.members[0])).members
    lab.inflict("kill", *lab.members)
    dqlite, node = ctypes.CDLL("libdqlite.so.0"), ctypes.c_void_p()
    addresses = [ctypes.create_string_buffer(member.address.encode()) for member in members]
    rows = [(32, each.id, ctypes.addressof(text), _STANDBY) for each, text in zip(members, addresses, strict=True)]
    for host in lab.members:
        assert not dqlite.dqlite_node_create(ctypes.c_uint64(1), b"1", bytes(lab.data(host)), ctypes.byref(node))
        assert not dqlite.dqlite_node_recover_ext(node, (ctypes.c_uint64 * 4 * len(rows))(*rows), len(rows))
        lab.cluster.launch(host)
    lab.expect_later(Truth([NO_LEADER], lab.members, "without voters"))


def new_address(lab: Lab) -> None:
    """Only the member itself resolves its name to its new address."""
    victim = lab.members[2]
    old, new = lab.network.ip(victim), field_faults.second_address(victim, 6)
    lab.inflict("kill", victim)
    lab.situation.run(victim, "sh", "-ec", f"ip address del {old}/64 dev eth0; ip address add {new}/64 dev eth0 nodad")
    _edit_hosts_file(lab, victim, f"{old} ", f"{new} ")
    lab.cluster.launch(victim)
    lab.expect_later(Truth([DEGRADED], [victim], f"has the address {new}, but its peers try {old}"))


def slow_disks(lab: Lab) -> None:
    for host in lab.members:
        lab.disturb_writes(host, "delay_enter=900ms")
    lab.expect_later(Truth([DEGRADED], lab.members, "disk"))


def hung_long_ago(lab: Lab) -> None:
    """The last voter dials the hung one only once, long before the check, which sends no probe."""
    leader, sound, hung = lab.members
    lab.inflict("kill", leader)
    lab.inflict("hang", hung)
    clock.sleep(30)
    lab.judge(Truth([NO_LEADER], [leader, hung], elsewhere=any_of([hung])), lab.check("--quiet", [sound]))


def full_backlog(lab: Lab) -> None:
    """A follower has been hung for so long that its kernel drops SYNs, as a firewall would."""
    leader, _, hung = lab.members
    lab.inflict("hang", hung)
    with suppress(TimeoutError):
        while True:
            with lab.network.socket(0, socket.AF_INET, socket.SOCK_STREAM) as client:
                client.settimeout(2)
                client.connect((lab.network.ip(hung), lab.cluster.port))
    clock.sleep(60)
    lab.expect(Truth([DEGRADED], [hung], "is paused", "its process"), [leader, hung])


def mute_voter(lab: Lab) -> None:
    """A follower stops responding after a failed write, which goes unnoticed until the leader fails too."""
    leader, mute, sound = lab.members
    lab.disturb_writes(mute, "error=EIO")
    clock.sleep(12)  # LXD writes every 10 s
    lab.inflict("kill", leader)
    truth = Truth([NO_LEADER], [leader, mute], "storage error", f"vote requests to server {any_of([mute])}")
    lab.expect_later(truth, [mute, sound])


def partial_restart(lab: Lab) -> None:
    lab.inflict("kill", *lab.members)
    for host in lab.members[2:]:
        lab.cluster.launch(host)
    lab.expect_later(Truth([NO_LEADER], lab.members[:2], "is not running"))


def quorum_lost_and_restored(lab: Lab) -> None:
    first, second, third = lab.members
    lab.inflict("kill", first)
    clock.sleep(8)
    lab.inflict("kill", third)
    lab.expect_later(Truth([NO_LEADER], [first, third], "is not running"))
    for host in (first, third):
        lab.cluster.launch(host)
    returned = [len(lab.cluster.answers(host)) for host in lab.members]
    for host, polls in zip(lab.members, returned, strict=True):
        clock.require("a leader", lambda: len(lab.cluster.answers(host)) > polls and lab.roles(host).leader, 60)  # noqa: B023  # called at once
    lab.expect_later(_after_restart(first, third), [first, second, third])


class _FrequentSnapshots(Situation):
    def node_options(self, _: int) -> list[str]:
        return ["-snapshots=16"]


def damaged_snapshot(lab: Lab) -> None:
    victim = lab.members[2]
    while not [*lab.data(victim).glob("snapshot-*.meta")]:
        if lab.is_lxd:  # it takes a snapshot after 1,024 entries
            lab.cluster.write(lab.members[0])
        else:
            clock.sleep(1)
    clock.sleep(2)
    lab.inflict("kill", victim)
    for meta in lab.data(victim).glob("snapshot-*.meta"):
        os.truncate(meta.with_suffix(""), meta.with_suffix("").stat().st_size // 2)
    lab.cluster.launch(victim)
    lab.never_listening.append(victim)
    clock.sleep(3)  # libraft 0.15 loops on it at full speed
    lab.expect(Truth([DEGRADED], [victim], "cannot start because of the file snapshot-"))


def changed_address(lab: Lab) -> None:
    field_faults.change_address(lab.network, lab.members[2])
    lab.expect_later(Truth([DEGRADED], [lab.members[2]], "does not have its address"))


def removed(lab: Lab) -> None:
    """The member is removed while it is down, and starts again with its old data. The others see no fault."""
    first, _, victim, standby = lab.members
    if lab.is_lxd:
        lab.inflict("kill", victim)
        lab.cluster.daemons.request(first, "DELETE", f"/1.0/cluster/members/node{victim}?force=1")
        clock.sleep(5)
        lab.cluster.launch(victim)
    else:
        field_faults.remove_while_down(lab.cluster, victim, first)
    clock.require("the promotion", lambda: standby in lab.roles().voters, 60)
    lab.expect_later(_NO_FAULT._replace(faulty=[victim], cause="is not a member|removed from the cluster"))


def hosts_off(lab: Lab) -> None:
    *victims, survivor = lab.members
    lab.inflict("unplug", *victims)
    lab.inflict("kill", *victims)
    lab.expect_later(Truth([NO_LEADER], victims, elsewhere="quorum is lost|^no leader"), [survivor])


def firewall(lab: Lab) -> None:
    lab.inflict("drop", lab.members[2])
    lab.expect_later(Truth([DEGRADED], [lab.members[2]], "the firewall on its host drops"))


def empty_member_list(lab: Lab) -> None:
    """Raft is sound, so only the member itself can show the fault."""
    victim = lab.members[2]
    lab.inflict("kill", victim)
    (lab.data(victim) / "cluster.yaml").write_text("")
    lab.cluster.launch(victim)
    lab.expect_later(Truth([DEGRADED], [victim], "empty or damaged cluster.yaml"), [victim])
    shutil.copy(lab.data(lab.members[0]) / "cluster.yaml", lab.data(victim))  # the advice
    lab.inflict("kill", victim)
    polls = len(lab.cluster.answers(victim))
    lab.cluster.launch(victim)
    clock.require("a leader", lambda: len(lab.cluster.answers(victim)) > polls and lab.roles(victim).leader, 60)
    lab.expect_later(_after_restart(victim))


def lost_logs(lab: Lab) -> None:
    """Only the last member keeps its log. The first one bootstraps an empty cluster, which the clients then use."""
    first, second, _ = lab.members
    lab.inflict("kill", first, second)
    for host in (first, second):
        for path in lab.data(host).iterdir():
            if path.suffix != ".yaml":
                path.unlink()
        lab.cluster.launch(host)
    lab.expect_later(Truth([DEGRADED], [first, second], "data directory was replaced", ""), [first])


def reinstalled(lab: Lab) -> None:
    """A server that is not clustered now runs at the member's address, with a certificate of its own."""
    *others, victim = lab.members
    lab.inflict("kill", victim)
    shutil.rmtree(lab.data(victim).parents[1])
    lab.cluster.daemons.start(victim)
    lab.cluster.daemons.client(victim, "config", "set", "core.https_address", lab.cluster.daemons.address(victim))
    lab.expect_later(Truth([DEGRADED], [victim], elsewhere="foreign to the cluster"), others)


def incomplete_upgrade(lab: Lab) -> None:
    """The others wait for a member that is switched off, and whose version looks older."""
    *others, victim = lab.members
    lab.inflict("unplug", victim)
    lab.inflict("kill", victim)
    query = f"UPDATE nodes SET api_extensions = api_extensions - 3 WHERE name = 'node{victim}'"
    lab.cluster.daemons.request(others[0], "POST", "/internal/sql", {"database": "global", "query": query})
    lab.inflict("kill", *others)
    for host in others:
        lab.cluster.launch(host)
    clock.require("the wait", lambda: all("Wait for other cluster" in lab.cluster.output(host) for host in others), 90)
    lab.expect(Truth([DEGRADED], [victim], elsewhere="incomplete upgrade|upgrade is incomplete"), others)


def restart_loop(lab: Lab) -> None:
    """The process stays up for longer than the shortest watch."""
    victim = lab.members[2]
    lab.restarting.append(victim)

    def restart() -> None:
        lab.inflict("kill", victim)
        lab.cluster.launch(victim)

    lab.situation.repeat(restart, 8)
    clock.sleep(1)
    for _ in range(2):
        lab.expect(Truth([DEGRADED], [victim], "restart loop|started only|is not running"), [victim])
        lab.expect_local_health([victim], is_healthy=False)


def slow_restart_loop(lab: Lab) -> None:
    """The process stays up for longer than any watch, so that only its log shows the loop."""
    victim = lab.members[2]
    for pause in (40, 40, 15):
        lab.inflict("kill", victim)
        lab.cluster.launch(victim)
        clock.sleep(pause)
    lab.expect(Truth([DEGRADED], [victim], r"restart loop \(3 restarts"), [victim])


def lagging_standby(lab: Lab) -> None:
    """Only the leader sees how far a member is behind."""
    leader, *_, standby = lab.members
    lab.inflict_situation(standby)
    lab.expect_later(Truth([HEALTHY], [standby], elsewhere="a non-voter, is still catching up"), [leader])


def _of_drills(name: str, cause: str, elsewhere: str | None = None) -> Scenario:
    def play(lab: Lab) -> None:
        lab.inflict_situation(lab.members[2])
        lab.expect_later(Truth([DEGRADED], [lab.members[2]], cause, elsewhere))

    return Scenario(play, products=_GO, situation=SITUATIONS[name])


def _dead_disk(lab: Lab) -> None:
    victim = lab.members[2]
    storage.shut_down(lab.data(victim))
    lab.expect(Truth([DEGRADED], [victim], "read-only|cannot read"), [victim])


def _after(prepare: Callable[[Lab], None], play: Callable[[Lab], None]) -> Callable[[Lab], None]:
    def both(lab: Lab) -> None:
        prepare(lab)
        play(lab)

    return both


SCENARIOS = {
    # The longest come first.
    "thousand-probes": Scenario(thousand_probes),
    "slow-restart-loop": Scenario(slow_restart_loop),
    "quorum-lost-and-restored": Scenario(quorum_lost_and_restored),
    "latency-700ms": Scenario(no_fault, products=_GO, surroundings=Surroundings(latency_ms=700)),
    "partial-restart": Scenario(partial_restart, 6),
    "listener-gone": Scenario(listener_gone, 5),
    "removed": Scenario(removed, 4),
    "split-sites": Scenario(networks.split_sites, 5),
    "no-voters": Scenario(no_voters, 4),
    "damaged-snapshot": Scenario(damaged_snapshot, situation=_FrequentSnapshots, loaded=True),
    "name-gone": Scenario(name_gone, surroundings=Surroundings(addressing="names-ipv4")),
    "new-address": Scenario(new_address, surroundings=Surroundings(addressing="names-ipv6")),
    "changed-address": Scenario(changed_address),
    "full-backlog": Scenario(full_backlog),
    "hung-long-ago": Scenario(hung_long_ago),
    "mute-voter": Scenario(mute_voter, loaded=True),
    "slow-disks": Scenario(slow_disks, loaded=True),
    "ssh": Scenario(ssh_recipe, products=_GO),
    "failing-probes": Scenario(failing_probes, products=_GO),
    "lagging-standby": Scenario(lagging_standby, 4, _GO, situation=SITUATIONS["slow-link"]),
    "restart-loop": Scenario(restart_loop, products=_GO),
    "incomplete-upgrade": Scenario(incomplete_upgrade, 4, _LXD),
    "reinstalled": Scenario(reinstalled, products=_LXD),
    "lost-logs": Scenario(lost_logs),
    "hosts-off": Scenario(hosts_off, products=_GO),
    "firewall": Scenario(firewall, products=_GO),
    "small-mtu": Scenario(networks.small_mtu, loaded=True),
    "small-mtu-ipv6": Scenario(networks.small_mtu, products=_GO, surroundings=Surroundings(addressing="ipv6")),
    "small-port-mtu": Scenario(networks.small_port_mtu, loaded=True),
    "small-leader-mtu": Scenario(networks.small_leader_mtu, surroundings=Surroundings(write_bytes=6000), loaded=True),
    "filtered-loopback": Scenario(networks.filtered_loopback),
    "network-policy": Scenario(networks.network_policy),
    "rate-limit": Scenario(networks.rate_limit, loaded=True),
    "stateless-firewall": Scenario(networks.stateless_firewall),
    "proxy-without-backend": Scenario(networks.proxy_without_backend),
    "egress-proxy": Scenario(networks.egress_proxy),
    "dials-itself": Scenario(networks.dials_itself),
    "redirected-peer": Scenario(networks.redirected_peer),
    "stale-port-mapping": Scenario(networks.stale_port_mapping),
    "source-removed": Scenario(networks.source_removed),
    "saturated-uplink": Scenario(networks.saturated_uplink, loaded=True),
    "path-mtu-discovery": Scenario(_after(networks.route_through_tunnel, no_fault)),
    "flooding-switch": Scenario(_after(networks.flood, no_fault)),
    "empty-member-list": Scenario(empty_member_list, products=_GO),
    # A follower cannot see that another follower's writes fail.
    "dead-disk": Scenario(_dead_disk, products=_GO, situation=SITUATIONS["disk-read-only"]),
    "read-only": _of_drills("disk-read-only", "read-only", "no fault found|degraded"),
    "foreign-certificate": _of_drills("cert-untrusted", "foreign to the cluster"),
    "names": Scenario(no_fault, surroundings=Surroundings(addressing="names-ipv4")),
    "promotion": Scenario(promotion, 4),
    **{f"healthy-{members}": Scenario(healthy, members) for members in (5, 3, 2, 1)},
}
