"""The kernel's counters, compared with those of iproute2, in a network namespace that has no default route."""

import json
import subprocess
import sys

import pytest

from raft_dissect.capture.interfaces.netlink import Link
from raft_dissect.host.counters import conntrack_percent, kernel_counters
from tests.support.rig.network import Network
from tests.support.skips import needs_clusters

_INSPECT = """
import json, sys
from raft_dissect.host.addresses import with_addresses
from raft_dissect.values import Member
from raft_dissect.values.host import HostFacts

own = Member(sys.argv[1] + ":9000", "voter")
print(json.dumps(with_addresses(HostFacts((own,), own=own), None).counters._asdict()))
"""
_SEND = "import socket, sys; socket.socket(type=socket.SOCK_DGRAM).sendto(b'', (sys.argv[1], 9))"
_CORRUPT = """
import socket, sys
raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
for _ in range(7):
    raw.sendto(bytes(12) + b"\\x50" + bytes(7), (sys.argv[1], 0))
"""
_LINK = Link("eth0", 2, 0, 1)


@pytest.fixture
def network():
    with Network() as made:
        made.add(1)
        made.add(2)
        yield made


def on(network, number, *command):
    return subprocess.check_output([*network.command(number), *command], text=True)


def counted(network, address=None):
    return json.loads(on(network, 1, sys.executable, "-c", _INSPECT, address or network.ip(1)))


@needs_clusters()
def test_a_pulled_cable_and_corrupted_segments_are_counted(network):
    before = counted(network)
    on(network, 2, sys.executable, "-c", _CORRUPT, network.ip(1))
    for state in ("down", "up") * 2:
        on(network, 0, "ip", "link", "set", network.port(1), state)
    grown = {name: total - before[name] for name, total in counted(network).items() if total != before[name]}
    assert grown == {"bad_checksums": 7, "carrier_losses": 2}


@needs_clusters()
def test_interface_errors_are_those_that_iproute2_shows(network):
    """A tunnel without a route to its remote end fails to send."""
    on(
        network,
        1,
        "ip",
        "link",
        "add",
        "tunnel",
        "up",
        "type",
        "vxlan",
        "id",
        "1",
        "remote",
        "192.0.2.1",
        "dstport",
        "9",
    )
    on(network, 1, "sh", "-ec", "ip link set tunnel arp off multicast off; ip address add 198.51.100.1/24 dev tunnel")

    def shown():
        (link,) = json.loads(on(network, 1, "ip", "-json", "-stats", "link", "show", "tunnel"))
        return link["stats64"]["rx"]["errors"] + link["stats64"]["tx"]["errors"]

    on(network, 1, sys.executable, "-c", _SEND, "198.51.100.2")
    assert 0 < shown() <= counted(network, "198.51.100.1")["interface_errors"] <= shown()


def test_neighbour_overflows_are_added_up_over_cpus_and_families(tmp_path):
    """The table is shared by all namespaces, so a test must not fill it."""
    folder = tmp_path / "thread-self/net/stat"
    folder.mkdir(parents=True)
    (folder / "arp_cache").write_text("entries table_fulls\n00000400 0000000a\n00000400 00000010\n")
    (folder / "ndisc_cache").write_text("entries table_fulls\n00000001 00000001\n")
    assert kernel_counters(_LINK, tmp_path).neighbour_overflows == 10 + 16 + 1


@pytest.mark.parametrize(("most", "percent"), [("200", 95), ("0", 0), (None, 0)], ids=["full", "no limit", "no module"])
def test_the_use_of_the_connection_tracking_table(tmp_path, most, percent):
    folder = tmp_path / "sys/net/netfilter"
    folder.mkdir(parents=True)
    if most is not None:
        (folder / "nf_conntrack_count").write_text("190\n")
        (folder / "nf_conntrack_max").write_text(f"{most}\n")
    assert conntrack_percent(tmp_path) == percent
