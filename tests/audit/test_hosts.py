"""A capture of a running cluster has no handshakes, so hosts stand for servers and errors are only suspects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.api import audit
from tests.support.build.mutations import transcript
from tests.support.build.transformations import begun_midway
from tests.support.drive.audits import accusations, times_held

if TYPE_CHECKING:
    from raft_dissect.audit import Verdicts
    from tests.support.build.mutations import Transcript, Utterance

CAPTURE = "s1-canon-0.18.1.pcap"
"""Server 3, at 10.77.77.3, leads term 2 to the end."""


def midway(dialogue: Transcript) -> Verdicts:
    """Audit a capture that starts after the handshakes and votes."""
    for message in (*dialogue.all("RequestVote"), *dialogue.all("RequestVoteResult")):
        dialogue.drop(message)
    return audit(begun_midway(dialogue.packets()))


def decrease_commit_index(dialogue: Transcript) -> Utterance:
    """Make the leader's commit index decrease once."""
    beat = dialogue.find("AppendEntries", 60, receiver=2, n_entries=0)
    return beat.set(leader_commit=beat.fields["leader_commit"] - 5)


def test_messages_are_checked_by_host() -> None:
    dialogue = transcript(CAPTURE)
    decrease_commit_index(dialogue)
    found = midway(dialogue)
    assert [(accusation.rule, accusation.verdict) for accusation in accusations(found)] == [("MON-02", "suspect")]
    (finding,) = [finding for finding in found.findings if finding.rule.id == "MON-02"]
    assert (finding.server, finding.peer) == (None, None)
    assert "Leader 10.77.77.3 sent commit index" in finding.message


def test_rules_on_logs_commits_and_acknowledgements_are_evaluated() -> None:
    found = midway(transcript(CAPTURE))
    assert accusations(found) == []
    for rule in ("MON-01", "MON-02", "MON-05", "EL-01", "LM-01", "LM-03", "REPL-05", "CM-01"):
        assert times_held(found, rule) > 20, rule


def test_identified_servers_are_checked_although_others_are_not() -> None:
    """Of five servers, only 1 and 2 request votes. Server 2's acknowledged index decreases."""
    dialogue = transcript("s1-5n-cowsql-0.22.1.pcap")
    answer = dialogue.find("AppendEntriesResult", 30, sender=2, receiver=1)
    answer.set(last_log_index=answer.fields["last_log_index"] - 5)
    found = audit(begun_midway(dialogue.packets()))
    assert [(accusation.rule, accusation.verdict) for accusation in accusations(found)] == [("MON-05", "suspect")]


def test_servers_that_share_a_host_are_not_checked_by_host() -> None:
    """Followers 1 and 2 run on one host, on different ports."""
    dialogue = transcript(CAPTURE)
    for channel in dialogue.channels:
        if channel.sender == 2:
            channel.client = channel.client._replace(host="10.77.77.1", port=channel.client.port + 7)
        if channel.receiver == 2:
            channel.server = channel.server._replace(host="10.77.77.1", port=channel.server.port + 1)
    decrease_commit_index(dialogue)
    assert accusations(midway(dialogue)) == []
