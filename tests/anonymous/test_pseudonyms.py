"""Pseudonyms preserve what the diagnosis compares, and never equal the original."""

from __future__ import annotations

import re
import string
from ipaddress import ip_address

import pytest

from raft_dissect.anonymous.pseudonyms import Pseudonyms, Seen


def pseudonyms(*addresses: bytes) -> list[bytes]:
    seen = Seen()
    for address in addresses:
        seen.advertised(address)
    names = Pseudonyms(seen)
    return [names.advertised(address) for address in addresses]


def test_addresses_keep_length_order_and_network() -> None:
    hosts = [b"10.0.0.9", b"10.0.0.10", b"10.0.0.200", b"10.0.1.9", b"172.16.0.1", b"240.0.0.1"]
    old = [*hosts, b"db1:1", b"db2:1", b"[fd00::1]:9000", b"[fd00::2]:9000", b"fe80::a:1", "é.example".encode()]
    new = pseudonyms(*old)
    assert [len(address) for address in new] == [len(address) for address in old]
    assert len({*old, *new}) == 2 * len(old)
    assert new[:6] == sorted(new[:6], key=lambda host: int(ip_address(host.decode())))
    assert len({host.rpartition(b".")[0] for host in new[:3]}) == 1
    assert new[6] < new[7]


@pytest.mark.parametrize(
    ("address", "pattern"),
    [
        (b"db\xff1:9000", rb"[a-z]{3}\d:9000"),
        (b"@/run/p@$$", rb"[a-z]{10}"),
        (b"[2001:0DB8::1]:9000", rb"\[\d{4}:\d[a-z]{2}\d::\d\]:9000"),
        (b"[::192.0.2.1]:9000", rb"(x{13}|\[::(?!192.0.2.1)[\d.]{9}\]):9000"),
    ],
)
def test_unusual_address_is_replaced_by_one_of_the_same_length(address: bytes, pattern: bytes) -> None:
    assert re.fullmatch(pattern, pseudonyms(address)[0])


def test_names_are_not_swapped_when_there_are_too_few_pseudonyms() -> None:
    new = pseudonyms(*(letter.encode() for letter in string.ascii_uppercase))
    assert b"".join(new).islower()


def test_well_known_addresses_are_kept() -> None:
    common = [b"127.0.0.1:9000", b"0.0.0.0:1", b"[::1]:9000", b"[::]:80", b"localhost:9000", b"1"]
    assert pseudonyms(*common) == common
