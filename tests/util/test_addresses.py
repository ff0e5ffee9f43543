"""The host and the port of an address."""

import pytest

from raft_dissect.util.addresses import split


@pytest.mark.parametrize(
    ("address", "host", "port"),
    [
        ("10.0.0.1:9000", "10.0.0.1", "9000"),
        ("node1", "node1", "8080"),
        ("[fd66::11]:9000", "fd66::11", "9000"),
        ("[fd66::11]", "fd66::11", "8080"),
        ("fd66::11", "fd66::11", "8080"),
        ("fd66:0:0:0:0:0:0:11", "fd66:0:0:0:0:0:0:11", "8080"),
        ("::1", "::1", "8080"),
    ],
)
def test_only_brackets_give_an_ipv6_address_a_port(address: str, host: str, port: str) -> None:
    assert split(address) == (host, port)
