"""What the kernel's routes and links show, in a network namespace that has no default route."""

import socket
import subprocess
import sys

import pytest

from tests.support.rig.network import EDGE, Network
from tests.support.rig.uplinks import ON_LINK, OVERLAYS
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

pytestmark = needs_clusters()

_FACTS = """
import sys
from raft_dissect.host.addresses import with_addresses
from raft_dissect.values import Member
from raft_dissect.values.host import HostFacts

members = tuple(Member(address, "voter") for address in sys.argv[1:])
facts = with_addresses(HostFacts(members, own=members[0]), None)

def numbers(addresses):
    return [sys.argv.index(address) for address in addresses]
"""
_INSPECT = f"{_FACTS}print(numbers(facts.unrouted), facts.lacks_carrier)"
_UNUSUAL = f"{_FACTS}print(numbers(facts.diverted), numbers(facts.static_neighbours), numbers(facts.sharing_mac))"
_SWAPPED = f"{_FACTS}print(facts.address_instead)"
_DUPLICATE = f"{_FACTS}print(facts.has_address, facts.is_duplicate)"


def test_an_address_that_failed_duplicate_address_detection_differs_from_a_missing_one():
    with Network(addressing="ipv6") as network:
        network.add(1)
        network.add(2)

        def run(*command):
            return subprocess.check_output([*network.command(1), *command], text=True).strip()

        inspect = sys.executable, "-c", _DUPLICATE, network.endpoint(2, 9000)
        assert run(*inspect) == "False False"
        run("sysctl", "-w", f"net.ipv6.conf.{EDGE}.accept_dad=1", f"net.ipv6.conf.{EDGE}.dad_transmits=1")
        run("ip", "address", "add", f"{network.ip(2)}/64", "dev", EDGE)
        wait_for("the detection", lambda: "dadfailed" in run("ip", "address"))
        assert run(*inspect) == "False True"


@pytest.mark.parametrize(("other", "is_named"), [("{}:9000", True), ("{}:9001", False), ("127.0.0.1:9000", False)])
def test_a_host_without_its_address_names_the_member_whose_address_it_has(other, is_named):
    with Network() as network:
        network.add(1)
        other = other.format(network.ip(1))
        command = *network.command(1), sys.executable, "-c", _SWAPPED, f"{network.ip(2)}:9000", other
        assert subprocess.check_output(command, text=True).strip() == (other if is_named else "None")


@pytest.mark.parametrize(("addressing", "form"), [("ipv4", "{}:9000"), ("ipv6", "[{}]:9000")])
def test_a_blackhole_route_and_a_pulled_cable_are_told_apart(addressing, form):
    with Network(addressing=addressing) as network:
        network.add(1)

        def run(*command):
            return subprocess.check_output([*network.command(1), *command], text=True).strip()

        inspect = sys.executable, "-c", _INSPECT, *(form.format(network.ip(host)) for host in (1, 2, 3))
        assert run(*inspect) == "[] False"
        run("ip", "route", "add", "blackhole", network.ip(3))
        assert run(*inspect) == "[3] False"
        run("ip", "route", "delete", "blackhole", network.ip(3))
        network.partition([1], "link")
        assert run(*inspect) == "[2, 3] True"


@pytest.mark.parametrize("device", [*ON_LINK, *OVERLAYS])
def test_a_pulled_cable_is_noticed_and_counted_below_the_device_that_has_the_address(device):
    network = Network()
    network.device = device
    with network:
        network.add(1)
        script = f"{_FACTS}print(*numbers(facts.unrouted), facts.lacks_carrier, facts.counters.carrier_losses)"
        command = *network.command(1), sys.executable, "-c", script, *(f"{network.ip(n)}:9000" for n in (1, 2))

        def inspect():
            *state, losses = subprocess.check_output(command, text=True).split()
            return state, int(losses)

        wait_for("a carrier", lambda: inspect()[0] == ["False"])
        _, losses = inspect()
        network.partition([1], "link")
        wait_for("the lost carrier", lambda: inspect() == (["2", "True"], losses + 1))


