"""Decides from the records of a TLS handshake whether it succeeded, or which side aborted it. No keys are needed.

Only an alert proves an abort. A connection that is merely closed may be a health check, or a canceled leader probe.

A client that offers HTTP/2 is a web client, whose outcome says nothing about the trust between members. Members upgrade
an HTTP/1.1 connection, or use no HTTP at all.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.observations import Abort
from raft_dissect.wire.tls_handshake import ALERTS, offers_http2, validity

if TYPE_CHECKING:
    from raft_dissect.observed.observations import Connections, Observations
    from raft_dissect.values import Place

CHANGE_CIPHER, ALERT, HANDSHAKE, APPLICATION_DATA = 20, 21, 22, 23
ENCRYPTED_ALERT = 19
"""Size in bytes of an alert in TLS 1.3: two bytes, the content type and a tag."""
_CLEAR_ALERT = 2
_FINISHED = (53, 69)
"""Sizes in bytes of a Finished record in TLS 1.3, with SHA-256 and with SHA-384."""
_EMPTY = 100
"""A Certificate record up to this size holds no certificate."""
_MAX_MESSAGES = 16 * 1024
"""Maximum bytes of plaintext handshake messages kept per side. The certificate is among the first messages."""
_VERIFIED_NS = 2_000_000_000
"""A TLS 1.3 server rejects a client's certificate within this time. A later alert is `close_notify`."""


class Handshake:
    """One handshake, from its ClientHello until its outcome is recorded in the route."""

    __slots__ = (
        "_certificate_ns",
        "_certificate_size",
        "_has_hole",
        "_is_encrypted",
        "_messages",
        "_observations",
        "_route",
        "is_open",
    )

    def __init__(self, observations: Observations, route: Connections) -> None:
        self._observations, self._route = observations, route
        self.is_open = True
        self._messages = {True: b"", False: b""}
        """The plaintext handshake messages, indexed by whether the client sent them."""
        self._is_encrypted = {True: False, False: False}
        self._certificate_ns = self._certificate_size = 0
        """When a TLS 1.3 client sent its Certificate message, and the size of that record."""
        self._has_hole = False
        """Whether the records that prove success may be hidden, so that an encrypted alert may be `close_notify`."""

    def record(self, by_client: bool, kind: int, size: int, body: bytes, place: Place) -> None:
        """Process the next record of either side. `body` is the captured part of a plaintext record."""
        if kind == APPLICATION_DATA:
            self._encrypted(by_client, size, place)
        elif kind == CHANGE_CIPHER:
            self._is_encrypted[by_client] = True
        elif kind == ALERT:
            is_fatal = size == len(body) == _CLEAR_ALERT and body[1] in ALERTS
            self._end(self._abort(by_client, place, ALERTS[body[1]]) if is_fatal else None)
        elif all(self._is_encrypted.values()):  # the second Finished of TLS 1.2
            self._succeed(place)
        elif not self._is_encrypted[by_client]:
            self._messages[by_client] = (self._messages[by_client] + body)[:_MAX_MESSAGES]
            if by_client and offers_http2(self._messages[by_client]):
                self._end(None)

    def note_hole(self, by_client: bool) -> None:
        """Record that lost or reordered segments have hidden records of one side."""
        self._has_hole |= by_client or bool(self._certificate_ns)

    def _encrypted(self, by_client: bool, size: int, place: Place) -> None:
        """Classify an encrypted TLS 1.3 record by its size: no other record is as short as an alert."""
        if self._has_hole and size == ENCRYPTED_ALERT:
            self._end(None)
        elif not self._certificate_ns:
            if by_client and size == ENCRYPTED_ALERT:
                self._end(self._abort(by_client, place))
            elif by_client and size in _FINISHED:
                self._succeed(place)
            elif by_client:
                self._certificate_ns, self._certificate_size = place.time_ns, size
        elif place.time_ns - self._certificate_ns > _VERIFIED_NS or (not by_client and size != ENCRYPTED_ALERT):
            self._succeed(place)
        elif size == ENCRYPTED_ALERT:
            self._end(None if by_client else self._abort(by_client, place))

    def _abort(self, by_client: bool, place: Place, alert: str | None = None) -> Abort:
        presented = validity(self._messages[not by_client])
        has_certificate = presented is not None or (alert is None and (by_client or self._certificate_size > _EMPTY))
        return Abort(place, by_client, alert, presented, has_certificate)

    def _succeed(self, place: Place) -> None:
        self._route.mark("secured", place)
        self._end(None)

    def _end(self, abort: Abort | None) -> None:
        self.is_open = False
        self._messages.clear()
        if abort is not None:
            self._route.aborted(abort)
            self._observations.sees_aborts = True
