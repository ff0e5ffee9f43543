"""Pair the requests on a client connection with their responses.

A client sends nothing more until it has a response, so a response belongs to the last request before it. Packet order
decides, regardless of which direction is reassembled first.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import TYPE_CHECKING

from raft_dissect.streams.client_sides import ClientSide, is_request, is_response
from raft_dissect.values.clients import ClientClosed, ClientExchange, ClientGap
from raft_dissect.wire.client_table import (
    EMPTY,
    FAILURE,
    REQUEST_NUMBERS,
    REQUESTS,
    RESPONSE_NUMBERS,
    ROWS,
    ROWS_GO_ON,
)

if TYPE_CHECKING:
    from raft_dissect.values import Place, StreamEnd
    from raft_dissect.values.clients import ClientEvent, ClientMessage

_ANSWERS = {request.number: RESPONSE_NUMBERS[request.answer] for request in REQUESTS}
_INTERRUPT = REQUEST_NUMBERS["INTERRUPT"]
_MORE_ROWS = ROWS_GO_ON.to_bytes(8, "little")
_MAX_GAPS = 10
"""Maximum gaps kept per connection until it is known to belong to a client."""
MAX_SKEW = 32
"""Maximum messages by which one direction may be ahead of the other while the client side is unknown."""


class ClientConnection:
    """Pairs the requests of one side of a connection with the responses of the other."""

    def __init__(self, events: list[ClientEvent]) -> None:
        self._events = events
        self.client: ClientSide | None = None
        """The side that sends requests, once that is known."""
        self._open_directions = 2
        self._gaps: deque[ClientGap] = deque(maxlen=_MAX_GAPS)  # held until the client side is known

    def pair(self, side: ClientSide) -> None:
        """Pair the queued requests and responses, after `side` has completed a message."""
        client = self.client
        if client is None:
            client = _client_side(side)
            if client is None:
                return
            self.recognise(client)
        server = client.peer
        requests, responses = client.unpaired, server.unpaired
        while requests and responses:
            begun = responses[0].begun
            if len(requests) > 1:
                self._skip_unanswered(client, responses[0])
            request = requests[0]
            response = server.take_unpaired()
            if request.ended < begun:
                is_last = response.type != ROWS or not (response.tail or response.body).endswith(_MORE_ROWS)
                self._emit(client.take_unpaired() if is_last else request, response, is_last)

    def _skip_unanswered(self, client: ClientSide, response: ClientMessage) -> None:
        """Emit the requests before the one being answered: they were interrupted, or their response was missed."""
        requests = client.unpaired
        while len(requests) > 1 and requests[1].ended < response.begun:
            interrupted = requests[1].type == _INTERRUPT
            if interrupted and response.type != EMPTY:
                return  # the response was sent before the interrupt arrived
            self._emit(client.take_unpaired(), response if interrupted else None)

    def _emit(self, request: ClientMessage, response: ClientMessage | None, is_last: bool = True) -> None:
        if response is not None:
            response.is_request = False
        self._events.append(ClientExchange(request, response, is_last))

    def recognise(self, client: ClientSide) -> None:
        """Record which side is the client."""
        self.client = client
        self._events += self._gaps

    def report_gap(self, side: ClientSide, size: int | None, place: Place) -> None:
        """Report a gap, or defer it until the connection is known to belong to a client."""
        gap = ClientGap(side.stream, place, size)
        (self._gaps if self.client is None else self._events).append(gap)

    def end(self, place: Place, reason: StreamEnd) -> None:
        """Record that one direction has ended."""
        self._open_directions -= 1
        if self._open_directions or self.client is None:
            return
        while self.client.unpaired:
            self._emit(self.client.take_unpaired(), None)
        self._events.append(ClientClosed(self.client.stream, place, reason))


def _proves(first: ClientMessage, second: ClientMessage) -> bool:
    """Whether two consecutive messages can only be a request and its response."""
    fits = second.type in (FAILURE, _ANSWERS.get(first.type)) and is_request(first) and is_response(second)
    return fits and not (is_response(first) and is_request(second))


def _client_side(side: ClientSide) -> ClientSide | None:
    """Return the client side, if the latest message of `side` and the peer's adjacent messages identify it."""
    message = side.unpaired[-1]
    around = list(islice(reversed(side.peer.unpaired), MAX_SKEW))
    before = next((other for other in around if other.ended < message.begun), None)
    # Each message is tried with its first successor only, because decoding a large one again would be quadratic.
    is_next = before is not None and (len(side.unpaired) == 1 or side.unpaired[-2].begun <= before.ended)
    if before is not None and is_next and _proves(before, message):
        return side.peer
    after = next((other for other in reversed(around) if other.begun > message.ended), None)
    return side if after is not None and _proves(message, after) else None
