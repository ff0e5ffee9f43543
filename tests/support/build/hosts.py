"""Inspections of the members' hosts, and the traffic that goes with them. Server 1 leads."""

from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.values import Member, Place, ProcessEvent
from raft_dissect.values.host import HostFacts, Probe, ServerProcess
from tests.support.build.heartbeats import beat, heartbeats
from tests.support.build.packets import START
from tests.support.build.scripts import Script, address

SECOND = 1_000_000_000
RUNNING = ServerProcess(START - 3600 * SECOND)
THREE = ("voter",) * 3
LEADING, FOLLOWING = beat(Script(), 0, 10_000, 2, 3).packets(), heartbeats(10).packets()
"""The traffic at server 1 and at server 2."""


def host(at, roles=THREE, probes=None, **fields):
    """The facts at a member. `probes` has the outcomes other than `responded`."""
    members = tuple(Member(address(n), role, n, f"node{n}") for n, role in enumerate(roles, 1))
    if probes is not None:
        probes = tuple(Probe(member.address, probes.get(member.id, "responded")) for member in members)
    facts = HostFacts(members, 7, members[at - 1], RUNNING, term=2, has_address=True, probes=probes)
    return facts._replace(**fields)


def inspected(facts, seconds=0):
    return ProcessEvent("inspected", Place(START + int(seconds * SECOND), 0), (), facts=facts)


def write_inspected(folder, facts, packets=(), seconds=10):
    """Write a new capture with the packets between two equal inspections, and return its path."""
    path = folder / f"{len([*folder.iterdir()])}.pcapng"
    path.write_bytes(b"".join(pcapng_file([inspected(facts), *packets, inspected(facts, seconds)], 1)))
    return str(path)
