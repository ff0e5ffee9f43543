"""Resolves the members' names, and probes each member with a TLS handshake that presents no client certificate.

LXD and Incus also get two anonymous HTTP requests, which show their clock and whether they serve their API.
"""

from __future__ import annotations

import errno
import json
import mmap
import re
import socket
import ssl
import sys
import time
from contextlib import suppress
from email.utils import parsedate_to_datetime
from threading import Lock, Thread
from typing import TYPE_CHECKING

from raft_dissect.host.path_mtu import failing_mtu
from raft_dissect.util.addresses import canonical, is_literal, is_place, split
from raft_dissect.values.host import PROBE_MSS, Probe
from raft_dissect.wire.icmp import IPV4_REJECTIONS, IPV6_REJECTIONS
from raft_dissect.wire.tls_handshake import certificate_issuer, certificate_validity

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.values import Member
    from raft_dissect.values.host import ProbeOutcome


STEP_SECONDS = 4.0
"""The timeout of the connection, and of the handshake. Linux repeats a SYN after 1 and 3 s, and gives up ARP at 3 s."""
_LOOKUP_SECONDS = 2.0
_API_SECONDS = 3.0
_MAX_HEADER_BYTES = 4096
_RETRY_SECONDS = 20.0
"""The pause after an unanswered API request. It is longer than a run without `--wait`."""
_MAX_ADDRESSES = 4
"""The number of addresses of one name that are used."""
_MAX_THREADS = 256
_RECEIVE_ERRORS = {socket.AF_INET: (socket.IPPROTO_IP, 11), socket.AF_INET6: (socket.IPPROTO_IPV6, 25)}
"""The socket options IP_RECVERR and IPV6_RECVERR."""
_TYPE_AND_CODE = slice(5, 7)
"""`ee_type` and `ee_code` in `struct sock_extended_err`."""
_REJECTIONS = {socket.AF_INET: IPV4_REJECTIONS, socket.AF_INET6: IPV6_REJECTIONS}
_ANCILLARY_BYTES = 256
_RECEIVED_BYTES = slice(128, 136)
"""`tcpi_bytes_received` in `struct tcp_info`."""
_DATA_SEGMENTS = slice(152, 156)
"""`tcpi_data_segs_in`, which includes those that arrived out of order."""
_RETRANSMISSIONS = slice(100, 104)
"""`tcpi_total_retrans`, which includes SYNs."""
_MOST_ALIVE_FIRST: tuple[ProbeOutcome, ...] = (
    "responded",
    "stalled",
    "refused",
    "rejected",
    "timeout",
    "unreachable",
    "no_port",
)
_ERRORS: dict[int | None, ProbeOutcome] = {
    errno.ECONNREFUSED: "refused",
    errno.ECONNRESET: "responded",
    errno.EHOSTUNREACH: "unreachable",
    errno.ENETUNREACH: "unreachable",
    errno.EADDRNOTAVAIL: "unreachable",
    errno.EINVAL: "unreachable",  # a blackhole route
    errno.EACCES: "rejected",
    errno.EPERM: "rejected",
    errno.ETIMEDOUT: "timeout",
}


class Api:
    """The API of LXD or Incus at the members. Create it before forking: the rounds of probes share its memory.

    A daemon that is starting keeps a file descriptor for each unanswered request, so those are not repeated at once.
    """

    def __init__(self) -> None:
        self._memory = mmap.mmap(-1, 1 << 16)
        self._lock = Lock()

    def is_unanswered(self, endpoint: str) -> bool:
        """Whether a recent request to this endpoint got no response."""
        with self._lock:
            return endpoint in self._recent()

    def note_unanswered(self, endpoint: str) -> None:
        """Record that a request has just timed out."""
        with self._lock:
            self._memory[:] = (
                json.dumps(self._recent() | {endpoint: time.monotonic()}).encode().ljust(len(self._memory))
            )

    def _recent(self) -> dict[str, float]:
        times = json.loads(self._memory[:].strip(b"\0") or b"{}")
        return {endpoint: at for endpoint, at in times.items() if time.monotonic() - at < _RETRY_SECONDS}


def resolve(members: Sequence[Member]) -> tuple[Member, ...]:
    """Return the members with the addresses of their DNS names. A lookup that takes too long leaves `resolved` None."""
    hosts = [split(member.address)[0] for member in members]
    found = _in_parallel(_look_up, [host for host in hosts if not is_literal(host)], _LOOKUP_SECONDS)
    return tuple(member._replace(resolved=found.get(host)) for member, host in zip(members, hosts, strict=True))


