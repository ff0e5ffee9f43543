"""The scenarios in which the network between the servers is at fault, or hides the fault."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.soak.hosts.lab import DEGRADED, HEALTHY, NO_LEADER, Truth, any_of
from tests.support.rig.network import BRIDGE, EDGE

if TYPE_CHECKING:
    from tests.soak.hosts.lab import Lab

_HUB, _PROXY_PORT = 0, 3128
_SO_SNDBUFFORCE, _DISCARD_PORT = 32, 9
_BLACK_HOLE = "full-sized packets from .* are lost"
_REDIRECTED = "a NAT rule on the host of .* redirects"


def _shell(lab: Lab, host: int, script: str) -> None:
    lab.situation.run(host, "sh", "-ec", script)


def _send_single_segments(lab: Lab) -> None:
    """Virtual links pass a batch of segments whatever their MTU, unlike a physical network."""
    for host in lab.members:
        _shell(lab, host, f"ip link set {EDGE} gso_max_segs 1")


def small_mtu(lab: Lab) -> None:
    """An overlay network silently drops the packets of more than 1,400 bytes between all members."""
    _send_single_segments(lab)
    for host in lab.members:
        lab.network.firewall(host, "-i", EDGE, "-m", "length", "--length", "1401:65535", "-j", "DROP")
    lab.expect_later(Truth([DEGRADED, NO_LEADER], lab.members, _BLACK_HOLE))


def small_port_mtu(lab: Lab) -> None:
    """The other end of a follower's virtual link has a smaller MTU."""
    _send_single_segments(lab)
    _shell(lab, _HUB, f"ip link set {lab.network.port(lab.members[2])} mtu 1400")
    lab.expect_later(Truth([DEGRADED], [lab.members[2]], _BLACK_HOLE, _BLACK_HOLE))


def small_leader_mtu(lab: Lab) -> None:
    """Only the large packets for the leader are lost. Raft works, but the other members cannot write."""
    leader = lab.members[0]
    _send_single_segments(lab)
    _shell(lab, _HUB, f"tc qdisc add dev {lab.network.port(leader)} root tbf rate 1gbit burst 1400 limit 1000000")
    clock.sleep(20)
    lab.judge(Truth([DEGRADED], [leader], "large packets from .* are lost"), lab.check("--quiet", [leader]))


def flood(lab: Lab) -> None:
    """The switch learns no MAC address, so each member also receives the others' packets. That is no fault."""
    _shell(lab, _HUB, f"ip link set {BRIDGE} type bridge ageing_time 0")


def route_through_tunnel(lab: Lab) -> None:
    """Route all traffic through the hub, which forwards at most 1,400 bytes and says so. That is no fault."""
    _send_single_segments(lab)
    settings = "ip_forward=1", "ip_forward_use_pmtu=1", "conf.all.send_redirects=0", f"conf.{BRIDGE}.send_redirects=0"
    lab.situation.run(_HUB, "sysctl", "-w", *(f"net.ipv4.{setting}" for setting in settings))
    for host in lab.members:
        _shell(lab, _HUB, f"ip route add {lab.network.ip(host)} dev {BRIDGE} mtu lock 1400")
    for host in lab.members:
        for peer in {*lab.members} - {host}:
            _shell(lab, host, f"ip route add {lab.network.ip(peer)} via {lab.network.ip(_HUB)}")


def split_sites(lab: Lab) -> None:
    """A voter and both stand-bys lose the link to the other two voters, which keep their leader."""
    minority = lab.members[2:]
    lab.network.split(minority)
    clock.sleep(30)
    lab.expect_later(Truth([DEGRADED], minority, "force no recovery"), [*minority[:2], lab.members[0]])


def stateless_firewall(lab: Lab) -> None:
    """A follower's firewall opens the cluster's port, but drops the responses to its own connections."""
    victim = lab.members[2]
    lab.network.firewall(victim, "-i", EDGE, "-p", "tcp", "!", "--dport", str(lab.cluster.port), "-j", "DROP")
    lab.expect_later(Truth([DEGRADED], [victim], "the firewall on its host drops"), [victim, lab.members[0]])


def rate_limit(lab: Lab) -> None:
    """A follower's firewall admits three segments per second, so that a few of its connections succeed."""
    victim, inbound = lab.members[2], ("-i", EDGE, "-p", "tcp")
    lab.network.firewall(victim, *inbound, "-m", "limit", "--limit", "3/s", "--limit-burst", "3", "-j", "ACCEPT")
    lab.network.firewall(victim, *inbound, "-j", "DROP")
    lab.expect_later(Truth([DEGRADED], [victim], "the firewall on its host drops"), [victim, lab.members[0]])


def network_policy(lab: Lab) -> None:
    """A tc filter, such as a CNI plugin installs, drops the TCP segments that arrive at a follower."""
    victim, drops_tcp = lab.members[2], "4,48 0 0 23,21 0 1 6,6 0 0 2,6 0 0 0"
    _shell(
        lab, victim, f"tc qdisc add dev {EDGE} clsact; tc filter add dev {EDGE} ingress bpf da bytecode '{drops_tcp}'"
    )
    lab.expect_later(Truth([DEGRADED], [victim], "a tc filter on its host"))


