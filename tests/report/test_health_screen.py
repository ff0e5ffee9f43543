"""On a terminal, `health` lists the faults below the state. Scripts get the same words in one line."""

import re

import pytest

from tests.support.drive.command import run, run_on_terminal
from tests.support.paths import PCAPS, TEST_DATA

_SPLIT = str(TEST_DATA / "services/split.leader.pcapng.xz")


def screen(*arguments, columns=80):
    return run_on_terminal("health", *arguments, columns=columns, env={"NO_COLOR": "1"}).out


def test_each_fault_is_listed_with_its_action():
    """The leader is cut off from 10.77.0.3, a voter, and from both stand-bys."""
    state, faults, _ = screen(_SPLIT).split("\n\n")
    assert state.splitlines() == [
        "degraded: server 10.77.0.1 is leader (term 1); 2/3 voters up; one more failure",
        "  loses quorum",
    ]
    for number in 3, 4, 5:
        assert f"  - server 10.77.0.{number} is unreachable: check its host, link, address and firewall" in faults


def test_a_semicolon_within_an_action_starts_no_item():
    lines = screen(str(TEST_DATA / "services/endless-query.at2.pcapng.xz"), columns=400).splitlines()
    (item,) = (line for line in lines if line.startswith("  - server node1 is unresponsive"))
    assert item.endswith("because it answers probes; then check the firewalls and the MTU")


@pytest.mark.parametrize("options", [(), ("--local",)])
@pytest.mark.parametrize("name", ["power-cycle.strict", "split.leader", "moved-and-restarting", "vpn-route"])
def test_a_narrow_terminal_shows_the_words_of_the_line_in_their_order(name, options):
    file = str(TEST_DATA / f"services/{name}.pcapng.xz")
    shown = screen(*options, file, columns=60)
    text, _ = shown.split("\n\n  member ")
    assert re.sub(r"\n+  - ", "; ", text).split() == run("health", *options, file).out.split()
    assert max(map(len, shown.splitlines())) <= 60


def test_an_estimate_is_marked_at_the_state():
    state, *_ = screen(str(TEST_DATA / "situations/tls-unplugged.pcap"), columns=400).split("\n\n")
    assert state.endswith("(estimated from encrypted traffic)")


def test_each_cluster_has_a_coloured_state():
    files = PCAPS / "dq4-dqlite-1.18.6.pcap", TEST_DATA / "situations/handover.pcap"
    out = run_on_terminal("health", *map(str, files)).out
    assert out.startswith("cluster 1: \x1b[1munknown\x1b[0m: ")
    assert "\n\ncluster 2: \x1b[33mdegraded\x1b[0m: server 1 is leader" in out
