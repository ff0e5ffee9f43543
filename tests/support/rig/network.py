"""An isolated test network: one namespace per server, joined by a bridge or by a switch that injects faults."""

from __future__ import annotations

import ctypes
import itertools
import os
import shutil
import socket
import struct
import subprocess
import sys
import threading
from array import array
from contextlib import ExitStack
from fcntl import ioctl
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from tests.support.rig import uplinks
from tests.support.rig.capturing import Capture
from tests.support.rig.needs import has_iptables
from tests.support.rig.switch import PATHS, Switch
from tests.support.rig.tuning import settings

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence
    from types import TracebackType

BRIDGE = "br0"
ASIDE = "br1"
"""The bridge for hosts that are partitioned from the others."""
EDGE = "eth0"
"""The interface in a server's namespace."""
CLONE_NEWNET = 0x40000000
SIOCETHTOOL = 0x8946
ETHTOOL_SET_TX_CHECKSUM = 0x17

Addressing = Literal[
    "ipv4", "ipv6", "names-ipv4", "names-ipv6", "subnets-ipv4", "subnets-ipv6", "cloud-ipv4", "cloud-ipv6"
]
"""How servers address each other: by IP address, by a DNS name that resolves to one, or through a router.

The router between `subnets` reports unreachable hosts with ICMP errors. That of a `cloud` sends none.
"""

_MAX_HOST = 200
_HUB_NUMBER = 254
_numbers = itertools.count(1)


