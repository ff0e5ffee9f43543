"""How the situations of `field.py` are brought about. Each function changes only the namespaces of one cluster."""

from __future__ import annotations

import os
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import time
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.support.paths import CERTIFICATE
from tests.support.rig.network import BRIDGE, EDGE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.drills.go_cluster import GoDrillCluster
    from tests.support.rig.network import Network

_SUBNET = "10.77.0.0/24"
_HUB = 0
_ONE_WAY_SECONDS = 0.06
_REMOVE, _EMPTY = 14, 8
"""The types of a request and of its response in dqlite's client protocol."""
_DISCARD_PORT = 9
_OVERRIDING_ADVERTISEMENT, _TARGET_MAC_OPTION = bytes.fromhex("88000000 20000000"), bytes.fromhex("0201")
"""The parts of an unsolicited neighbour advertisement (RFC 4861, 4.4). The kernel adds the checksum."""


def _run(network: Network, host: int, command: str) -> str:
    return subprocess.run([*network.command(host), *command.split()], check=True, capture_output=True, text=True).stdout


def second_address(host: int, version: int = 4) -> str:
    """An address in the cluster's subnet that no member listens at."""
    return f"10.77.0.{100 + host}" if version == 4 else f"fd77::{100 + host}"


def _add_address(network: Network, host: int, address: str, *, has_subnet: bool = False) -> None:
    subnet = {4: "/24", 6: "/64"}[network.version] if has_subnet else ""
    flags = " nodad" if network.version == 6 else ""
    _run(network, host, f"ip address add {address}{subnet} dev {BRIDGE if host == _HUB else EDGE}{flags}")