@pytest.mark.parametrize(("addressing", "form"), [("ipv4", "{}:9000"), ("ipv6", "[{}]:9000")])
def test_a_route_into_a_bridge_a_static_neighbour_and_a_shared_mac_address_are_noticed(addressing, form):
    with Network(addressing=addressing) as network:
        network.add(1)

        def run(*command):
            return subprocess.check_output([*network.command(1), *command], text=True).strip()

        inspect = sys.executable, "-c", _UNUSUAL, *(form.format(network.ip(host)) for host in (1, 2, 3))
        assert run(*inspect) == "[] [] []"
        run("ip", "link", "add", "docker0", "up", "type", "bridge")
        run("ip", "route", "add", network.ip(2), "dev", "docker0")
        run("ip", "neigh", "add", network.ip(3), "lladdr", "02:00:00:00:00:99", "dev", "eth0")
        assert run(*inspect) == "[2] [3] []"
        run("ip", "neigh", "add", network.ip(2), "lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "stale")
        assert run(*inspect) == "[2] [3] [2, 3]"
        run("ip", "neigh", "replace", network.ip(2), "lladdr", network.mac(1), "dev", "eth0", "nud", "stale")
        assert run(*inspect) == "[2] [3] [2]"


def test_only_the_devices_that_carry_the_members_traffic_contribute_their_mac_addresses():
    with Network() as network:
        network.add(1)
        for name, mac in (("used", "02:00:00:00:00:77"), ("unused", "02:00:00:00:00:88")):
            subprocess.check_call([*network.command(1), *f"ip link add {name} address {mac} up type bridge".split()])
        subprocess.check_call([*network.command(1), "ip", "route", "add", network.ip(2), "dev", "used"])
        script = f"{_FACTS}print(*(mac.to_bytes(6, 'big').hex(':') for mac in facts.macs))"
        command = *network.command(1), sys.executable, "-c", script, *(f"{network.ip(n)}:9000" for n in (1, 2))
        assert subprocess.check_output(command, text=True).split() == [network.mac(1), "02:00:00:00:00:77"]


def test_the_neighbours_of_an_interface_without_arp_share_no_mac_address():
    with Network() as network:
        network.add(1)
        subprocess.run([*network.command(1), "ip", "link", "set", "eth0", "arp", "off"], check=True)
        with network.socket(1, socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.sendto(b"", (network.ip(2), 9000))
        command = *network.command(1), sys.executable, "-c", _UNUSUAL, *(f"{network.ip(n)}:9000" for n in (1, 2))
        assert subprocess.check_output(command, text=True) == "[] [] []\n"


@pytest.mark.parametrize("has_listener", [False, True])
def test_the_address_of_a_peer_on_this_host_is_noticed_unless_its_server_runs_here(has_listener):
    with Network() as network:
        network.add(1)
        subprocess.check_call([*network.command(1), "ip", "address", "add", network.ip(2), "dev", "lo"])
        listen = f"import socket; kept = socket.create_server(('{network.ip(2)}', 9000))" * has_listener
        script = f"{listen}{_FACTS}print(numbers(facts.shadowed))"
        command = *network.command(1), sys.executable, "-c", script, *(f"{network.ip(n)}:9000" for n in (1, 2, 3))
        assert subprocess.check_output(command, text=True).strip() == ("[]" if has_listener else "[2]")


@pytest.mark.parametrize(
    ("addressing", "form", "peer"), [("ipv4", "{}:9000", "192.0.2.2"), ("ipv6", "[{}]:9000", "2001:db8::2")]
)
def test_a_gateway_that_does_not_resolve_is_noticed(addressing, form, peer):
    with Network(addressing=addressing) as network:
        network.add(1)

        def run(*command):
            return subprocess.check_output([*network.command(1), *command], text=True).strip()

        members = map(form.format, (network.ip(1), peer))
        inspect = sys.executable, "-c", f"{_FACTS}print(facts.silent_gateway)", *members
        run("ip", "route", "add", peer, "via", network.ip(9))
        assert run(*inspect) == "None"
        run("ip", "neigh", "add", network.ip(9), "dev", "eth0", "nud", "failed")
        assert run(*inspect) == network.ip(9)


@pytest.mark.parametrize("gateway", ["192.0.2.1", "10.77.0.9"], ids=["of a VPN", "on the same link"])
def test_a_neighbour_that_is_routed_through_a_gateway_is_diverted(gateway):
    with Network() as network:
        network.add(1)

        def run(*command):
            return subprocess.check_output([*network.command(1), *command], text=True).strip()

        inspect = sys.executable, "-c", _UNUSUAL, *(f"{network.ip(host)}:9000" for host in (1, 2, 3))
        run("ip", "link", "add", "tun0", "up", "type", "bridge")
        run("ip", "address", "add", "192.0.2.2/24", "dev", "tun0")
        run("ip", "route", "add", network.ip(2), "via", gateway)
        assert run(*inspect) == "[] [] []"  # it may be at another site
        run("ip", "neigh", "add", network.ip(2), "lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "stale")
        assert run(*inspect) == "[2] [] []"
