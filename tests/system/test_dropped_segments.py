"""The running kernel says why it drops segments. Host 1 is watched, and the cluster's port is 9000."""

import os
import socket
import subprocess
import time
from contextlib import contextmanager

import pytest

from raft_dissect.host.drops import counter
from raft_dissect.host.drops.counter import DropCounter
from tests.support.rig.needs import has_iptables, may_make_namespaces
from tests.support.rig.network import EDGE, Network

pytestmark = pytest.mark.skipif(not (may_make_namespaces() and has_iptables()), reason="requires root and iptables")

_TCP_FILTER = "4,48 0 0 23,21 0 1 6,6 0 0 2,6 0 0 0"
"""Classic BPF for Ethernet frames: drop those whose IPv4 protocol is TCP."""


@contextmanager
def watched(addressing="ipv4"):
    """Yield a network of two hosts, and the function that returns the totals of host 1."""
    with Network(addressing=addressing) as network, DropCounter() as drops:
        network.add(1)
        network.add(2)
        with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/{network.namespace(1)}") as other:
            os.setns(other)
            try:
                drops.start([9000])
            finally:
                os.setns(own)
        yield network, drops.totals


def dial(network, source, destination, port=9000):
    """Try to connect, for less than TCP's first timeout. A SYN that awaits neighbour discovery is still sent."""
    with network.socket(source, socket.AF_INET if network.version == 4 else socket.AF_INET6) as client:
        client.settimeout(0.3)
        client.connect_ex((network.ip(destination), port))


def summary(network, totals):
    """Wait for the first drop, and describe all."""
    deadline = time.monotonic() + 10
    while not totals() and time.monotonic() < deadline:
        time.sleep(0.01)
    hosts = {network.ip(host): host for host in network.hosts}
    return [(hosts[flow.source], hosts[flow.destination], *flow[2:-1]) for flow in totals()]


@pytest.mark.parametrize("addressing", ["ipv4", "ipv6"])
def test_a_firewall_rule_is_counted_with_its_hosts_and_its_port(addressing):
    with watched(addressing) as (network, totals):
        network.firewall(1, "-p", "tcp", "-j", "DROP")
        dial(network, 2, 1)
        assert summary(network, totals) == [(2, 1, 9000, True, True, "firewall")]


@pytest.mark.parametrize(
    ("commands", "cause"),
    [
        ("iptables -A OUTPUT -p tcp -j REJECT", "firewall"),
        (f"tc qdisc add dev {EDGE} clsact; tc filter add dev {EDGE} egress bpf da bytecode '{_TCP_FILTER}'", "filter"),
        (f"ip neigh add 10.77.0.2 lladdr 2:0:0:0:0:2 dev {EDGE}; tc qdisc add dev {EDGE} root pfifo limit 0", "queue"),
    ],
)
def test_the_part_that_drops_outbound_segments_is_named(commands, cause):
    with watched() as (network, totals):
        subprocess.run([*network.command(1), "sh", "-ec", commands], check=True)
        dial(network, 1, 2)
        assert summary(network, totals) == [(1, 2, 9000, True, True, cause)]


def test_other_ports_other_hosts_and_resets_are_not_counted():
    """Only the last attempt counts: host 1 drops the response."""
    with watched() as (network, totals), network.socket(2) as listener:
        network.firewall(1, "-p", "tcp", "-j", "DROP")
        dial(network, 2, 1, port=22)
        dial(network, 1, 2)  # refused
        network.firewall(2, "-p", "tcp", "--dport", "9000", "-j", "DROP")
        dial(network, 1, 2)
        subprocess.run([*network.command(2), "iptables", "-F"], check=True)
        listener.bind(("", 9000))
        listener.listen()
        dial(network, 1, 2)
        assert summary(network, totals) == [(2, 1, 9000, False, True, "firewall")]


@pytest.mark.parametrize("content", [None, b"", b"no type information"])
def test_a_kernel_without_type_information_gives_no_counts(monkeypatch, tmp_path, content):
    monkeypatch.setattr(counter, "_BTF", tmp_path / "vmlinux")
    if content is not None:
        (tmp_path / "vmlinux").write_bytes(content)
    with watched() as (network, totals):
        network.firewall(1, "-p", "tcp", "-j", "DROP")
        dial(network, 2, 1)
        assert totals() == []
