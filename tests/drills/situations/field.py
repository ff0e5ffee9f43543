"""Causes from public trackers that lie in addressing, routing, load and membership.

Each docstring gives the report, the truth and the wanted output. Where a report gives no mechanism, a plausible one was
chosen. `field_faults.py` has the mechanisms.
"""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

from tests.drills.situation import Impact, Situation
from tests.drills.situations import field_faults as faults

if TYPE_CHECKING:
    from tests.drills.scene import Scene
    from tests.drills.truth import Fault

_CUT_OFF = "server_unresponsive vain_candidate peers_down no_leader failed_connections broken_connections unseen_voters"
"""True of a member that runs and gets no heartbeats."""
_LEAST_POLLS = 10


class _Field(Situation):
    def _lost_its_leader(self, fault: Fault) -> str:
        polls = [answer for answer in self.cluster.answers(self.victim) if answer.time > fault.start]
        lost = sum(answer.leader is None for answer in polls)
        if lost < _LEAST_POLLS or self.cluster.process(self.victim) is None:
            raise OSError(f"member {self.victim} kept its leader, or exited")
        return f"member {self.victim} runs, and knew no leader in {lost} of {len(polls)} polls"

    def _kept_working(self, fault: Fault) -> str:
        hosts = self.cluster.network.hosts
        leaders = {
            answer.leader for host in hosts for answer in self.cluster.answers(host) if answer.time > fault.start
        }
        writes = [write.succeeded for host in hosts for write in self.cluster.writes(host) if write.time > fault.start]
        if leaders != {self.leader} or not any(writes):
            raise OSError(f"the cluster was disturbed: its leaders were {leaders}")
        return f"member {self.leader} stayed the leader, and {sum(writes)} of {len(writes)} writes succeeded"


def _on_the_wire_at_either_end(scene: Scene, fault: Fault) -> bool:
    is_at_victim = scene.view.member in fault.victims
    return scene.sees_wire and (scene.lasts(fault) if is_at_victim else Situation.is_evident(scene, fault))


class _Routing(_Field):
    """A healthy cluster in an unusual network. Wanted: no warning, and `healthy` at the leader."""

    needs_bridge = True
    impact = Impact.NONE

    def before_start(self, host: int) -> None:
        if host == self.plan.join_order[0]:
            for member in self.plan.join_order:
                self.cluster.network.add(member)
            self._route()

    def _route(self) -> None:
        raise NotImplementedError

    def confirm(self, fault: Fault) -> str:
        return self._kept_working(fault)


class SecondAddress(_Routing):
    """microk8s 3669: hosts have two addresses. One, two or all connect from another than the one they listen at."""

    name = "second-address"

    def _route(self) -> None:
        for host in self.chance.sample(self.plan.join_order, self.chance.randint(1, self.plan.members)):
            faults.connect_from_second_address(self.cluster.network, host)


class Masquerade(_Routing):
    """microk8s 62 and 87: a NAT rule makes every connection between members come from the address of their bridge."""

    name = "masquerade"

    def _route(self) -> None:
        faults.masquerade(self.cluster.network)


class AsymmetricRoute(_Routing):
    """microk8s 3669: a follower has two routes, and sends on another interface than the one that is captured."""

    name = "asymmetric-route"

    def _route(self) -> None:
        faults.send_through_second_interface(self.cluster.network, self.plan.join_order[1])


class _AddressFault(_Field):
    """Works with every product and in all surroundings, so the kernels confirm it instead of the servers' logs."""

    needs_bridge = True
    products = ("go-tls", "go-clear", "lxd", "incus")
    is_on_link = True
    implicates_peers = False


