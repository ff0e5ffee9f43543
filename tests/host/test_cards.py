"""The cards below the virtual devices of usual hosts. Not every kernel can create these devices."""

import pytest

from raft_dissect.capture.interfaces.netlink import Link
from raft_dissect.host.cards import cards, has_carrier

_UP, _WORKING = 0x1, 0x10001
_HOST = (
    Link("lo", 1, _WORKING | 0x8, 772),
    Link("eno1", 2, _UP, 1, master=5),
    Link("eno2", 3, _WORKING, 1, master=5),
    Link("eno3", 4, 0, 1),
    Link("bond0", 5, _WORKING, 1, kind="bond"),
    Link("br0", 6, _WORKING, 1, kind="bridge"),
    Link("bond0.7", 7, _WORKING, 1, kind="vlan", parent=5, master=6),
    Link("lxdbr0", 8, _WORKING, 1, kind="bridge"),
    Link("wg0", 9, _WORKING, 65534, kind="wireguard"),
    Link("veth1", 10, _WORKING, 1, kind="veth", master=6),
    Link("tap1", 11, _WORKING, 1, kind="tun", master=8),
)
_DEVICES = {link.name: link for link in _HOST}


@pytest.mark.parametrize(
    ("device", "expected"),
    [("bond0", {"bond0"}), ("br0", {"bond0"}), ("lxdbr0", {"lxdbr0"}), ("wg0", {"eno1", "eno2", "bond0"})],
)
def test_guests_and_unused_cards_carry_no_traffic_out_of_the_host(device, expected):
    assert {card.name for card in cards(_DEVICES[device], _HOST)} == expected


@pytest.mark.parametrize("device", ["br0", "wg0"])
def test_one_working_card_is_enough_but_guests_are_not(device):
    unplugged = [link._replace(flags=_UP) if link.name in ("eno2", "bond0") else link for link in _HOST]
    assert (has_carrier(_DEVICES[device], _HOST), has_carrier(_DEVICES[device], unplugged)) == (True, False)
