"""What the TTL of a reset shows about its sender."""

import pytest

from raft_dissect.observed.hops import Deliveries, Delivery

ROUTER, OTHER = b"router", b"bridge"


def deliveries(own=(), resets=(), peer=()):
    found = Deliveries()
    for host, seen in (("server", own), ("peer", peer)):
        for ttl, mac in seen:
            found.note(host, Delivery(ttl, mac))
    for ttl, mac in resets:
        found.note_reset("server", 9000, Delivery(ttl, mac))
    return found


@pytest.mark.parametrize(
    ("own", "resets", "is_foreign"),
    [
        pytest.param([63], [63], False, id="same path"),
        pytest.param([63], [64], True, id="first router"),
        pytest.param([52], [53], False, id="parallel paths"),
        pytest.param([52], [244], True, id="other initial TTL"),
        pytest.param([64], [64, 63], False, id="captured before and after a router"),
        pytest.param([], [64], False, id="nothing to compare"),
    ],
)
def test_a_reset_is_foreign_if_its_path_is_clearly_not_that_of_the_host(own, resets, is_foreign):
    found = deliveries([(ttl, ROUTER) for ttl in own], [(ttl, ROUTER) for ttl in resets])
    assert found.has_foreign_resets("server", 9000) == is_foreign


@pytest.mark.parametrize(
    ("own", "peer", "is_suspect"),
    [
        pytest.param([], (63, ROUTER), True, id="the router decrements the peer's TTL"),
        pytest.param([], (64, ROUTER), False, id="a cloud's router does not"),
        pytest.param([], (63, OTHER), False, id="the peer is behind another router"),
        pytest.param([(64, ROUTER)], (63, ROUTER), False, id="the server's own packets arrive like that"),
    ],
)
def test_a_reset_with_its_initial_ttl_may_be_the_gateways(own, peer, is_suspect):
    assert deliveries(own, [(64, ROUTER)], [peer]).may_have_gateway_resets("server", 9000, ["peer"]) == is_suspect
