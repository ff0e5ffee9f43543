"""What the kernel's connection tracking shows of NAT rules, in network namespaces that have no default route."""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from raft_dissect.capture.detection.servers import LocalServer
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.host.conntrack import Translation
from raft_dissect.host.redirections import redirections
from raft_dissect.values import Endpoint, Member
from raft_dissect.values.host import HostFacts, Redirection
from tests.support.rig.network import Network
from tests.support.skips import needs_clusters

_LIST = """
from raft_dissect.host.conntrack import translations
for found in translations([9000]):
    print(found.source, found.dialled, found.new_source, found.target, found.is_answered, 0 <= found.idle_seconds < 60)
"""
OWN, PEER, CONTAINER = Endpoint("192.0.2.1", 9000), Endpoint("192.0.2.2", 9000), Endpoint("198.51.100.7", 8443)


@needs_clusters()
@pytest.mark.parametrize("addressing", ["ipv4", "ipv6"])
def test_the_kernel_lists_only_the_translated_connections_to_the_clusters_port(addressing):
    """Host 1 leads its connections for 3 and 4 to host 2 and to nobody, and changes the source of those for 5."""
    family, tool = (socket.AF_INET, "iptables") if addressing == "ipv4" else (socket.AF_INET6, "ip6tables")
    with Network(addressing=addressing) as network, ExitStack() as sockets:
        network.add(1)
        network.add(2)
        for dialled, target in ((3, 2), (4, 99)):
            rule = f"-t nat -A OUTPUT -d {network.ip(dialled)} -j DNAT --to-destination {network.ip(target)}"
            subprocess.check_call([*network.command(1), tool, *rule.split()])
        rule = f"-t nat -A POSTROUTING -d {network.ip(5)} -j SNAT --to-source {network.ip(98)}"
        subprocess.check_call([*network.command(1), tool, *rule.split()])
        listener = sockets.enter_context(network.socket(2, family))
        listener.bind((network.ip(2), 9000))
        listener.listen()
        for host, port, seconds in ((2, 9000, 30), (3, 9000, 30), (4, 9000, 0), (4, 22, 0), (5, 9000, 0)):
            client = sockets.enter_context(network.socket(1, family))
            client.settimeout(seconds)
            client.connect_ex((network.ip(host), port))
        listed = subprocess.check_output([*network.command(1), sys.executable, "-c", _LIST], text=True)
        at = {host: Endpoint(network.ip(host), 9000) for host in (1, 2, 3, 4, 5, 98, 99)}
    assert sorted(listed.splitlines()) == [
        f"{at[1].host} {at[3]} {at[1].host} {at[2]} True True",
        f"{at[1].host} {at[4]} {at[1].host} {at[99]} False True",
        f"{at[1].host} {at[5]} {at[98].host} {at[5]} False True",
    ]


@needs_clusters()
def test_a_new_rule_that_diverts_an_open_connection_is_listed_as_recent():
    """The host's first rule starts connection tracking, to which the next segment looks like a new connection."""
    with Network() as network, ExitStack() as sockets:
        network.add(1)
        network.add(2)
        listener, client = (sockets.enter_context(network.socket(host)) for host in (2, 1))
        listener.bind((network.ip(2), 9000))
        listener.listen()
        client.connect((network.ip(2), 9000))
        rule = f"-t nat -A OUTPUT -d {network.ip(2)} -j DNAT --to-destination {network.ip(99)}"
        subprocess.check_call([*network.command(1), "iptables", *rule.split()])
        client.send(b"x")
        listed = subprocess.check_output([*network.command(1), sys.executable, "-c", _LIST], text=True)
        assert listed.endswith(f" {network.ip(99)}:9000 False True\n")


def to(source, dialled, target, is_answered, idle_seconds):
    return Translation(source, dialled, source, target, is_answered, idle_seconds)


def found_in(*translations):
    members = Member(str(OWN), "voter"), Member(str(PEER), "voter")
    server = LocalServer(1, "lxd", (Ends(("0.0.0.0", 9443), ("0.0.0.0", 0)),), None)
    return redirections(HostFacts(members, own=members[0]), server, translations, {OWN.host})


def test_redirections_in_both_directions_are_found():
    inbound, outbound = (
        to(PEER.host, OWN, CONTAINER, True, 0),
        to(OWN.host, PEER, CONTAINER, False, 5),
    )
    assert found_in(inbound, outbound) == (
        Redirection(str(OWN), str(CONTAINER), False, True, 0),
        Redirection(str(PEER), str(CONTAINER), False, False, 5),
    )


def test_one_answered_connection_outweighs_newer_unanswered_ones():
    (found,) = found_in(*(to(OWN.host, PEER, CONTAINER, idle == 9, idle) for idle in (3, 9, 5)))
    assert found.is_answered


@pytest.mark.parametrize(
    "translation",
    [
        pytest.param(to(OWN.host, PEER, CONTAINER, False, 1), id="the response is not due yet"),
        pytest.param(to(OWN.host, PEER, CONTAINER, False, 100), id="the rule may be gone"),
        pytest.param(to(CONTAINER.host, PEER, CONTAINER, False, 5), id="a guest dials the peer"),
        pytest.param(to("203.0.113.9", OWN, CONTAINER, True, 0), id="an outsider dials this host"),
        pytest.param(to(PEER.host, OWN, OWN._replace(port=9443), False, 5), id="it leads to the server"),
    ],
)
def test_a_translation_that_says_nothing_about_the_members_is_ignored(translation):
    assert found_in(translation) == ()


@pytest.mark.parametrize(("source", "expected"), [(OWN.host, []), (CONTAINER.host, [CONTAINER.host])])
def test_a_new_source_address_counts_only_if_this_host_lacks_it(source, expected):
    found = found_in(Translation(OWN.host, PEER, source, PEER, False, 5))
    assert [redirection.foreign_source for redirection in found] == expected
