"""HS and TCP rules: handshakes, connection patterns, and gaps in the capture."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.reconnects import WITHIN_NS, Attempt, Reconnects
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.verdicts import NO_DEFECT
from raft_dissect.audit.words import receiver_of, sender_of
from raft_dissect.diagnosis.words import capital
from raft_dissect.util.addresses import is_loopback
from raft_dissect.util.bounded import put_newest
from raft_dissect.values.steady import STEADY_FIELDS

if TYPE_CHECKING:
    from collections.abc import Collection, Hashable

    from raft_dissect.audit.knowledge.configurations import Configuration
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.reconnects import Cause, Storm
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Diagnostic, Endpoint, Place, Stream, StreamEnd, TransportEvent

PROTOCOL = Rule(
    "HS-01",
    "The handshake has protocol version 1",
    "error",
    "A Raft connection starts with a Raft or dqlite handshake of protocol 1, or with the legacy number of dqlite "
    "before v1.6.0.",
    "observed in every release: receivers close the connection otherwise",
    "The start of a connection, with a message after the handshake.",
    "Other traffic on the port, such as SQL clients or HTTP, is ignored. Bytes count as a handshake only if a Raft "
    "message follows them.",
    "Server 10.0.0.1:40112 sent an invalid handshake to server 2: protocol 2, not 1.",
    "The receiver closes the connection, so the two servers cannot communicate.",
    fault="Unsupported handshake version",
)
INTRODUCTION = Rule(
    "HS-02",
    "The handshake has a valid id and address",
    "error",
    "The handshake's id is not 0. Its address is NUL-terminated text, padded to a multiple of 8 bytes.",
    "observed in every release: receivers abort on id 0, and read past the end of an unterminated address",
    "The start of a connection, with a message after the handshake.",
    "Bytes count as a handshake only if a Raft message follows them.",
    "A server connected to server 2 with the invalid id 0.",
    "The receiver closes the connection, aborts, or responds to the wrong address.",
    fault="Invalid id or address in a handshake",
)
ADDRESS = Rule(
    "HS-03",
    "Ids and addresses map one to one",
    "warning",
    "A server advertises its configured address, or else the same one as before. No two servers advertise the same "
    "address.",
    "Raft thesis 4",
    "Two handshakes, or a handshake and a configuration, with the same id or the same address.",
    "Advertised addresses are compared, not packet source addresses. A server can move if a configuration lists its "
    "new address within 3 s.",
    "Server 2 advertised 10.0.0.9:9001, but previously 10.0.0.2:9001 (frame 12).",
    "Responses reach the wrong server, and acknowledgements and votes can be misattributed.",
    fault="Conflicting server addresses",
)
ONE_WAY = Rule(
    "HS-04",
    "Raft connections are unidirectional",
    "warning",
    "Only the side that opened a connection sends messages on it.",
    "observed in every release: responses use a separate connection",
    "A connection captured in both directions.",
    "Only a warning, because some proxies use one connection for both directions.",
    "Server 2 and server 1 both sent messages on one connection (10.0.0.2:9001).",
    "None. Messages in the reverse direction are not read.",
    fault="Raft messages in both directions of a connection",
)
SINGLE = Rule(
    "HS-05",
    "A server has one connection to each peer",
    "note",
    "One second after opening a new connection to a peer, a server no longer sends on the old one.",
    "observed in every release",
    "Two concurrent connections between the same servers.",
    "The one second allows for the old connection to close, and for clock differences between capture points.",
    "Server 1 kept using its old connection to server 2 after opening a new one (frame 200).",
    "None, unless both connections are used, which reorders messages.",
    fault="Superseded connection still in use",
)
CANDIDATE = Rule(
    "HS-06",
    "A candidate requests votes under its own id",
    "error",
    "The candidate_id in RequestVote equals the id in the connection's handshake.",
    "Raft 5.2; observed in every release",
    "RequestVote on a connection whose handshake was captured.",
    "Only the same connection's handshake is used, never an inferred identity.",
    "Server 2 requested a vote from server 3 in term 9 with candidate_id 7.",
    "A vote can be counted for the wrong server, so a term can have two leaders that overwrite each other's entries.",
    fault="Vote requested in another server's name",
)
MEMBER = Rule(
    "HS-07",
    "Only members connect",
    "note",
    "A connecting server is in the latest configuration, or joins it within 3 s.",
    "Raft thesis 4",
    "A handshake, and a configuration.",
    "A joining server can connect before its configuration entry is captured, hence the 3 s.",
    "Server 4 connected to server 1, but is not in configuration 12 (frame 90).",
    "None by itself, since a non-member cannot vote. It may be a removed member that is unaware of its removal.",
    fault="Connection from a non-member",
)
RECONNECTS = Rule(
    "HS-08",
    "Servers reconnect at the normal rate",
    "warning",
    "A server opens fewer than five connections to a peer within 2 s. Refused attempts are only a note, since clients "
    "on the same host can cause them.",
    "observed in every release: one immediate retry, then one per second",
    "Connections or refused attempts from one server to another.",
    "Connections are counted by handshake id. Refused attempts have no handshake, so they are counted by host, and "
    "not at all between servers on one host.",
    "Server 1 opened 13 connections to server 2 within 2.0 s: 12 closed after at most 1 message, usually after "
    "AppendEntries.",
    "The two servers can barely communicate, so new entries have one replica fewer.",
    fault="Reconnect storm",
)
COMPLETE = Rule(
    "TCP-01",
    "The capture has no gaps",
    "note",
    "No bytes of a Raft connection are missing from the capture. After a gap, decoding resumes at the next message.",
    "a check of the capture, not of the servers",
    "Any connection that carried Raft.",
    "Snaplen truncation is not counted: it makes messages partial, but loses nothing else.",
    "1448 bytes from server 1 to server 2 are missing between frames 40 and 42, inside AppendEntries of term 3.",
    "None to the cluster, but the audit may have missed a fault in the gap.",
    fault="Bytes missing from the capture",
)
_MAX_STORMS = 100
_VERSIONED = ("RequestVote", "RequestVoteResult", "AppendEntriesResult")
"""Message types that some releases cannot decode."""
_SINGLE_NS = 1_000_000_000
_BOTH = -1
"""Used in place of the stream number if both directions of a connection carry Raft messages."""


class TransportRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._advertised: dict[int, tuple[str, Place]] = {}
        self._owners: dict[str, tuple[int, Place]] = {}
        self._directions: dict[int, int] = {}  # by connection: the stream that carries Raft
        self._incomplete: set[int] = set()  # streams with missing bytes
        self._reconnects = Reconnects()
        self._open: dict[int, Attempt] = {}  # by stream
        self._storms: list[tuple[Storm, int | None, Endpoint]] = []  # causes are determined at the end
        self._listeners: dict[Endpoint, Coverage] = {}  # the latest connection to each endpoint
        self._host_servers: dict[str, set[int]] = {}

    # Hooks

    def opened(self, coverage: Coverage, place: Place) -> None:
        handshake = coverage.stream.handshake
        if handshake is None:
            return
        self.judge.hold(PROTOCOL)
        if handshake.id:
            self.judge.hold(INTRODUCTION)
        else:
            text = f"A server connected to {receiver_of(coverage)} with the invalid id 0."
            self.judge.find(INTRODUCTION, place, text, Subject(0, coverage.receiver))
        if handshake.address:
            self._introduced(handshake.id, handshake.address, coverage, place)
        self._second(coverage, place)
        before = self.knowledge.configurations.latest
        self.judge.later(lambda: self._member(coverage, place, before), place)
        self._record_direction(coverage, place)
        self._connects(coverage, place)

    def first_of_type(self, step: Step) -> None:
        if not step.coverage.messages:
            self._record_direction(step.coverage, step.place)

    def request_vote(self, step: Step) -> None:
        handshake = step.message.stream.handshake
        candidate = step.fields.get("candidate_id")
        if candidate is None:
            self.judge.skip(CANDIDATE, "cut_short")
        elif handshake is None:
            self.judge.skip(CANDIDATE, "begun_midway")
        elif not step.synchronous:
            self.judge.skip(CANDIDATE, "gap")
        elif candidate == handshake.id:
            self.judge.hold(CANDIDATE)
        else:
            text = (
                f"Server {handshake.id} requested a vote from {receiver_of(step.coverage)} in term {step.term} with "
                f"candidate_id {candidate}."
            )
            self.judge.find(CANDIDATE, step.place, text, step.subject(), about=candidate)

    def closed(self, coverage: Coverage, place: Place, reason: StreamEnd) -> None:  # noqa: ARG002  # the hook's signature
        stream = coverage.stream
        if self._directions.pop(stream.number // 2, _BOTH) != _BOTH:
            if stream.round_trips is None:
                self.judge.skip(ONE_WAY, "other_direction")
            else:
                self.judge.hold(ONE_WAY)
        if stream.number in self._incomplete:
            self._incomplete.remove(stream.number)
        else:
            self.judge.hold(COMPLETE)
        attempt = self._open.pop(stream.number, None)
        if attempt is not None and reason in ("fin", "rst"):
            attempt.outcome = "ended"

    def transport(self, event: TransportEvent) -> None:
        stream = event.stream
        if event.kind in ("closed", "reset"):
            attempt = self._open.get(stream.number)
            if attempt is not None:
                attempt.outcome = "ended"
        elif event.kind == "refused":
            self._refused(event)

    def diagnostic(self, coverage: Coverage, diagnostic: Diagnostic) -> None:
        malformed = diagnostic.malformed
        if diagnostic.kind == "gap":
            self._missing(coverage, diagnostic)
        elif malformed is not None and malformed.part in ("protocol", "address"):
            rule = PROTOCOL if malformed.part == "protocol" else INTRODUCTION
            wrong = diagnostic.detail.removeprefix("handshake: ")
            text = f"{capital(sender_of(coverage))} sent an invalid handshake to {receiver_of(coverage)}: {wrong}."
            self.judge.find(rule, diagnostic.place, text, Subject(coverage.sender, coverage.receiver))

    def end(self, facts: ClusterFacts) -> None:
        unreadable = {(pair.writer, pair.reader): pair.messages for pair in facts.incompatible}
        for storm, sender, destination in self._storms:
            messages = unreadable.get((sender or "", self._listener(destination) or ""), ())
            self._report_storm(storm, sender, destination, messages)
        self._storms.clear()

    # Handshakes

    def _introduced(self, server: int, address: str, coverage: Coverage, place: Place) -> None:
        before, owner = self._advertised.get(server), self._owners.get(address)
        put_newest(self._advertised, server, (address, place))
        put_newest(self._owners, address, (server, place))
        self.judge.later(lambda: self._address(server, address, coverage, place, before, owner), place)

    def _address(
        self,
        server: int,
        address: str,
        coverage: Coverage,
        place: Place,
        before: tuple[str, Place] | None,
        owner: tuple[int, Place] | None,
    ) -> None:
        """Check an advertised address. The check is deferred to leave time for a new configuration to appear."""
        known = self.knowledge.configurations
        if any(member.id == server and member.address == address for seen in known for member in seen.servers):
            self.judge.hold(ADDRESS)
            return
        latest = known.latest
        listed = None if latest is None else {member.id: member.address for member in latest.servers}.get(server)
        text = f"Server {server} advertised {address}"
        if listed is not None and latest is not None:
            text += f", but configuration {latest.conf_index} lists it at {listed} (frame {latest.place.frame})."
            evidence = (latest.place,)
        elif before is not None and before[0] != address:
            text += f", but previously {before[0]} (frame {before[1].frame})."
            evidence = (before[1],)
        elif owner is not None and owner[0] != server:
            text += f", which server {owner[0]} advertised earlier (frame {owner[1].frame})."
            evidence = (owner[1],)
        elif before is not None:
            self.judge.hold(ADDRESS)
            return
        else:
            return
        self.judge.find(ADDRESS, place, text, Subject(server, coverage.receiver), evidence=evidence, about=address)

    def _member(self, coverage: Coverage, place: Place, before: Configuration | None) -> None:
        """Run the deferred check that the connecting server is a member.

        `before` is the configuration at the time when the server connected.
        """
        latest = self.knowledge.configurations.latest
        known = before or latest
        if latest is None or known is None:
            self.judge.skip(MEMBER, "unknown_voters")
        elif coverage.sender in latest.roles or coverage.sender in known.roles:
            self.judge.hold(MEMBER)
        else:
            text = (
                f"Server {coverage.sender} connected to {receiver_of(coverage)}, but is not in configuration "
                f"{known.conf_index} (frame {known.place.frame})."
            )
            self.judge.find(MEMBER, place, text, Subject(coverage.sender, coverage.receiver), evidence=(known.place,))

    # Connections

    def _record_direction(self, coverage: Coverage, place: Place) -> None:
        number = coverage.number
        direction = self._directions.setdefault(number // 2, number)
        if direction not in (number, _BOTH):
            self._directions[number // 2] = _BOTH
            first, second = sender_of(coverage), receiver_of(coverage)
            text = f"{capital(first)} and {second} both sent messages on one connection ({coverage.stream.source})."
            self.judge.find(ONE_WAY, place, text, Subject(coverage.sender, coverage.receiver))

    def _second(self, coverage: Coverage, place: Place) -> None:
        sender, receiver = coverage.sender, coverage.receiver
        if sender is None or receiver is None:
            self.judge.skip(SINGLE, "unknown_server")
            return
        between = self.knowledge.connections.between(sender, receiver)
        older = [other for other in between if other is not coverage and other.end is None]
        if older:
            self.judge.later(lambda: self._check_old_connections(coverage, place, older), place)
        else:
            self.judge.hold(SINGLE)

    def _check_old_connections(self, coverage: Coverage, place: Place, older: list[Coverage]) -> None:
        """Check whether older connections are still in use after a newer one was opened."""
        used = [other for other in older if other.messages and other.last.time_ns > place.time_ns + _SINGLE_NS]
        if self.judge.holds(SINGLE, not used):
            return
        text = (
            f"{capital(sender_of(coverage))} kept using its old connection to {receiver_of(coverage)} after opening a "
            f"new one (frame {place.frame})."
        )
        subject = Subject(coverage.sender, coverage.receiver)
        self.judge.find(SINGLE, used[0].last, text, subject, evidence=(place,))

    # Reconnects

    def _connects(self, coverage: Coverage, place: Place) -> None:
        stream = coverage.stream
        if coverage.sender is not None:
            put_newest(
                self._host_servers,
                stream.source.host,
                {*self._host_servers.get(stream.source.host, ()), coverage.sender},
            )
        put_newest(self._listeners, stream.destination, coverage)
        attempt = self._open[stream.number] = Attempt(place, coverage=coverage)
        self._attempted((coverage.sender, stream.destination), attempt, coverage.sender, stream)

    def _listener(self, destination: Endpoint) -> int | None:
        """Return the id of the server that listens on an endpoint, if known."""
        coverage = self._listeners.get(destination)
        return None if coverage is None else coverage.receiver

    def _refused(self, event: TransportEvent) -> None:
        stream = event.stream
        host = stream.source.host
        on_host = self._host_servers.get(host, set())
        if stream.destination not in self._listeners or len(on_host) != 1:
            return
        if is_loopback(host) or host == stream.destination.host:
            return
        (sender,) = on_host
        self._attempted((host, stream.destination), Attempt(event.place, "refused"), sender, stream)

    def _attempted(self, key: Hashable, attempt: Attempt, sender: int | None, stream: Stream) -> None:
        storm = self._reconnects.attempt(key, attempt)
        if storm is not None:
            self._watch(key, storm, sender, stream.destination)
        elif not self._reconnects.storms(key):
            self.judge.hold(RECONNECTS)

    def _watch(self, key: Hashable, storm: Storm, sender: int | None, destination: Endpoint) -> None:
        """Reschedule a check until the storm or the capture ends, then report the storm."""
        due_ns = storm.last.time_ns + WITHIN_NS

        def check() -> None:
            if storm.last.time_ns + WITHIN_NS > due_ns and self.judge.now_ns >= due_ns:
                self._watch(key, storm, sender, destination)
            else:
                self._reconnects.over(key)
                if storm.cause.last in _VERSIONED and len(self._storms) < _MAX_STORMS:
                    self._storms.append((storm, sender, destination))
                else:
                    self._report_storm(storm, sender, destination)

        self.judge.later(check, storm.last, WITHIN_NS)

    def _report_storm(
        self, storm: Storm, sender: int | None, destination: Endpoint, unreadable: Collection[str] = ()
    ) -> None:
        """Report a storm. `unreadable` lists the message types that the receiver's release cannot decode."""
        cause = storm.cause
        refused = cause.outcome == "refused"
        receiver = self._listener(destination)
        who = "an unknown server" if sender is None else f"server {sender}"
        target = f"server {destination if receiver is None else receiver}"
        opens = f"The host of {who} attempted" if refused else f"{capital(who)} opened"
        how = f"{opens} {storm.count} connections to {target} within {storm.seconds:.1f} s"
        self.judge.find(
            RECONNECTS,
            storm.first,
            f"{how}: {_why(cause, destination)}{_because(unreadable)}.",
            Subject(sender, receiver),
            severity="note" if refused else None,
            evidence=(storm.last,),
            about=(cause.outcome, cause.last),
            cause=NO_DEFECT if refused else "",
        )

    # Gaps in the capture

    def _missing(self, coverage: Coverage, diagnostic: Diagnostic) -> None:
        self._incomplete.add(coverage.number)
        text = f"{diagnostic.size} bytes from {sender_of(coverage)} to {receiver_of(coverage)} are {diagnostic.detail}."
        subject = Subject(coverage.sender, coverage.receiver)
        before = None if diagnostic.gap is None else diagnostic.gap.before
        self.judge.find(COMPLETE, diagnostic.place, text, subject, evidence=(before,))


def _why(cause: Cause, destination: Endpoint) -> str:
    outcome, times, messages, last = cause
    if outcome == "refused":
        return f"{times} were refused because nothing was listening on {destination}"
    if outcome == "open":
        return "none of them was closed"
    if not messages:
        return f"{times} closed before carrying a message"
    plural = "" if messages == 1 else "s"
    return f"{times} closed after at most {messages} message{plural}, usually after {last}"


def _because(unreadable: Collection[str]) -> str:
    return f". The receiver's release cannot decode {' and '.join(unreadable)}" if unreadable else ""