def ip_addresses(member: Member) -> tuple[str, ...]:
    """Return a member's IP address, or those that its name has resolved to."""
    host = split(member.address)[0]
    if not is_place(member.address):
        return ()
    return (host,) if is_literal(host) else member.resolved or ()


def probe(members: Sequence[Member], seconds: float = STEP_SECONDS, api: Api | None = None) -> tuple[Probe, ...]:
    """Probe all members at once, within about twice `seconds`. Members without an IP address are left out.

    Pass `api` if the members are LXD or Incus servers.
    """
    targets = {
        member.address: [f"[{host}]:{split(member.address)[1]}" for host in ip_addresses(member)] for member in members
    }
    endpoints = [endpoint for each in targets.values() for endpoint in each]
    issuers: list[bytes] = []
    found = _in_parallel(lambda endpoint: _probe(endpoint, seconds, issuers, api), endpoints, 2 * seconds + 1)
    results = {address: [*filter(None, map(found.get, each))] for address, each in targets.items()}
    return tuple(
        min(each, key=lambda result: _MOST_ALIVE_FIRST.index(result.outcome))._replace(address=address)
        for address, each in results.items()
        if each
    )


def _in_parallel[R](function: Callable[[str], R], keys: Sequence[str], seconds: float) -> dict[str, R]:
    """Return the results that are ready in time. The threads are daemons, because a lookup cannot be interrupted."""
    results: dict[str, R] = {}

    def run(key: str) -> None:
        results[key] = function(key)

    threads = [Thread(target=run, args=(key,), daemon=True) for key in [*dict.fromkeys(keys)][:_MAX_THREADS]]
    for thread in threads:
        thread.start()
    deadline = time.monotonic() + seconds
    for thread in threads:
        thread.join(max(deadline - time.monotonic(), 0))
    return dict(results)


def _look_up(name: str) -> tuple[str, ...] | None:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except socket.gaierror:
        return ()
    except OSError, ValueError:
        return None
    return tuple(dict.fromkeys(canonical(str(address[0])) for *_, address in found))[:_MAX_ADDRESSES]


def _probe(endpoint: str, seconds: float, issuers: list[bytes], api: Api | None) -> Probe | None:
    """Return None if this host could not make the attempt, which says nothing about the member.

    The threads of one round append to `issuers`, and number each issuer by its first position.
    """
    host, port = split(endpoint)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    begun_ns, deadline = time.time_ns(), time.monotonic() + seconds
    with suppress(OSError, ValueError, OverflowError), socket.socket(family) as connection:
        socket.inet_pton(family, host.partition("%")[0])  # otherwise `connect` would look up a malformed address
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, PROBE_MSS)
        connection.setsockopt(*_RECEIVE_ERRORS[family], 1)
        _keep_alive(connection)
        connection.settimeout(seconds)
        try:
            connection.connect((host, int(port)))
        except TimeoutError:
            return Probe(endpoint, "timeout")
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL and _has_source_address(family, host, int(port)):
                return Probe(endpoint, "no_port")
            outcome = "rejected" if _was_rejected(connection) else _ERRORS.get(error.errno)
            denied_ns = begun_ns if outcome in ("refused", "rejected") else None
            return outcome and Probe(endpoint, outcome, denied_ns=denied_ns)
        found = _handshake(connection, endpoint, issuers, api)
        if found.outcome != "responded" or time.monotonic() > deadline:
            return found
        mtu = failing_mtu(family, (host, int(port)), _context(), completes=api is not None)
        return found._replace(failing_mtu=mtu)
    return None


def _keep_alive(connection: socket.socket) -> None:
    """Send a keep-alive after each second of silence. Nothing else repeats a lost reset, which looks like a hang."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL):
        connection.setsockopt(socket.IPPROTO_TCP, option, 1)


def _has_source_address(family: socket.AddressFamily, host: str, port: int) -> bool:
    """Whether this host has an address from which to reach another. Connecting a UDP socket sends nothing."""
    with socket.socket(family, socket.SOCK_DGRAM) as datagrams:
        return datagrams.connect_ex((host, port)) != errno.EADDRNOTAVAIL


def _was_rejected(connection: socket.socket) -> bool:
    """Whether a firewall's ICMP error ended the attempt. `connect` reports it like a reset, or a missing route."""
    connection.setblocking(False)
    try:
        _, errors, _, _ = connection.recvmsg(0, _ANCILLARY_BYTES, socket.MSG_ERRQUEUE)
    except OSError:
        return False
    return any(tuple(error[_TYPE_AND_CODE]) in _REJECTIONS[connection.family] for _, _, error in errors)


