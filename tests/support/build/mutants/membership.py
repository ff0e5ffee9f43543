"""Illegal configuration changes, and servers that ignore their configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.values import Endpoint
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import BEAT, SECOND, wait
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.support.build.mutations import Channel, Transcript, Utterance

MEMBERS = "s6-canon-0.18.1.pcap"
"""Server 3 leads term 2, adds servers 4 and 5, and removes 4, 1 and finally, with entry 335, itself."""
DQLITE = "dq4-dqlite-1.18.6.pcap"
FIVE = "s1-5n-cowsql-0.22.1.pcap"
"""Server 1 leads term 2 and four followers, who have all of its 62 entries at the end."""


def changes(dialogue: Transcript, index: int) -> list[Utterance]:
    """The messages whose only entry has this index."""
    return dialogue.all("AppendEntries", prev_log_index=index - 1, n_entries=1)


def put(message: Utterance, servers: Iterable[wire.ConfigurationServer]) -> Utterance:
    """Replace the only entry of a message with a change to these servers."""
    return message.set_entry(0, type=table.CHANGE, data=wire.encode_configuration(servers))


def roles(servers: Iterable[wire.ConfigurationServer], changed: dict[int, int]) -> list[wire.ConfigurationServer]:
    """The servers with some roles changed."""
    return [each._replace(role=changed.get(each.id, each.role)) for each in servers]


@mutant("MEM-01", MEMBERS)
def changes_twice_at_once(dialogue: Transcript) -> Utterance:
    """A leader adds a server with entry 336, right after its change in entry 335."""
    (first, *_) = changes(dialogue, 335)
    added = dialogue.opening(3, 1).handshake.address
    servers = [*wire.decode_configuration(first.entries[0].data), wire.ConfigurationServer(3, added, table.SPARE)]
    message, other = changes(dialogue, 336)
    put(other, servers)
    return put(message, servers)


@mutant("MEM-02", MEMBERS)
def changes_two_roles(dialogue: Transcript) -> Utterance:
    """A leader demotes server 4 and promotes server 5 in the same entry, 172."""
    message, *others = changes(dialogue, 172)
    servers = roles(wire.decode_configuration(message.entries[0].data), {5: table.VOTER})
    for each in others:
        put(each, servers)
    return put(message, servers)


@mutant("MEM-03", MEMBERS)
def promotes_an_empty_server(dialogue: Transcript) -> Utterance:
    """A leader makes server 4 a voter, which acknowledges its first entry two seconds later."""
    promotion = changes(dialogue, 60)[0]
    late = promotion.time_ns + 2 * SECOND
    for each in dialogue.all("AppendEntriesResult", sender=4, rejected=0, where=lambda each: each.time_ns < late):
        dialogue.drop(each)
    return promotion


@mutant("MEM-04", MEMBERS)
def keeps_leading_after_its_removal(dialogue: Transcript) -> Utterance:
    """A leader that has removed itself sends heartbeats for half a second after this is committed."""
    removed = dialogue.find("AppendEntries", -1, sender=3)
    wait(dialogue, dialogue.find("RequestVote", after=removed), SECOND // 2, 3, 2, 5)
    for each in dialogue.all("AppendEntries", sender=3, after=removed):
        each.set(leader_commit=335)
    return dialogue.find("AppendEntries", 2, sender=3, receiver=2, leader_commit=335)


@mutant("MEM-05", DQLITE)
def campaigns_as_a_standby(dialogue: Transcript) -> Utterance:
    """A leader demotes a voter to standby with entry 197, and that server then requests pre-votes twice."""
    asks = dialogue.all("RequestVote")
    server = asks[0].sender
    messages = changes(dialogue, 197)
    before = dialogue.find("AppendEntries", prev_log_index=5, n_entries=1)
    servers = wire.decode_configuration(before.entries[0].data)
    for each in messages:
        put(each, roles(servers, {server or 0: table.STANDBY}))
    for each in asks:
        for wait_ns in (SECOND // 2, SECOND):
            delay_ns = messages[0].time_ns + wait_ns - asks[0].time_ns
            dialogue.duplicate(each, delay_ns=delay_ns, sender=server, receiver=each.receiver).set(last_log_index=206)
    return dialogue.find("RequestVote", len(asks) * 2)


@mutant("MEM-06", FIVE, before=30)
def splits_the_cluster(dialogue: Transcript) -> Utterance:
    """Servers 4 and 5 are given their own configuration by hand, and run beside the others for six seconds."""
    for each in changes(dialogue, 2):
        put(each, [server(id_) for id_ in range(1, 6)])
    last = dialogue.find("AppendEntriesResult", -1)
    begin = last.time_ns + 2 * SECOND
    wait(dialogue, last, 9 * SECOND, 1, 2, 3)
    there, back = connect(dialogue, 4, 5, begin), connect(dialogue, 5, 4, begin + MILLISECOND)
    asks = {"term": 3, "candidate_id": 4, "last_log_index": 62, "last_log_term": 2}
    send(dialogue, there, begin + 2 * MILLISECOND, "RequestVote", asks)
    send(dialogue, back, begin + 3 * MILLISECOND, "RequestVoteResult", {"term": 3, "vote_granted": 1})
    own = (3, table.CHANGE, wire.encode_configuration([server(4), server(5)]))
    request = {"term": 3, "prev_log_index": 62, "prev_log_term": 2, "leader_commit": 61}
    result = {"term": 3, "last_log_index": 63}
    send(dialogue, there, begin + 4 * MILLISECOND, "AppendEntries", request, own)
    send(dialogue, back, begin + 5 * MILLISECOND, "AppendEntriesResult", result)
    request = {"term": 3, "prev_log_index": 63, "prev_log_term": 3, "leader_commit": 63}
    for time_ns in range(begin + BEAT, begin + 6 * SECOND, BEAT):
        send(dialogue, there, time_ns, "AppendEntries", request)
        answer = send(dialogue, back, time_ns + MILLISECOND, "AppendEntriesResult", result)
    return answer


@mutant("MEM-07", MEMBERS)
def joins_with_a_loopback_address(dialogue: Transcript) -> Utterance:
    """Server 4 is added with entry 32, and has a loopback address in this and all later configurations."""
    for each in dialogue.all("AppendEntries"):
        for number, entry in enumerate(each.entries):
            if entry.type == table.CHANGE:
                servers = wire.decode_configuration(entry.data)
                moved = [server._replace(address="127.0.0.1:9001") if server.id == 4 else server for server in servers]
                each.set_entry(number, data=wire.encode_configuration(moved))
    return changes(dialogue, 32)[0]


def server(id_: int) -> wire.ConfigurationServer:
    """A voter of `FIVE`."""
    return wire.ConfigurationServer(id_, f"10.77.77.{id_}:8081", table.VOTER)


def connect(dialogue: Transcript, sender: int, receiver: int, time_ns: int) -> Channel:
    """A connection of one server of `FIVE` to another one."""
    hello = wire.encode_handshake("raft", sender, server(sender).address)
    client, listener = Endpoint(f"10.77.77.{sender}", 50000), Endpoint(f"10.77.77.{receiver}", 8081)
    return dialogue.connect(sender, receiver, client, listener, time_ns, hello)


def send(
    dialogue: Transcript,
    channel: Channel,
    time_ns: int,
    name: str,
    fields: dict[str, int],
    *entries: tuple[int, int, bytes],
) -> Utterance:
    """Add a message from a server of `FIVE`."""
    data = wire.encode_message(table.MESSAGE_NUMBERS[name], fields, layout="w-0.22.1", entries=entries)
    return dialogue.send(channel, data, time_ns)
