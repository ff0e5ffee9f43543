"""The link of 10.77.0.3, or its switch port, is down most of the time. TCP's backoff makes that look selective."""

import pytest

from raft_dissect import analyze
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


def test_a_port_that_has_accepted_a_connection_since_is_not_behind_a_firewall():
    """At the leader of an LXD cluster. The link of node2 is down for 4 s out of 6."""
    assert "server node2 is reached only intermittently" in line("link-flaps-and-accepts")


def test_responses_from_before_a_connection_attempt_prove_no_firewall():
    """At another member of that cluster, whose only SYN falls into the second outage."""
    found = line("link-flaps-before-syn")
    assert "server node2 cannot be reached from server node5" in found
    assert "behind a firewall" not in found


def test_attempts_without_a_carrier_say_nothing_about_the_firewall_of_a_peer():
    """At node1 of an LXD cluster, whose link is down for 4 s out of 6. node2 is healthy, and node3 is switched off."""
    kinds = {found.kind for found in analyze(TEST_DATA / "services/own-link-flaps.leader.pcapng.xz").findings}
    assert kinds & {"no_route", "firewall"} == {"no_route"}


def test_two_lone_attempts_with_responses_in_between_are_not_one_outage():
    """At the flapping leader. Its two attempts to reach fd77::1 are 31 s apart, and both fall into an outage."""
    report = analyze(TEST_DATA / "services/own-link-flaps.two-attempts.pcapng.xz")
    assert {found.kind for found in report.findings} & {"no_quorum", "firewall"} == {"no_quorum"}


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


def test_a_peer_whose_link_to_the_observer_flaps_is_no_witness_against_another():
    """At 10.77.0.2, whose switch port is up for 3 s out of 12. The other two members are healthy, and have a leader."""
    found = line("port-flaps.own-candidate")
    assert found.startswith("unknown: no leader is visible from server 10.77.0.2")
    assert "hung" not in found


def test_a_brief_loss_of_carrier_does_not_hide_a_firewall_that_outlasts_it():
    """At the leader, whose link is down for 0.3 s just as 10.77.0.2 begins to drop the packets to its port."""
    assert "server 10.77.0.2 is behind a firewall" in line("carrier-blip-and-firewall")