def filtered_loopback(lab: Lab) -> None:
    """The leader's firewall admits its peers, but not its own application."""
    leader = lab.members[0]
    lab.network.firewall(leader, "-i", "lo", "-j", "DROP")
    lab.expect_later(Truth([DEGRADED], [leader], "from its own host, because the firewall"), [leader])


def _close_connections(lab: Lab, host: int, port: int) -> None:
    """Listen like a proxy whose backend is down."""
    listener = lab.situation.cleanup.enter_context(lab.network.socket(host))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((lab.network.ip(host), port))
    listener.listen()
    listener.settimeout(0.1)

    def close_one() -> None:
        with suppress(TimeoutError):
            listener.accept()[0].close()

    lab.situation.repeat(close_one, 0)


def _redirect_peers(lab: Lab, host: int, port: int) -> None:
    """Lead a member's new connections to a port of its own host, and end the existing ones."""
    own, match = lab.network.ip(host), f"-p tcp --dport {lab.cluster.port}"
    _shell(lab, host, f"iptables -t nat -A OUTPUT {match} ! -d {own} -j DNAT --to-destination {own}:{port}")
    _shell(lab, host, f"ss -K dport = {lab.cluster.port}")


def proxy_without_backend(lab: Lab) -> None:
    """The leader must name the address without a probe."""
    leader, _, victim = lab.members
    lab.inflict("kill", victim)
    clock.sleep(1)
    _close_connections(lab, victim, lab.cluster.port)
    clock.sleep(5)
    lab.judge(Truth([DEGRADED], [victim], elsewhere="closed without a handshake"), lab.check("--quiet", [leader]))


def egress_proxy(lab: Lab) -> None:
    """A transparent proxy on a follower's host closes its connections, which must implicate none of its peers."""
    leader, _, victim = lab.members
    _close_connections(lab, victim, _PROXY_PORT)
    _redirect_peers(lab, victim, _PROXY_PORT)
    lab.expect_later(Truth([DEGRADED], [victim], f"NAT rule on server {any_of([victim])}"), [victim, leader])


def dials_itself(lab: Lab) -> None:
    leader, _, victim = lab.members
    _redirect_peers(lab, victim, lab.cluster.port)
    lab.expect_later(Truth([DEGRADED], [victim], _REDIRECTED), [victim, leader])


def redirected_peer(lab: Lab) -> None:
    """The leader's host leads the connections for one follower to the other, which must implicate neither."""
    leader, reached, dialled = lab.members
    match, target = f"-d {lab.network.ip(dialled)}", lab.network.ip(reached)
    _shell(lab, leader, f"iptables -t nat -A OUTPUT -p tcp {match} -j DNAT --to-destination {target}")
    _shell(lab, leader, f"ss -K dport = {lab.cluster.port}")
    lab.expect_later(Truth([DEGRADED], [leader], _REDIRECTED), [leader])


def stale_port_mapping(lab: Lab) -> None:
    """A follower's host still forwards the cluster's port to a container that is gone."""
    victim, port = lab.members[2], lab.cluster.port
    _shell(lab, victim, f"iptables -t nat -A PREROUTING -p tcp --dport {port} -j DNAT --to-destination 172.17.0.2")
    _shell(lab, victim, "ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0")
    _shell(lab, victim, "sysctl -w net.ipv4.ip_forward=1; ss -K state established")
    lab.expect_later(Truth([DEGRADED], [victim], _REDIRECTED), [victim, lab.members[0]])


def source_removed(lab: Lab) -> None:
    """A follower connects from a virtual address, which then leaves its host. The advice restores it."""
    leader, _, victim = lab.members
    source = lab.network.ip(91)
    route = f"ip route add {lab.network.ip(leader)} dev {EDGE} src {source}"
    _shell(lab, victim, f"ip address add {source}/32 dev {EDGE}; {route}; ss -K state established")
    clock.sleep(15)
    _shell(lab, victim, f"ip address del {source}/32 dev {EDGE}")
    lab.expect_later(Truth([DEGRADED], [victim], "which its host no longer has"), [victim])
    _shell(lab, victim, f"ss -K src {source}/32")
    lab.expect_later(Truth([HEALTHY], elsewhere="^healthy", excused=[victim]), [leader])


def saturated_uplink(lab: Lab) -> None:
    """A backup keeps the queue of the leader's shaped interface full, which delays each packet by 1.5 s."""
    leader = lab.members[0]
    _shell(lab, leader, f"tc qdisc add dev {EDGE} root tbf rate 2mbit burst {lab.network.burst_bytes} latency 1500ms")
    sender = lab.situation.cleanup.enter_context(lab.network.socket(leader, socket.AF_INET, socket.SOCK_DGRAM))
    sender.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, 4 << 20)

    def send(datagrams: int = 19) -> None:
        for _ in range(datagrams):
            sender.sendto(bytes(1400), socket.MSG_DONTWAIT, (lab.network.ip(_HUB), _DISCARD_PORT))

    send(190)
    lab.situation.repeat(send, 0.1)
    lab.expect_later(Truth([DEGRADED], [leader], "packets queue up|round-trip time", "round-trip time"))