class AddressChanged(_AddressFault):
    """microk8s 2689, lxd 10818: a follower's host gets a new address, and the configuration keeps the old one.

    The follower runs, and asks for votes from the new address. Wanted: it has moved, and is no fourth member.
    """

    name = "address-changed"
    naming = "server_moved"
    symptoms = f"server_gone {_CUT_OFF}"

    def inflict(self) -> None:
        faults.change_address(self.cluster.network, self.victim)

    def confirm(self, fault: Fault) -> str:
        network = self.cluster.network
        entry = faults.neighbour(network, self.leader, self.victim)
        if network.mac(self.victim) in entry and "REACHABLE" in entry:
            raise OSError(f"member {self.victim} still responds at its address")
        return f"the neighbour table of member {self.leader} has {entry!r}"


class VirtualAddress(AddressChanged):
    """microk8s-cluster-agent 27: a follower has joined with a virtual IP address, which fails over to another member.

    That host refuses the connections. Wanted: the address has moved to another host; the follower is not down.
    """

    name = "virtual-address"
    naming = "address_conflict server_moved"
    symptoms = _CUT_OFF

    def inflict(self) -> None:
        successor = next(host for host in self.cluster.network.hosts if host not in (self.victim, self.leader))
        faults.move_virtual_address(self.cluster.network, self.victim, successor)


class DuplicateAddress(_AddressFault):
    """lxd 15117: a copy of a virtual machine has the address of a follower, and resets the connections that it gets.

    Wanted: two hosts claim the address, with their MAC addresses. The follower is neither down nor restarting.
    """

    name = "duplicate-address"
    naming = "address_conflict"
    symptoms = f"connections_lost retransmissions lost_one_way {_CUT_OFF}"
    impact = Impact.INTERMITTENT

    def inflict(self) -> None:
        self.repeat(faults.duplicate_address(self.cluster.network, self.victim), 9)

    def confirm(self, fault: Fault) -> str:
        if not (resets := faults.resets_by_the_hub(self.cluster.network)):
            raise OSError("the copy received no traffic")
        return f"the copy sent {resets} resets"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return _on_the_wire_at_either_end(scene, fault)


class StateLost(_Field):
    """lxd 9416: established connections die silently, here because a firewall or NAT has lost their state.

    New connections work, so the follower is back when TCP_USER_TIMEOUT expires. Wanted: a firewall drops established
    connections. The host is neither unreachable nor partitioned.
    """

    name = "state-lost"
    seconds = 31
    naming = "connections_dropped firewall"
    symptoms = f"lost_one_way connections_lost {_CUT_OFF}"
    is_on_link = True

    def inflict(self) -> None:
        faults.forget_connections(self.cluster.network, self.victim, self.cluster.port)

    def confirm(self, fault: Fault) -> str:
        return f"{self._lost_its_leader(fault)}; {self.logged(self.victim, 'connection timed out')}"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return scene.sees_start(fault) and _on_the_wire_at_either_end(scene, fault)


class ListenerClosed(_Field):
    """lxd 11237: a member no longer listens, while its established connections work. The leader keeps probing it.

    Wanted: it runs and refuses new connections. It is not down.
    """

    name = "listener-closed"
    naming = "not_listening failed_connections"
    impact = Impact.NONE

    def inflict(self) -> None:
        faults.refuse_new_connections(self.cluster.network, self.victim, self.cluster.port)
        self.repeat(self._probe, 3)

    def _probe(self) -> int:
        with self.cluster.network.socket(self.leader, socket.AF_INET) as probe:
            return probe.connect_ex((self.cluster.network.ip(self.victim), self.cluster.port))

    def confirm(self, fault: Fault) -> str:
        return self._kept_working(fault)

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return _on_the_wire_at_either_end(scene, fault)


class Distant(_Field):
    """lxd 8714, incus 3187: one member is in another region, 120 ms away. Wanted: the round-trip time, not a disk."""

    name = "distant"
    needs_bridge = True
    whom = ("leader", "follower")
    is_switched = True
    naming = "slow_network distant_servers"
    symptoms = "slow_follower"
    impact = Impact.NONE
    is_on_link = True
    may_be_healthy = True

    def inflict(self) -> None:
        faults.delay(self.cluster.network, self.victim)
        self._measured = ""
        self.repeat(self._measure, 2)

    def _measure(self) -> None:
        """The switch stops delaying when the captures end, and the kernel's average then falls within a second."""
        self._measured = faults.longest_round_trip(self.cluster.network, self.leader, 0.1)

    def confirm(self, fault: Fault) -> str:
        if not self._measured:
            raise OSError("the round-trip time stayed below 100 ms")
        return f"{self._kept_working(fault)}; {self._measured}"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return _on_the_wire_at_either_end(scene, fault)


