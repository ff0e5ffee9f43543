"""Faults in the network settings of a host, as `health` at 10.88.0.12 recorded them. The other two members work."""

import pytest

from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


@pytest.mark.parametrize("name", ["overlapping-bridge", "vpn-route"])
def test_a_second_address_of_an_isolated_host_is_no_witness_against_its_peers(name):
    """A bridge or a tunnel has taken over the route to the peers, so that attempts also come from its address."""
    found = line(name)
    assert found.startswith("unknown: ")
    assert "check the link, the firewall and the listening address of server 10.88.0.12 first" in found


def test_frames_for_another_mac_address_are_not_blamed_on_the_firewall_first():
    """The leader has a wrong static ARP entry for this member, and the bridge floods its frames."""
    found = line("stale-neighbour.at2")
    assert "are addressed to 02:00:00:00:00:99, from which it does not send; check `ip neigh`" in found


def test_heavy_random_loss_is_no_mtu_problem():
    """The host's firewall drops 60 % of all packets."""
    found = line("heavy-loss.at2")
    assert "check the firewall of its host" in found
    assert "MTU" not in found
