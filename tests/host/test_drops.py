"""The kernel's types, and the attribution of dropped segments to members. The inspected host is 10.0.0.1."""

import shutil
import subprocess

import pytest

from raft_dissect.capture.processes.build import _sections
from raft_dissect.host.drops.btf import KernelTypes
from raft_dissect.host.drops.counter import DroppedFlow
from raft_dissect.host.drops.members import peer_drops
from raft_dissect.values import Member
from raft_dissect.values.host import HostFacts, PeerDrops

OWN, PEER = Member("10.0.0.1:9001", "voter"), Member("10.0.0.2:9002", "voter")
_TYPES = """
enum reason { FIRST = 2, SECOND = 7 };
typedef struct { char pad[8]; void *net; } holder;
struct packet {
  long first;
  unsigned flag : 3;
  union { struct { long next; void *device; }; long other; };
  holder network;
  int (*callback)(enum reason);
} packet;
"""


@pytest.mark.skipif(shutil.which("clang") is None, reason="not installed: clang")
def test_offsets_lead_through_anonymous_members_and_typedefs():
    command = ["clang", "-g", "-target", "bpf", "-c", "-x", "c", "-", "-o", "-"]
    elf = subprocess.run(command, input=_TYPES.encode(), capture_output=True, check=True).stdout
    types = KernelTypes(next(section.data for section in _sections(elf) if section.name == ".BTF"))
    assert (types.offset("packet", "device"), types.offset("packet", "network", "net")) == (24, 40)
    assert types.enumerators("reason") == {"FIRST": 2, "SECOND": 7}
    for missing in (("packet", "head"), ("socket", "first")):
        with pytest.raises(LookupError):
            types.offset(*missing)


def drops(source, destination, port, is_to_port):
    flow = DroppedFlow(f"10.0.0.{source}", f"10.0.0.{destination}", port, is_to_port, True, "firewall", 4)
    return peer_drops(HostFacts((OWN, PEER), own=OWN), [flow], {"10.0.0.1"})


@pytest.mark.parametrize(
    ("flow", "is_inbound", "is_at_own_port"),
    [
        ((2, 1, 9001, True), True, True),
        ((1, 2, 9001, False), False, True),
        ((1, 2, 9002, True), False, False),
        ((2, 1, 9002, False), True, False),
    ],
)
def test_both_directions_of_both_connections_belong_to_the_peer(flow, is_inbound, is_at_own_port):
    assert drops(*flow) == (PeerDrops(PEER.address, "firewall", is_inbound, is_at_own_port, True, 4),)


@pytest.mark.parametrize("flow", [(9, 1, 9001, True), (9, 2, 9002, True), (1, 1, 9002, True), (2, 1, 9002, True)])
def test_strangers_guests_and_other_services_are_left_out(flow):
    assert drops(*flow) == ()


def test_the_applications_connections_to_its_own_server_belong_to_that_server():
    assert [found.address for found in drops(1, 1, 9001, True)] == [OWN.address]


def test_drops_towards_another_server_on_the_same_host_are_not_those_of_the_own_address():
    neighbour = Member("10.0.0.2:9001", "voter")
    flow = DroppedFlow("10.0.0.1", "10.0.0.2", 9001, True, True, "firewall", 4)
    assert peer_drops(HostFacts((OWN, neighbour), own=OWN), [flow], {"10.0.0.1", "10.0.0.2"}) == ()