class Saturated(_Field):
    """lxd 9861: heartbeats fail while an instance is moved. Here a transfer fills the queue of a follower's link.

    Wanted: the network to it is slow. Its process and its disk are not to blame.
    """

    name = "saturated"
    needs_bridge = True
    naming = "slow_network"
    symptoms = "slow_follower lagging_follower retransmissions server_unresponsive"
    impact = Impact.INTERMITTENT
    is_on_link = True
    may_be_healthy = True

    def inflict(self) -> None:
        self.repeat(self.cleanup.enter_context(faults.bulk_transfer(self.cluster.network, self.victim)), 0.1)

    def confirm(self, fault: Fault) -> str:
        return faults.longest_round_trip(self.cluster.network, self.leader, 0.3)

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        """The queue lies before the victim's interface, where its ACKs follow at once."""
        return scene.sees_wire and super().is_evident(scene, fault)


class Starved(_Field):
    """microk8s 3227 and 3859: a follower's process gets too little CPU time, and runs only in short slices.

    Wanted: its process keeps stalling, while its host responds.
    """

    name = "starved"
    naming = "server_stalls slow_follower silent_follower"
    symptoms = "server_unresponsive lagging_follower"
    impact = Impact.INTERMITTENT

    def inflict(self) -> None:
        process = self.cluster.process(self.victim)
        self.repeat(lambda: faults.suspend(process, self.chance.uniform(0.6, 2.4)), 0.08)

    def confirm(self, fault: Fault) -> str:
        polls = [answer.time for answer in self.cluster.answers(self.victim) if answer.time > fault.start]
        rate = len(polls) / (polls[-1] - polls[0])
        if rate > 1.5:
            raise OSError(f"member {self.victim} was not starved")
        return f"member {self.victim} polled itself {rate:.1f} times a second instead of twice"


class Reinstalled(_Field):
    """microk8s 2212, charm-microk8s 139: a follower is rebuilt at the same address without being removed first.

    It has a new id and cannot join, yet responds to the leader. Wanted: the member was replaced, and does not count.
    """

    name = "reinstalled"
    naming = "lost_entries"
    symptoms = f"empty_log slow_catch_up lagging_follower {_CUT_OFF}"
    exits = True

    def inflict(self) -> None:
        faults.reinstall(self.cluster, self.victim)

    def confirm(self, fault: Fault) -> str:
        info = (self.cluster.servers[self.victim].folder / "data" / "info.yaml").read_text()
        fault.new_id = int(info.partition("ID:")[2].split()[0])
        return self._lost_its_leader(fault)

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        """Only a handshake has the new id."""
        return scene.sees_process and scene.sees_start(fault) and super().is_evident(scene, fault)


class Removed(_Field):
    """lxd 5434, microk8s 1220: a voter is removed by force while it is down, and is then started with its old data.

    It asks for votes forever. Wanted: a former member still runs. It is not missing, and no firewall is to blame.
    """

    name = "removed"
    sizes = (4,)
    naming = "former_member vain_candidate"
    symptoms = "unsteady_voter"
    exits = True
    may_be_healthy = True

    def inflict(self) -> None:
        faults.remove_while_down(self.cluster, self.victim, self.leader)

    def confirm(self, fault: Fault) -> str:
        if self.victim in self.cluster.answers(self.leader)[-1].voters:
            raise OSError(f"member {self.victim} is still a voter")
        return f"the leader no longer lists it; {self._lost_its_leader(fault)}"
