"""The table of causes, and the observations about the observer that it depends on."""

from __future__ import annotations

from itertools import combinations
from pathlib import Path
from typing import get_args

import pytest

from raft_dissect import analyze
from raft_dissect.cluster.state.causes import Attempt, verdict
from raft_dissect.results.condition import conditions
from tests.support.paths import TEST_DATA

BLOCKS = Path(__file__).with_name("verdicts.txt").read_text().strip().split("\n\n")[1:]
SCENARIOS = {lines[0]: (lines[1:-2], lines[-1]) for lines in map(str.splitlines, BLOCKS)}
REPORTED = TEST_DATA / "reported"


@pytest.mark.parametrize("title", SCENARIOS)
def test_scenario(title):
    observed, expected = SCENARIOS[title]
    assert set(observed) <= set(get_args(Attempt))
    cause, remaining = verdict(frozenset(observed))
    assert (cause or f"unconfirmed: {', '.join(remaining)}") == expected


def test_silence_never_convicts_a_peer_unless_the_observer_is_reached():
    responses = {
        "port refused",
        "port reset",
        "process closed",
        "process exited",
        "process paused",
        "process unanswered",
    }
    others = set(get_args(Attempt)) - responses - {"observer answered", "address rebound"}
    for size in range(len(others) + 1):
        for observed in combinations(others, size):
            assert verdict(frozenset(observed)).cause in (None, "observer_at_fault")


def root_causes(name):
    report = analyze(REPORTED / name)
    return [found for found in report.root_causes if found.severity != "note"], conditions(report)[0].state


@pytest.mark.parametrize("name", ["listener-gone.wire.pcap.xz", "listener-gone.inside.pcapng.xz"])
def test_a_candidate_that_refuses_connections_is_running(name):
    """The LXD daemon on 10.66.0.13 lost its listening socket, and requests pre-votes on its old connections."""
    (finding,), _ = root_causes(name)
    assert finding.kind == "not_listening"


def test_a_refusal_at_a_virtual_address_does_not_show_that_its_former_holder_stopped_listening():
    """fd77::1 has failed over to the traced host, fd77::2. Its server keeps requesting pre-votes from fd77::101."""
    (finding,), _ = root_causes("virtual-address.inside.pcapng.xz")
    assert finding.kind == "server_moved"
    assert "is now at fd77::101" in finding.text


@pytest.mark.parametrize("name", ["name-gone.wire.pcap.xz", "name-gone.inside.pcapng.xz"])
def test_a_server_without_a_listener_does_not_blame_its_peer(name):
    """The name of 10.66.0.13 no longer resolves. Its peer 10.66.0.12 is healthy, and follows a leader."""
    (finding,), state = root_causes(name)
    assert (finding.kind, finding.servers[1:], state) == ("peers_down", ("10.66.0.12",), "unknown")
    assert "10.66.0.12 is un" not in finding.text


@pytest.mark.parametrize("name", ["new-address-ipv6.wire.pcap.xz", "new-address-ipv6.inside.pcapng.xz"])
def test_unanswered_neighbour_solicitations_reveal_the_old_address(name):
    """The capturing server moved from fd77::3 to fd77::33, and its peers still resolve its name to fd77::3."""
    (finding,), _ = root_causes(name)
    assert finding.kind == "server_moved"
    assert "at fd77::33" in finding.text
    assert "to fd77::3," in finding.text


def test_a_cluster_without_voters_holds_no_election():
    """Four LXD members run, and keep asking each other for the leader."""
    (finding,), state = root_causes("no-voters.inside.pcapng.xz")
    assert (finding.kind, finding.servers, state) == ("no_election", ("10.66.0.14",), "unknown")


def test_a_sole_voter_leaves_no_leader_from_its_exit_on(tmp_path):
    members = tmp_path / "cluster.yaml"
    members.write_text("- Address: 10.77.0.1:9000\n  ID: 1\n  Role: 0\n")
    (facts,) = analyze(TEST_DATA / "sole-voter-exits.pcapng.xz", members=members).all_clusters
    assert [gap.first for gap in facts.leaderless] == [absence.begun for absence in facts.absences]


def test_the_exit_of_a_traced_server_needs_no_raft_traffic():
    """The only voter of two members is killed."""
    (finding,), _ = root_causes(TEST_DATA / "sole-voter-exits.pcapng.xz")
    assert (finding.kind, finding.servers) == ("server_down", ("10.77.0.1",))


def test_a_lost_leader_is_explained_by_a_missing_voter_and_a_blocked_link():
    """10.77.0.2 was unplugged, and the firewall of 10.77.0.1 rejects the third voter."""
    report = analyze(next(TEST_DATA.glob("drills/12001-*/at1.wire.arrival1.pcap.xz")))
    (found,) = conditions(report)
    assert "10.77.0.2 is unreachable, and traffic between" in report.root_causes[0].text
    assert "server 10.77.0.2 is unreachable: check its host" in found.next_step
    assert "check its firewall" in found.next_step
