"""The cleartext parts of a TLS handshake: protocols, alerts and, up to TLS 1.2, the validity of certificates."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import NamedTuple

ALERTS = {
    20: "bad_record_mac",
    40: "handshake_failure",
    42: "bad_certificate",
    43: "unsupported_certificate",
    44: "certificate_revoked",
    45: "certificate_expired",
    46: "certificate_unknown",
    47: "illegal_parameter",
    48: "unknown_ca",
    49: "access_denied",
    50: "decode_error",
    51: "decrypt_error",
    70: "protocol_version",
    71: "insufficient_security",
    80: "internal_error",
    112: "unrecognized_name",
    116: "certificate_required",
    120: "no_application_protocol",
}
"""The descriptions of fatal alerts (RFC 8446, section 6)."""
_CERTIFICATE = 11
_SESSION_ID_AT = 38
"""The offset in a ClientHello after its header, version and random bytes (RFC 8446, section 4.1.2)."""
_ALPN = b"\x00\x10"
_HTTP2 = b"h2"
_VERSION_TAG = 0xA0
_UTC_TIME = 0x17
_FIELDS_BEFORE_ISSUER = 2
"""The serial number and the signature algorithm (RFC 5280, section 4.1)."""


class Validity(NamedTuple):
    """The period in which a certificate is valid, in seconds since the epoch."""

    not_before: int
    not_after: int


def offers_http2(hello: bytes) -> bool:
    """Whether the readable part of a ClientHello offers HTTP/2 by ALPN (RFC 7301)."""
    if _HTTP2 not in hello:
        return False
    rest = hello[_SESSION_ID_AT:]
    for width in (1, 2, 1):  # the session id, the cipher suites and the compression methods
        rest = _vector(rest, width)[1]
    extensions = _vector(rest, 2)[0]
    while extensions and not extensions.startswith(_ALPN):
        extensions = _vector(extensions[2:], 2)[1]
    name, names = b"", _vector(extensions[4:], 2)[0]
    while names and name != _HTTP2:
        name, names = _vector(names, 1)
    return name == _HTTP2


def _vector(data: bytes, width: int) -> tuple[bytes, bytes]:
    """Return the content of a vector whose length takes `width` bytes, and the bytes after it."""
    end = width + int.from_bytes(data[:width], "big")
    return data[width:end], data[end:]


def validity(messages: bytes) -> Validity | None:
    """Return the validity period of the first certificate in one side's handshake; None if none is readable."""
    at = 0
    while at < len(messages) and messages[at] != _CERTIFICATE:
        at += 4 + int.from_bytes(messages[at + 1 : at + 4], "big")
    return certificate_validity(messages[at + 10 :])  # after the lengths of the message, the chain and the certificate


def certificate_validity(certificate: bytes) -> Validity | None:
    """Return the validity period of a DER-encoded certificate; None if it is unreadable."""
    try:
        return _validity(certificate)
    except IndexError, ValueError:
        return None


def certificate_issuer(certificate: bytes) -> bytes | None:
    """Return a value that identifies the issuer of a DER-encoded certificate; None if it is unreadable.

    Self-signed certificates often have the same name, so their public key is part of the value.
    """
    try:
        issuer, _, subject, key = _fields(certificate, 4)
    except IndexError, ValueError:
        return None
    return issuer + key if issuer == subject else issuer


def _validity(certificate: bytes) -> Validity:
    _, times = _fields(certificate, 2)
    return Validity(_time(times), _time(_element(times)[1]))


def _fields(certificate: bytes, count: int) -> list[bytes]:
    """Return the contents of the first `count` of these fields: issuer, validity, subject and public key."""
    rest, fields = _element(_element(certificate)[0])[0], []
    for _ in range(_FIELDS_BEFORE_ISSUER + (rest[0] == _VERSION_TAG) + count):
        field, rest = _element(rest)
        fields.append(field)
    return fields[-count:]


def _element(der: bytes) -> tuple[bytes, bytes]:
    """Return the content of the first DER element, and the bytes after it."""
    length, start = der[1], 2
    if length & 0x80:
        start += length & 0x7F
        length = int.from_bytes(der[2:start], "big")
    return der[start : start + length], der[start + length :]


def _time(der: bytes) -> int:
    text = _element(der)[0].decode("ascii")
    if der[0] == _UTC_TIME:
        text = ("19" if text >= "50" else "20") + text
    return int(datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC).timestamp())
