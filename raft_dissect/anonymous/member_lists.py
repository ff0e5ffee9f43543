"""Recognize `Cluster` responses by their content, as the diagnosis does, because their requests may not be captured."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.streams.member_lists import response_size
from raft_dissect.values.clients import ClientMessage
from raft_dissect.wire.client_codec import HEAD

if TYPE_CHECKING:
    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.values import Stream


class MemberResponses:
    """Consumes the segments of all streams, in capture order."""

    def __init__(self) -> None:
        self._partial: dict[int, tuple[int, bytes]] = {}  # by stream number: position and bytes so far

    def take(self, stream: Stream, chunk: Chunk) -> ClientMessage | None:
        """Return the response that `chunk` completes, provided that it starts and ends on segment boundaries."""
        position, content = self._partial.pop(stream.number, (0, b""))
        if position + len(content) != chunk.position:
            position, content = chunk.position, b""
        content += chunk.data
        size = response_size(content)
        if size > len(content):
            self._partial[stream.number] = position, content
        if size != len(content):
            return None
        _, type_, schema, _ = HEAD.unpack_from(content)
        message = ClientMessage(stream, chunk.order, chunk.place, type_, schema, content[HEAD.size :])
        message.position, message.is_request = position, False
        return message