def _announce(network: Network, host: int, address: str) -> None:
    """Claim an address, as keepalived and DHCP clients do."""
    interface = BRIDGE if host == _HUB else EDGE
    with network.socket(host, socket.AF_PACKET, socket.SOCK_RAW) as raw:
        raw.bind((interface, 0))
        mac = raw.getsockname()[4]
        if network.version == 4:  # a gratuitous ARP request
            ip = socket.inet_aton(address)
            raw.send(b"\xff" * 6 + mac + struct.pack("!HHHBBH", 0x0806, 1, 0x0800, 6, 4, 1) + mac + ip + bytes(6) + ip)
            return
    with network.socket(host, socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as raw:
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        raw.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        raw.bind((address, 0))
        target = socket.inet_pton(socket.AF_INET6, address)
        raw.sendto(_OVERRIDING_ADVERTISEMENT + target + _TARGET_MAC_OPTION + mac, ("ff02::1", 0))


def connect_from_second_address(network: Network, host: int) -> None:
    """Give a host another address, which its routing table prefers as the source."""
    _run(network, host, f"ip address add {second_address(host)}/32 dev {EDGE}")
    _run(network, host, f"ip route replace {_SUBNET} dev {EDGE} src {second_address(host)}")


def masquerade(network: Network) -> None:
    """Route all traffic through the hub, which replaces each source address with its own."""
    _run(network, _HUB, "sysctl -w net.ipv4.ip_forward=1")
    _run(network, _HUB, f"sysctl -w net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.{BRIDGE}.send_redirects=0")
    _run(network, _HUB, f"iptables -t nat -A POSTROUTING -s {_SUBNET} -j MASQUERADE")
    for host in network.hosts:
        for peer in set(network.hosts) - {host}:
            _run(network, host, f"ip route add {network.ip(peer)}/32 via {network.ip(_HUB)}")


def send_through_second_interface(network: Network, host: int) -> None:
    """Add an interface to the same network, through which the host sends everything. It still receives on the first."""
    port = f"second{host}"
    _run(network, _HUB, f"ip link add {port} type veth peer name eth1 netns {network.namespace(host)}")
    _run(network, _HUB, f"ip link set {port} master {BRIDGE} up")
    _run(network, host, f"sysctl -w net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.{EDGE}.rp_filter=0")
    _run(network, host, "sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2")
    _run(network, host, f"ip address add {second_address(host)}/32 dev eth1")
    _run(network, host, "ip link set eth1 up gso_max_segs 1")
    _run(network, host, f"ip route replace {_SUBNET} dev eth1 src {network.ip(host)}")


def change_address(network: Network, host: int) -> None:
    """Replace the address of a host, as a new DHCP lease does."""
    address = second_address(host, network.version)
    _run(network, host, f"ip -{network.version} address flush dev {EDGE} scope global")
    _add_address(network, host, address, has_subnet=True)
    _announce(network, host, address)


def move_virtual_address(network: Network, host: int, successor: int) -> None:
    """Move the address at which a member listens to another member's host, as a failover of keepalived does."""
    change_address(network, host)
    _add_address(network, successor, network.ip(host))
    _announce(network, successor, network.ip(host))


def duplicate_address(network: Network, host: int) -> Callable[[], None]:
    """Give the hub the address of a member, and return a job that announces it. Peers believe the latest claim."""
    _add_address(network, _HUB, network.ip(host))
    return partial(_announce, network, _HUB, network.ip(host))


def neighbour(network: Network, host: int, peer: int) -> str:
    """A host's entry for the address of a peer in its ARP or neighbour table."""
    return _run(network, host, f"ip neighbour show {network.ip(peer)}").strip()


def resets_by_the_hub(network: Network) -> int:
    names, values = (line.split() for line in _run(network, _HUB, "grep ^Tcp: /proc/net/snmp").splitlines())
    return int(values[names.index("OutRsts")])


def forget_connections(network: Network, host: int, port: int) -> None:
    """Drop the packets of a host's established connections, and let new ones pass."""
    for line in _run(network, host, "ss -Htn state established").splitlines():
        local, remote = (end.rpartition(":")[2] for end in line.split()[2:4])
        if str(port) in (local, remote):
            network.firewall(host, "-p", "tcp", "--sport", remote, "--dport", local, "-j", "DROP")
            for peer in set(network.hosts) - {host}:
                source = ("-s", network.ip(host), "-p", "tcp", "--sport", local, "--dport", remote)
                network.firewall(peer, *source, "-j", "DROP")


def refuse_new_connections(network: Network, host: int, port: int) -> None:
    """Reset every SYN, as the kernel does once a process has closed its listening socket."""
    rule = ("-i", EDGE, "-p", "tcp", "--syn", "--dport", str(port), "-j", "REJECT", "--reject-with", "tcp-reset")
    network.firewall(host, *rule)


def delay(network: Network, host: int) -> None:
    """Delay the packets from and to a host; requires a switched network."""
    assert network.switch is not None
    for peer in set(network.hosts) - {host}:
        network.switch.set(host, peer, delay=_ONE_WAY_SECONDS)
        network.switch.set(peer, host, delay=_ONE_WAY_SECONDS)


@contextmanager
def bulk_transfer(network: Network, host: int) -> Iterator[Callable[[], None]]:
    """Limit a host's downlink, and yield a job that keeps its queue filled with a TCP transfer."""
    limit = f"tbf rate 1mbit burst {network.burst_bytes} latency 2s"
    _run(network, _HUB, f"tc qdisc add dev {network.port(host)} root {limit}")
    with network.socket(host, socket.AF_INET) as listener, network.socket(_HUB, socket.AF_INET) as sender:
        listener.bind((network.ip(host), _DISCARD_PORT))
        listener.listen()
        sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
        sender.connect(listener.getsockname())
        with listener.accept()[0] as receiver:

            def transfer() -> None:
                with suppress(BlockingIOError):
                    sender.send(bytes(1 << 16), socket.MSG_DONTWAIT)
                receiver.recv(1 << 20, socket.MSG_DONTWAIT)

            yield transfer


def longest_round_trip(network: Network, host: int, least_seconds: float) -> str:
    """Describe the longest round-trip time that a host's kernel has measured. Raises OSError if it is too short."""
    longest = max(map(float, re.findall(r" rtt:([\d.]+)", _run(network, host, "ss -Htni state established"))))
    if longest < 1000 * least_seconds:
        raise OSError(f"the round-trip time is only {longest} ms")
    return f"the kernel of member {host} measured a round-trip time of {longest:.0f} ms"


def suspend(process: int, seconds: float) -> None:
    """Keep a process from running for a while, as `cpulimit` does. Busy loops would starve the whole machine."""
    os.kill(process, signal.SIGSTOP)
    try:
        time.sleep(seconds)
    finally:
        os.kill(process, signal.SIGCONT)


def reinstall(cluster: GoDrillCluster, host: int) -> None:
    """Restart a member with empty data. It draws a new id, and cannot join because its address is taken."""
    server = cluster.servers[host]
    server.kill()
    shutil.rmtree(server.folder / "data")
    (server.folder / "data").mkdir()
    clock.sleep(3)
    cluster.launch(host)


def remove_while_down(cluster: GoDrillCluster, host: int, leader: int) -> None:
    """Kill a member, remove it from the configuration, and start it again with its old data."""
    id_, _ = cluster.identities()[host]
    cluster.servers[host].kill()
    context = ssl.create_default_context(cafile=CERTIFICATE)
    context.load_cert_chain(CERTIFICATE)
    with context.wrap_socket(cluster.network.socket(leader, socket.AF_INET), server_hostname="raft") as client:
        client.settimeout(10)
        client.connect((cluster.network.ip(leader), cluster.port))
        client.sendall(struct.pack("<QIB3xQ", 1, 1, _REMOVE, id_))
        if (response := client.recv(1024))[4] != _EMPTY:
            raise OSError(f"member {host} was not removed: {response!r}")
    clock.sleep(5)  # until the leader has closed its connections and dropped the messages that wait for them
    cluster.launch(host)
