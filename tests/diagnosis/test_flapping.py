"""The link of 10.77.0.3, or its switch port, is down most of the time. TCP's backoff makes that look selective."""

import pytest

from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("port-flaps.leader", id="a large segment stays lost while new connections work"),
        pytest.param("carrier-flaps.leader", id="SYNs are lost while a client gets responses"),
    ],
)
def test_the_leader_takes_a_flapping_link_neither_for_an_mtu_fault_nor_for_a_firewall(name):
    assert line(name).endswith(
        "server 10.77.0.3 is reached only intermittently: check whether its link flaps, then the path to it\n"
    )


def test_a_member_whose_switch_port_flaps_does_not_blame_the_firewall_of_a_peer():
    """Its interface keeps its carrier. Two outages have ended, and the third spans a working period."""
    found = line("port-flaps.own")
    assert "the link from server 10.77.0.3 to server 10.77.0.1 has failed intermittently" in found
    assert "firewall" not in found


def test_the_leader_is_not_unresponsive_to_statements_that_were_retransmitted():
    """At the flapping member, whose client waits 5 s for the healthy leader, 10.77.0.2."""
    found = line("port-flaps.own-clients")
    assert "check the link, the firewall and the listening address of server 10.77.0.3 first" in found
    assert "unresponsive" not in found