class Network:
    """Hosts 1, 2, 3 and so on, which can reach each other and nothing else.

    Each is a network namespace with the interface `eth0`. The other ends, `port(1)`, `port(2)` and so on, are in the
    namespace `hub`, as ports of the bridge `br0` or of a `Switch`. Host 0 is the hub itself, which has its own address
    if there is a bridge. With a router, each host has a bridge and a subnet of its own, and the hub routes.
    """

    def __init__(self, *, switched: bool = False, seed: int = 0, addressing: Addressing = "ipv4") -> None:
        """With `switched`, join the hosts by a switch whose random choices are seeded with `seed`."""
        self.seed = seed
        self.version = 6 if addressing.endswith("ipv6") else 4
        """The IP version that the servers use. Every host has an address of both."""
        self._has_names = addressing.startswith("names")
        self._has_subnets = addressing.startswith(("subnets", "cloud"))
        self._is_router_silent = addressing.startswith("cloud")
        self._prefix = f"raft-{os.getpid()}-{next(_numbers)}"
        self.hub = f"{self._prefix}-hub"
        """The name of the namespace through which all packets pass."""
        self.switch: Switch | None = None
        """The switch that joins the hosts; None if a bridge does."""
        self.tuning = ""
        """The names of the kernel settings for the hosts that are added from now on, separated by spaces."""
        self.paths = ""
        """The name of one of `PATHS`, which needs a switch. Set it before the `with` block."""
        self.mtu = 1500
        """The MTU of the hosts that are added from now on."""
        self.is_stateful = False
        """Whether those hosts track connections, and drop invalid packets and pings, as hardened firewalls do."""
        self.device = ""
        """The kind of device that those hosts have their address on, as in `uplinks`; empty for the network card."""
        self._switched = switched
        self._hosts: list[int] = []
        self._routers: dict[int, int] = {}
        """The router of each host that is in a separate network."""
        self._undo = ExitStack()

    def __enter__(self) -> Network:
        with ExitStack() as undo:
            self._make(self.hub, undo)
            if self._switched or self.paths:
                self.switch = undo.enter_context(Switch(self.command(0), self.seed, PATHS.get(self.paths)))
            else:
                self._make_bridges()
            if self._is_router_silent:
                for program, match in (("iptables", "icmp --icmp-type"), ("ip6tables", "icmpv6 --icmpv6-type")):
                    self._run(0, program, "-A", "OUTPUT", "-p", *match.split(), "destination-unreachable", "-j", "DROP")
            self._undo = undo.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._undo.close()

    @property
    def hosts(self) -> tuple[int, ...]:
        """The numbers of the hosts."""
        return tuple(self._hosts)

    @property
    def burst_bytes(self) -> int:
        """The bucket size for a `tbf` qdisc, which drops every packet that is larger."""
        return self.mtu + 2500

    def namespace(self, host: int) -> str:
        """The name of a host's namespace, under /run/netns; 0 is the hub."""
        return f"{self._prefix}-{host}" if host else self.hub

    def command(self, host: int) -> tuple[str, ...]:
        """The command prefix that runs a program in a host's namespace; 0 is the hub."""
        return ("ip", "netns", "exec", self.namespace(host))

    @staticmethod
    def port(host: int) -> str:
        """The interface in the hub that a host is connected to."""
        return f"veth{host}"

    def ip(self, host: int, version: int | None = None) -> str:
        """The address of a host; by default the one that its server uses."""
        if host in self._routers:
            return f"10.78.{host}.{host}"
        return self._address(host if self._has_subnets else 0, host or _HUB_NUMBER, version or self.version)

    @staticmethod
    def _address(subnet: int, number: int, version: int) -> str:
        return str(ip_address(f"10.77.{subnet}.{number}" if version == 4 else f"fd77:{subnet:x}::{number:x}"))

    def dns_name(self, host: int) -> str | None:
        """The name by which a host is addressed; None in a network without names."""
        return f"node{host}.lab.test" if self._has_names else None

    def endpoint(self, host: int, port: int) -> str:
        """The address of a port, in the form that configurations have it."""
        literal = self.ip(host) if self.version == 4 else f"[{self.ip(host)}]"
        return f"{self.dns_name(host) or literal}:{port}"

    @staticmethod
    def mac(host: int) -> str:
        """The hardware address of a host."""
        return f"02:00:00:00:00:{host:02x}"

    def add(self, host: int) -> None:
        """Connect another host, 1 to 200."""
        namespace, port = self.namespace(host), self.port(host)
        self._make(namespace, self._undo)
        card = uplinks.CARD if self.device else EDGE
        mtu = self.mtu + uplinks.OVERLAY_BYTES * (self.device in uplinks.OVERLAYS)
        edge = f"name {card} {'' if self.device else f'address {self.mac(host)}'} mtu {mtu} netns {namespace}"
        routes = self._make_subnet(host) if self._has_subnets else []
        joined = self._joined(port, self._bridge(host))
        self._ip(self.hub, [f"link add {port} mtu {mtu} type veth peer {edge}", *joined, f"link set {port} up"])
        if self.device:
            self._stack(host)
        self._ip(
            namespace,
            [
                f"address add {self.ip(host, 4)}/24 dev {EDGE}",
                f"address add {self.ip(host, 6)}/64 dev {EDGE} nodad",
                f"link set {EDGE} up",
                *routes,
            ],
        )
        if tuned := settings(self.tuning, host):
            self._run(host, "sysctl", "-qw", *tuned)
        if self.is_stateful:
            self._track_connections(host)
        if self.switch is not None:
            with self.socket(host, socket.AF_INET, socket.SOCK_DGRAM) as asker:
                _disable_offload(asker, card)
            self.switch.add_port(host, port, self.mac(host))
        self._hosts.append(host)

    def add_behind(self, router: int, host: int) -> None:
        """Add a host in a separate IPv4 network, which all existing hosts reach through `router`."""
        namespace, port = self.namespace(host), self.port(host)
        gateway, network = f"10.78.{host}.254", f"10.78.{host}.0/24"
        others = [other for other in self._hosts if other not in self._routers]
        self._make(namespace, self._undo)
        self._routers[host] = router
        edge = f"name {EDGE} address {self.mac(host)} netns {namespace}"
        self._ip(
            self.namespace(router),
            [
                f"link add {port} type veth peer {edge}",
                f"address add {gateway}/24 dev {port}",
                f"link set {port} up",
            ],
        )
        self._ip(
            namespace,
            [
                f"address add {self.ip(host)}/24 dev {EDGE}",
                f"link set {EDGE} up",
                f"route add 10.77.0.0/24 via {gateway}",
            ],
        )
        self._run(router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        for other in others:
            if other != router:
                self._ip(self.namespace(other), [f"route add {network} via {self.ip(router)}"])
        self._hosts.append(host)

    def socket(self, host: int, *arguments: Any) -> socket.socket:
        """A socket in the namespace of a host, or of the hub for 0; the arguments are those of `socket.socket`."""
        return in_namespace(self.namespace(host), *arguments)

    def capture(self, path: Path, interface: str = BRIDGE, host: int = 0) -> Capture:
        """Capture with tcpdump during a `with` block, in the hub or in a host's namespace.

        The bridge sees the packets of all hosts. A switch has no such point: each port sees only its own host's
        traffic, and `any` sees each packet at both of its ports.
        """
        return Capture(path, self.command(host), interface, partial(self.socket, host))

    # Partitions

    def partition(self, group: Collection[int], how: str = "") -> None:
        """Partition a group of hosts from all others. Traffic within each side continues.

        `how` selects the method. With "drop" each host drops packets from the other side, so the hub still captures
        them. "bridge" moves the group to the bridge `br1`. "link" takes down each group member's link, which isolates
        it. By default a switch drops everything; without a switch the default is "drop", or "bridge" if iptables is
        missing.
        """
        others = [host for host in self._hosts if host not in group]
        if how == "link":
            self._ip(self.hub, [f"link set {self.port(host)} down" for host in group])
        elif how == "bridge" or (not how and self.switch is None and not has_iptables()):
            self._ip(self.hub, [line for host in group for line in self._joined(self.port(host), ASIDE)])
        else:
            cut = self._drop if how == "drop" else self.cut
            for one, other in itertools.product(group, others):
                cut(one, other)
                cut(other, one)

    def split(self, group: Collection[int]) -> None:
        """Partition a group from the others in the network itself, so that no host's firewall shows it."""
        if not self._has_subnets:
            self.partition(group, "bridge" if self.switch is None else "")
            return
        for ends in itertools.product(group, {*self._hosts} - {*group}):
            for source, destination in itertools.permutations(ends):
                self.firewall(0, "-s", self.ip(source), "-d", self.ip(destination), "-j", "DROP", chain="FORWARD")

    def cut(self, source: int, destination: int) -> None:
        """Drop all packets from one host to another, in this direction only."""
        if self.switch is None:
            self._drop(source, destination)
        else:
            self.switch.set(source, destination, cut=True)

    def _drop(self, source: int, destination: int) -> None:
        for version, program in ((4, "iptables"), (6, "ip6tables")):
            self._run(destination, program, "-A", "INPUT", "-s", self.ip(source, version), "-j", "DROP")
        if self.version == 6:  # neighbour discovery passes, as ARP does
            for kind in ("neighbour-solicitation", "neighbour-advertisement"):
                self._run(
                    destination, "ip6tables", "-I", "INPUT", "-p", "icmpv6", "--icmpv6-type", kind, "-j", "ACCEPT"
                )

    def unplug(self, host: int) -> None:
        """Make a host vanish permanently, as if switched off: it answers nothing, not even ARP.

        Its router, if it has one, resolves it again at the next packet, and so notices soon.
        """
        self._ip(self.namespace(host), [f"address flush dev {EDGE}"])
        if host in self._routers:
            self._ip(self.namespace(self._routers[host]), [f"neigh flush dev {self.port(host)}"])

    def firewall(self, host: int, *rule: str, chain: str = "INPUT") -> None:
        """Add an iptables rule to a host, such as `"-p", "tcp", "--dport", "9000", "-j", "REJECT"`."""
        self._run(host, "iptables" if self.version == 4 else "ip6tables", "-A", chain, *rule)

    def redirect(self, host: int, port: int, inside: int) -> None:
        """Redirect a host's outgoing connections to `port` to the port `inside` on its own loopback interface."""
        connections = ("-p", "tcp", "--dport", str(port), "!", "-d", self.ip(host))
        action = ("-j", "REDIRECT", "--to-ports", str(inside))
        self._run(host, "iptables", "-t", "nat", "-A", "OUTPUT", *connections, *action)

    def heal(self) -> None:
        """Undo all partitions, cuts and rules of firewalls."""
        if self.switch is not None:
            self.switch.heal()
        joined = [host for host in self._hosts if host not in self._routers]
        lines = [line for host in joined for line in self._joined(self.port(host), self._bridge(host))]
        self._ip(self.hub, lines + [f"link set {self.port(host)} up" for host in joined])
        if has_iptables():
            for program in ("iptables", "ip6tables"):
                self._run(0, program, "-F", "FORWARD")
                for host in self._hosts:
                    self._run(host, program, "-F")

    # Set-up

    def _make(self, namespace: str, undo: ExitStack) -> None:
        _run("ip", "netns", "add", namespace)
        undo.callback(_run, "ip", "netns", "delete", namespace)
        self._ip(namespace, ["link set lo up"])
        if self._has_names:
            self._make_resolver(namespace, undo)

    def _make_resolver(self, namespace: str, undo: ExitStack) -> None:
        """Resolve names through a hosts file alone. `ip netns exec` mounts these files over those in /etc."""
        folder = Path("/etc/netns", namespace)
        folder.mkdir(parents=True)
        undo.callback(shutil.rmtree, folder)
        names = "".join(f"{self.ip(host)} {self.dns_name(host)}\n" for host in range(1, _MAX_HOST + 1))
        (folder / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
        (folder / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")
        (folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")

    def _stack(self, host: int) -> None:
        """Create `EDGE` above a host's network card."""
        guest = f"{self.namespace(host)}-guest"
        self._make(guest, self._undo)
        lines = uplinks.upper_device(self.device, EDGE, host, self.mac(host), guest)
        self._ip(self.namespace(host), [*lines, f"link set {EDGE} mtu {self.mtu}"])
        if self.device == "bridge":
            self._ip(guest, [f"link set {EDGE} up"])
        elif self.device == "tun":
            daemon = subprocess.Popen([*self.command(host), sys.executable, "-I", uplinks.__file__, EDGE])
            self._undo.callback(daemon.wait)
            self._undo.callback(daemon.terminate)

    def _track_connections(self, host: int) -> None:
        """The rules are in the `mangle` table, which precedes the rules of faults and survives `heal`."""
        for program, ping in (("iptables", "icmp --icmp-type"), ("ip6tables", "icmpv6 --icmpv6-type")):
            for match in ("-m conntrack --ctstate INVALID", f"-p {ping} echo-request"):
                self._run(host, program, "-t", "mangle", "-A", "INPUT", *match.split(), "-j", "DROP")

    def _make_bridges(self) -> None:
        self._ip(self.hub, [*_new_bridge(BRIDGE, self.ip(0, 4), self.ip(0, 6)), *_new_bridge(ASIDE)])

    def _make_subnet(self, host: int) -> list[str]:
        """Make the hub a host's gateway, and return the commands that add the host's routes to the other subnets."""
        ipv4, ipv6 = (self._address(host, _HUB_NUMBER, version) for version in (4, 6))
        self._ip(self.hub, _new_bridge(self._bridge(host), ipv4, ipv6))
        self._run(0, "sh", "-c", "cd /proc/sys/net; echo 1 > ipv4/ip_forward; echo 1 > ipv6/conf/all/forwarding")
        return [f"route add 10.77.0.0/16 via {ipv4}", f"route add fd77::/16 via {ipv6}"]

    def _bridge(self, host: int) -> str:
        return f"subnet{host}" if self._has_subnets else BRIDGE

    def _joined(self, port: str, bridge: str) -> list[str]:
        return [] if self.switch is not None else [f"link set {port} master {bridge}"]

    @staticmethod
    def _ip(namespace: str, lines: Iterable[str]) -> None:
        _run("ip", "-netns", namespace, "-batch", "-", text="\n".join(lines))

    def _run(self, host: int, *command: str) -> None:
        _run(*self.command(host), *command)


def _new_bridge(name: str, *addresses: str) -> list[str]:
    lines = [f"link add {name} type bridge stp_state 0 forward_delay 0 mcast_snooping 0", f"link set {name} up"]
    return lines + [
        f"address add {ip}/64 dev {name} nodad" if ":" in ip else f"address add {ip}/24 dev {name}" for ip in addresses
    ]


def in_namespace(namespace: str, *arguments: Any) -> socket.socket:
    """Create a socket in a network namespace. It stays there, whichever thread uses it.

    A socket belongs to the namespace of the thread that creates it. A separate thread does that, so this process stays
    in its own namespace.
    """
    made: list[socket.socket | OSError] = []

    def make() -> None:
        try:
            _enter(namespace)
            made.append(socket.socket(*arguments))
        except OSError as error:
            made.append(error)

    thread = threading.Thread(target=make)
    thread.start()
    thread.join()
    if isinstance(made[0], OSError):
        raise made[0]
    return made[0]


def _enter(namespace: str) -> None:
    with Path("/run/netns", namespace).open() as file:
        library = ctypes.CDLL(None, use_errno=True)
        if library.setns(file.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), namespace)


def _disable_offload(asker: socket.socket, interface: str) -> None:
    """Make the kernel compute checksums and segment packets itself, which a user-space switch cannot do."""
    value = array("I", [ETHTOOL_SET_TX_CHECKSUM, 0])
    ioctl(asker, SIOCETHTOOL, struct.pack("16sP", interface.encode(), value.buffer_info()[0]))


def _run(*command: str, text: str | None = None) -> None:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}{_quoted(text)}")


def _quoted(text: str | None) -> str:
    return f"\n{text}" if text else ""


def namespaces(prefix: str = "raft-") -> Sequence[str]:
    """The names of the existing namespaces of such networks."""
    folder = Path("/run/netns")
    return sorted(path.name for path in folder.glob(f"{prefix}*")) if folder.exists() else []
