"""The requests of one side of a client's connection, with the responses of the other.

A client says nothing more before it was answered, so a response belongs to the last request before it. That holds by
the order of the packets, whichever direction is delivered first.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import TYPE_CHECKING

from raft_dissect.streams.speakers import Speaker, is_request, is_response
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
_MOST_GAPS = 10
"""Gaps that are remembered of a connection until it is known to be a client's."""
MAX_SKEW = 32
"""Messages by which one direction may be ahead of the other while it is not known which side is the client."""


class ClientConnection:
    """Pairs the requests of one side of a connection with the responses of the other."""

    def __init__(self, events: list[ClientEvent]) -> None:
        self._events = events
        self.client: Speaker | None = None
        """The side that asks, once that is known."""
        self._speaking = 2
        self._gaps: deque[ClientGap] = deque(maxlen=_MOST_GAPS)  # as long as nobody knows that it is a client's

    def pair(self, speaker: Speaker) -> None:
        """Take note of what a side has just said."""
        client = self.client
        if client is None:
            client = _who_asks(speaker)
            if client is None:
                return
            self.recognise(client)
        server = client.peer
        requests, responses = client.heard, server.heard
        while requests and responses:
            begun = responses[0].begun
            if len(requests) > 1:
                self._pass_over(client, responses[0])
            request = requests[0]
            response = server.take_heard()
            if request.ended < begun:
                is_last = response.type != ROWS or not (response.tail or response.body).endswith(_MORE_ROWS)
                self._tell(client.take_heard() if is_last else request, response, is_last)

    def _pass_over(self, client: Speaker, response: ClientMessage) -> None:
        """Tell of the requests before the one that is answered: interrupted, or answered in what is missing."""
        requests = client.heard
        while len(requests) > 1 and requests[1].ended < response.begun:
            interrupted = requests[1].type == _INTERRUPT
            if interrupted and response.type != EMPTY:
                return  # it was answered before the server knew
            self._tell(client.take_heard(), response if interrupted else None)

    def _tell(self, request: ClientMessage, response: ClientMessage | None, is_last: bool = True) -> None:
        if response is not None:
            response.is_request = False
        self._events.append(ClientExchange(request, response, is_last))

    def recognise(self, client: Speaker) -> None:
        """Know which side asks."""
        self.client = client
        self._events += self._gaps

    def lack(self, speaker: Speaker, size: int | None, place: Place) -> None:
        """Tell of bytes that are missing, once this is known to be a client's connection."""
        gap = ClientGap(speaker.stream, place, size)
        (self._gaps if self.client is None else self._events).append(gap)

    def end(self, place: Place, reason: StreamEnd) -> None:
        """Know that one side says nothing more."""
        self._speaking -= 1
        if self._speaking or self.client is None:
            return
        while self.client.heard:
            self._tell(self.client.take_heard(), None)
        self._events.append(ClientClosed(self.client.stream, place, reason))


def _proves(first: ClientMessage, second: ClientMessage) -> bool:
    """Whether two messages that follow one another must be a request and the response to it."""
    fits = second.type in (FAILURE, _ANSWERS.get(first.type)) and is_request(first) and is_response(second)
    return fits and not (is_response(first) and is_request(second))


def _who_asks(speaker: Speaker) -> Speaker | None:
    """The client, if the last message of a speaker and those of its peer around it show who that is."""
    message = speaker.heard[-1]
    around = list(islice(reversed(speaker.peer.heard), MAX_SKEW))
    before = next((other for other in around if other.ended < message.begun), None)
    # Each message is tried with its first successor only, because decoding a large one again would be quadratic.
    is_next = before is not None and (len(speaker.heard) == 1 or speaker.heard[-2].begun <= before.ended)
    if before is not None and is_next and _proves(before, message):
        return speaker.peer
    after = next((other for other in reversed(around) if other.begun > message.ended), None)
    return speaker if after is not None and _proves(message, after) else None
