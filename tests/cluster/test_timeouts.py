"""How long servers wait for a leader before they ask for votes, against the settings of the servers that ran."""

from __future__ import annotations

import pytest

from tests.support.captures import truth
from tests.support.drive.runs import COMPLETE, facts_of

SET = {run: int(truth(run)["env"]["ETIMEOUT"]) for run in COMPLETE if "ETIMEOUT" in truth(run).get("env", {})}
"""Milliseconds of the election timeout, where a run had another one than libraft's."""


@pytest.mark.parametrize("run", SET)
def test_servers_that_lose_their_leader_show_their_election_timeout(run: str) -> None:
    assert 0.7 < facts_of(f"{run}.pcap").election_timeout_seconds * 1000 / SET[run] < 1.3


def test_servers_that_never_lose_it_have_the_default_of_their_family() -> None:
    assert facts_of("s1-canon-0.18.1.pcap").election_timeout_seconds == 1
    assert facts_of("s1-cowsql-0.22.1.pcap").election_timeout_seconds == 3