def _context() -> ssl.SSLContext:
    """The certificate is only read: nothing is sent that would need a trusted peer."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _handshake(connection: socket.socket, endpoint: str, issuers: list[bytes], api: Api | None) -> Probe:
    with _context().wrap_socket(connection, do_handshake_on_connect=False) as secured:
        try:
            secured.do_handshake()
        except TimeoutError:
            return Probe(endpoint, _after_timeout(secured))
        except ConnectionAbortedError:
            raise  # this host destroyed the socket, as `ss -K` does
        except OSError as error:  # an alert, or a server without TLS
            is_plaintext = isinstance(error, ssl.SSLError) and error.reason == "WRONG_VERSION_NUMBER"
            found = _described(endpoint, _certificate_before_alert(secured), issuers)
            return found._replace(issuer=0 if is_plaintext else found.issuer, is_closed=not _has_received(secured))
        found = _described(endpoint, secured.getpeercert(binary_form=True) or b"", issuers)
        return found if api is None else _with_api(found, secured, api)


def _certificate_before_alert(connection: ssl.SSLSocket) -> bytes:
    """Return the server's certificate from a failed handshake, in DER; empty if it sent none.

    In TLS 1.2 a server that requires a client certificate aborts the handshake, and `getpeercert` then raises an error.
    """
    session = connection._sslobj  # type: ignore[attr-defined]  # the public method requires a session
    chain = session and session.get_unverified_chain()  # a connection that was reset at once has no session
    return ssl.PEM_cert_to_DER_cert(chain[0].public_bytes()) if chain else b""


def _described(endpoint: str, certificate: bytes, issuers: list[bytes]) -> Probe:
    found = Probe(endpoint, "responded", *(certificate_validity(certificate) or ()))
    if issuer := certificate_issuer(certificate):
        issuers.append(issuer)
        found = found._replace(issuer=issuers.index(issuer) + 1)
    return found


def _with_api(found: Probe, connection: ssl.SSLSocket, api: Api) -> Probe:
    """Add the member's clock and the status of its API. Neither request needs trust, and no body is read.

    Go's HTTP server answers `OPTIONS *` itself. A daemon that is starting then leaves the second request unanswered.
    """
    connection.settimeout(_API_SECONDS)
    with suppress(OSError, ValueError, OverflowError):
        sent = time.time()
        date = re.search(r"\r\nDate: ([^\r]+ GMT)", _header(connection, "OPTIONS *"))
        if date is None:
            return found
        # The date is rounded down to seconds, and was taken between the request and the response.
        theirs = parsedate_to_datetime(date[1]).timestamp()
        found = found._replace(clock_offset=int(max(theirs - time.time(), 0) + min(theirs + 1 - sent, 0)))
        if api.is_unanswered(found.address):
            return found._replace(api_status=0)
        try:
            status = re.match(r"HTTP/1\.[01] ([0-9]{3})", _header(connection, "GET /1.0"))
        except TimeoutError:
            if _tcp_counter(connection, _RETRANSMISSIONS):
                return found  # the request or its response may have been lost
            api.note_unanswered(found.address)
            return found._replace(api_status=0)
        return found._replace(api_status=int(status[1]) if status else None)
    return found


def _header(connection: ssl.SSLSocket, request: str) -> str:
    connection.sendall(f"{request} HTTP/1.1\r\nHost: member\r\nUser-Agent: raft-dissect\r\n\r\n".encode())
    return connection.recv(_MAX_HEADER_BYTES).partition(b"\r\n\r\n")[0].decode("latin-1")


def _after_timeout(connection: socket.socket) -> ProbeOutcome:
    """Return the outcome of an unfinished handshake. Only on a path without losses does it implicate the process."""
    if _has_received(connection):
        return "responded"  # an overloaded prober can run out of time although the server has responded
    is_lossy = _tcp_counter(connection, _RETRANSMISSIONS) or _tcp_counter(connection, _DATA_SEGMENTS)
    return "timeout" if is_lossy else "stalled"


def _has_received(connection: socket.socket) -> bool:
    return _tcp_counter(connection, _RECEIVED_BYTES) > 1  # the SYN may count as one


def _tcp_counter(connection: socket.socket, field: slice) -> int:
    return int.from_bytes(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, field.stop)[field], sys.byteorder)
