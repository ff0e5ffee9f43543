"""Finds the responses to dqlite's `Cluster` request, without parsing the rest of the client protocol.

A server sends each response in a single write, and then waits for the next request. A response therefore starts and
ends at a segment boundary, and is recognised by its content alone, even on a connection that began before the capture.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import put
from raft_dissect.values.members import Member, MemberList
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from raft_dissect.streams.directions import Direction
    from raft_dissect.values import Endpoint

SERVERS, TYPE_AT = 3, 4
"""The type of the response, and its offset in the message header."""
_START = struct.Struct("<IIQ")
"""Body size in words; type, schema and reserved bytes; number of members."""
_HEADER = _WORD = 8
_MIN_MEMBER_WORDS = 2
"""An id and a short address."""
_MAX_WORDS = 8192
"""64 KiB, which is enough for more than a thousand members."""
_MAX_PARTIAL = 64
_MAX_RESPONDERS = 256
_REPEAT_NS = 10_000_000_000
"""An unchanged list from the same responder is emitted at most this often."""


class _Partial(NamedTuple):
    """A response that continues in the next segment."""

    content: bytes
    next_position: int


class _Emitted(NamedTuple):
    """The last list that was emitted for a responder."""

    content: bytes
    time_ns: int


class MemberLists:
    """Extracts member lists from the segments of connections that are not known to carry Raft."""

    def __init__(self) -> None:
        self._partial: dict[int, _Partial] = {}  # by stream number
        self._emitted: dict[Endpoint, _Emitted] = {}

    def take(self, direction: Direction, position: int, data: bytes) -> MemberList | None:
        """Process a segment's new data. Return the member list that it completes, unless the list is a recent repeat.

        Callers may skip a segment that cannot start a response, unless `direction.in_member_list` is set.
        """
        content = data
        if direction.in_member_list:
            direction.in_member_list = False
            partial = self._partial.pop(direction.stream.number, None)
            if partial is not None and partial.next_position == position:
                content = partial.content + data
        size = response_size(content)
        if size < len(content) or direction.framer.is_raft or direction is direction.connection.client:
            return None
        if size == len(content):
            return self._complete(direction, content)
        put(self._partial, direction.stream.number, _Partial(content, position + len(data)), _MAX_PARTIAL)
        direction.in_member_list = True
        return None

    def _complete(self, direction: Direction, content: bytes) -> MemberList | None:
        responder, place = direction.stream.source, direction.last
        last = self._emitted.get(responder)
        if last is not None and last.content == content and abs(place.time_ns - last.time_ns) < _REPEAT_NS:
            return None
        members = _decode(content[_HEADER:])
        if members is None:
            return None
        put(self._emitted, responder, _Emitted(content, place.time_ns), _MAX_RESPONDERS)
        return MemberList(members, place, responder)


def response_size(content: bytes) -> int:
    """The size in bytes of the response that starts with these bytes; -1 if they do not start one."""
    if len(content) < _START.size:
        return -1
    words, kind, count = _START.unpack_from(content)
    is_plausible = kind == SERVERS and 0 < count * _MIN_MEMBER_WORDS < words <= _MAX_WORDS
    return _HEADER + words * _WORD if is_plausible else -1


def _decode(body: bytes) -> tuple[Member, ...] | None:
    """The members in a response body; None unless it is a valid configuration."""
    from raft_dissect.wire.client_codec import decode_response  # imported lazily: few captures have a list
    from raft_dissect.wire.client_table import ROLES

    try:
        servers = decode_response(SERVERS, 0, body)["servers"]
    except MalformedError:
        return None
    members = []
    for server in servers:
        address, role = server["address"], server.get("role")
        if not (server["id"] and address and address.isprintable() and (role is None or role in ROLES)):
            return None
        members.append(Member(address, ROLES.get(role), server["id"]))
    return tuple(members) if len({member.id for member in members}) == len(members) else None
