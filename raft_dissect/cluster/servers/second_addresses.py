"""Identifies the listed member that sends from an unlisted address, as on a multihomed host or behind NAT.

A handshake would name the sender, but the capture normally begins long after it. Two facts of Raft replace it: the
responses of a term go to its only leader, and only a follower that receives requests responds.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.addresses import port_number
from raft_dissect.util.bounded import put
from raft_dissect.wire.table import APPEND_ENTRIES, APPEND_ENTRIES_RESULT

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.identity import Identities
    from raft_dissect.values import Endpoint, Member, Message, Place, Stream

_MIN_RESPONSES = 3
"""After so many responses, the capture has the requests too, wherever in a round it began."""
_MAX_MESSAGES = 256
"""A sender that is still unknown after so many messages is left to the fast path."""
_MAX_STREAMS = 64


class _Use(NamedTuple):
    """The type and the term of a stream's latest message, and the number of messages examined."""

    type: int
    term: int
    messages: int


class SecondAddresses:
    """Pairs the requests and responses of one cluster, and enters the senders that follow into `identities`."""

    def __init__(self, identities: Identities) -> None:
        self._identities, self._directory = identities, identities.directory
        self._uses: dict[Stream, _Use] = {}
        self._latest: dict[tuple[str, Endpoint], Stream] = {}
        self._unconnected: set[Member] = set()
        """The members whose port was tried in vain. If one returns, the capture shows the new connection to it."""

    def failed(self, host: str, port: int | None) -> None:
        """Record a connection attempt that was refused or got no response. Without a port, the host was not found."""
        member = self._directory.listed_on(host)
        if member is not None and port in (None, port_number(member.address)):
            self._unconnected.add(member)

    def connected(self, stream: Stream, place: Place) -> None:
        """Record a stream that is in use. A server has one connection to each peer, so a second one reveals NAT."""
        host, directory = stream.source.host, self._directory
        other = self._latest.get((host, stream.destination))
        if other is stream:
            return
        put(self._latest, (host, stream.destination), stream, _MAX_STREAMS)
        held = None if other is None or (other.handshake and stream.handshake) else other.observed
        # In a file, the observations can be ahead of the messages.
        is_open = held is not None and (held.end.place > place if held.end else not held.is_over)
        if is_open and not directory.has_listener(host):
            directory.shared.add(host)

    def is_pending(self, stream: Stream) -> bool:
        """Whether further messages may identify a stream's sender, so that they must not bypass `message`."""
        return self._is_unknown(stream) and self._messages(stream) < _MAX_MESSAGES

    def message(self, message: Message) -> list[Stream]:
        """Record a message, and return the streams for which only one sender is possible now."""
        stream, fields = message.stream, message.fields
        if message.type not in (APPEND_ENTRIES, APPEND_ENTRIES_RESULT) or fields.get("rejected") or message.partial:
            return []  # a rejection can carry a newer term to a deposed leader
        is_first = stream not in self._uses
        put(self._uses, stream, _Use(message.type, fields["term"], self._messages(stream) + 1), _MAX_STREAMS)
        affected = self._uses if is_first else (stream,)
        return [other for other in affected if self.is_pending(other) and self._identify(other)]

    def _identify(self, stream: Stream) -> bool:
        use = self._uses[stream]
        possible = self._leaders(stream, use) if use.type == APPEND_ENTRIES else self._followers(stream, use)
        member = possible.pop() if len(possible) == 1 else None
        if member is None or not member.id:
            return False
        self._identities.paired(stream, member.id, member.address)
        return True

    def _messages(self, stream: Stream) -> int:
        return self._uses[stream].messages if stream in self._uses else 0

    def _is_unknown(self, stream: Stream) -> bool:
        """Whether an unidentified sender at an unlisted address sends to a listed one."""
        listed_on = self._directory.listed_on
        is_to_member = stream.handshake is None and listed_on(stream.destination.host) is not None
        return is_to_member and listed_on(stream.source.host) is None and self._identities.sender(stream).id is None

    def _streams(self, type_: int, term: int) -> list[Stream]:
        return [stream for stream, use in self._uses.items() if (use.type, use.term) == (type_, term)]

    def _leaders(self, stream: Stream, use: _Use) -> set[Member | None]:
        responses = self._streams(APPEND_ENTRIES_RESULT, use.term)
        if any(other.source.host == stream.source.host for other in responses):
            return set()  # the messages of several servers have been counted as those of one
        return {self._directory.listed_on(other.destination.host) for other in responses}

    def _followers(self, stream: Stream, use: _Use) -> set[Member | None]:
        directory, host = self._directory, stream.source.host
        addressed = {other.destination.host for other in self._streams(APPEND_ENTRIES, use.term)}
        if own := addressed.intersection(directory.same_process(host)):
            return set(map(directory.listed_on, own))
        others = [other for other in self._streams(APPEND_ENTRIES_RESULT, use.term) if other is not stream]
        if use.messages < _MIN_RESPONSES or host in addressed or any(map(self._is_unknown, others)):
            return set()
        receiving = set(map(directory.listed_on, addressed))
        # A trace may not show the requests to every replica.
        silent = receiving | ({member for member in directory.listed if member.role != "spare"} - self._unconnected)
        silent -= set(map(directory.listed_on, (stream.destination.host, *(other.source.host for other in others))))
        responding = {self._identities.sender(other).id for other in others}
        silent -= {member for member in directory.listed if member.id and member.id in responding}
        return silent if silent <= receiving else set()
