"""MEM rules: membership changes one server at a time, and former voters neither lead nor campaign."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.words import receiver_of, servers_by_id
from raft_dissect.cluster.servers.addresses import with_unroutable_address
from raft_dissect.util.addresses import is_loopback
from raft_dissect.util.bounded import put
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect import wire
    from raft_dissect.audit.knowledge.configurations import Configuration
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerm, SentState
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Place

COMMITTED_FIRST = Rule(
    "MEM-01",
    "Membership changes do not overlap",
    "error",
    "When a leader sends a membership change of its own term, leader_commit covers the previous change.",
    "thesis 4.1",
    "Both changes, sent by one leader in one term.",
    "A leader starts a change only after committing the previous one, and its commit index never decreases, so every "
    "message with the new change must show this. Changes inherited from earlier leaders are not checked.",
    "Leader 1 sent the membership change at index 41 to server 2 with commit index 38, before the change at index 40 "
    "(frame 881) was committed.",
    "Two disjoint majorities become possible, and can commit different data.",
    fault="Overlapping membership changes",
)
ONE_AT_A_TIME = Rule(
    "MEM-02",
    "A membership change affects one server",
    "error",
    "Each configuration differs from the previous one by one added spare, one removed server, or one changed role.",
    "thesis 4.1; C-Raft adds servers as spares",
    "Both changes and all entries between them, from one leader in one term. The first change is compared with the "
    "vote requests under the bootstrap configuration; added voters then make the finding a suspect.",
    "The configuration at index 1 has no predecessor. A recovery configuration (term 1, a single voter) is skipped. "
    "Adding a server with a role other than spare is only a warning.",
    "Leader 1 sent a configuration at index 41 with several changes since index 30: server 4 added as spare, server 2 "
    "removed.",
    "Two disjoint majorities become possible, and can commit different data.",
    fault="Several membership changes in one step",
)
CAUGHT_UP = Rule(
    "MEM-03",
    "A server catches up before its promotion",
    "warning",
    "A server promoted to voter has acknowledged all entries that the leader sent more than three election timeouts "
    "earlier.",
    "thesis 4.2.1; in C-Raft the last catch-up round must take less than an election timeout",
    "The membership change, the server's responses, and the heartbeat interval.",
    "The election timeout is assumed to be ten heartbeat intervals, and 1.5 s are added for late responses.",
    "Leader 1 promoted server 4 to voter at index 41, when it had acknowledged only entries up to 12.",
    "Until the new voter catches up, fault tolerance is reduced and commits can stall.",
    fault="Server promoted before it caught up",
)
STEPS_DOWN = Rule(
    "MEM-04",
    "A demoted or removed leader steps down",
    "warning",
    "A leader stops sending AppendEntries once its own demotion or removal is committed.",
    "thesis 4.2.2; C-Raft since 0.11.3",
    "The membership change, and three AppendEntries on one connection whose leader_commit covers it.",
    "The first two are tolerated, since they may have been sent at the moment of the commit.",
    "Leader 3 did not step down in term 5 after its demotion or removal at index 40 (frame 881) was committed.",
    "Clients wait on a leader that will soon be unable to commit.",
    fault="Demoted or removed leader did not step down",
)
DISRUPTIVE = Rule(
    "MEM-05",
    "Non-voters do not campaign",
    "warning",
    "A server that was removed or demoted by a committed configuration requests votes in at most one round.",
    "thesis 4.2.3; C-Raft since 0.9.21 for spares and standbys",
    "The membership change, AppendEntries that commits it, and later vote requests from that server.",
    "Servers that are voters in any later configuration are skipped. C-Raft does not notify a removed server, so one "
    "round is normal.",
    "Server 4 kept requesting votes, although the configuration at index 40 (frame 881) removed it.",
    "No data loss. Terms increase, which can disrupt the leader and stall clients.",
    ("EL-10",),
    fault="Non-voter keeps requesting votes",
)
REACHABLE = Rule(
    "MEM-07",
    "Member addresses are routable",
    "warning",
    "A configuration sent between hosts does not mix routable addresses with loopback addresses, localhost, 0.0.0.0 "
    "or [::].",
    "observed in every release: servers dial the address exactly as configured",
    "A complete configuration entry or InstallSnapshot header.",
    "A configuration with only loopback addresses is accepted: the servers share a host or use forwarders. A "
    "snapshot's configuration may be outdated, so it is checked at the end of the capture, and only if no later one "
    "was seen or may be missing.",
    "The membership change at index 41 gives server 4 the address 127.0.0.1:9001, which other hosts cannot reach.",
    "The member is unreachable, so new entries have one replica fewer.",
    fault="Member has a host-local address",
)

_MAX_SEARCHED = 4096
"""Maximum number of entries to search for the previous membership change."""
_MAX_KNOWN = 1024
_LATE_NS = 1_500_000_000
_ROUND_NS = 50_000_000
"""Vote requests closer together than this belong to the same round, since every election timeout is longer."""
_TOLERATED_APPENDS = 3
_ROLES = {table.STANDBY: "standby", table.VOTER: "voter", table.SPARE: "spare"}


class _Change(NamedTuple):
    """A configuration entry in one AppendEntries."""

    step: Step
    leader: int
    leader_term: int
    log_index: int
    term: int
    servers: tuple[wire.ConfigurationServer, ...]


class _SnapshotAddresses(NamedTuple):
    """A snapshot whose configuration has host-local addresses."""

    leader: int
    follower: int
    term: int | None
    place: Place
    unreachable: list[wire.ConfigurationServer]


class _FormerVoter:
    """A leader that demoted or removed itself."""

    __slots__ = ("change", "counts", "found", "index")

    def __init__(self, index: int, change: Place) -> None:
        self.index = index
        self.change = change
        self.counts: dict[int, int] = {}
        """The number of AppendEntries whose commit index covers the change, by connection."""
        self.found = False


class _FirstRequest(NamedTuple):
    """The first vote request from a non-voter."""

    conf_index: int
    term: int
    pre_vote: int
    place: Place


class MembershipRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._former: dict[tuple[int, int], _FormerVoter] = {}  # by leader and term
        self._first_requests: dict[int, _FirstRequest] = {}
        self._snapshots: dict[int, _SnapshotAddresses] = {}  # by conf_index

    def install_snapshot(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            return
        servers = step.message.configuration
        if not servers:
            self.judge.skip(REACHABLE, "cut_short")
        elif unreachable := self._cannot_be_reached(step, servers):
            record = _SnapshotAddresses(step.sender, step.receiver, step.term, step.place, unreachable)
            put(self._snapshots, step.fields["conf_index"], record, _MAX_KNOWN)

    def append_entries(self, step: Step) -> None:
        if step.sender is None or step.term is None:
            return
        if self._former:
            self._check_step_down(step, step.sender, step.term)
        if step.message.changes:
            self._changes(step, step.sender, step.term)

    def request_vote(self, step: Step) -> None:
        if step.sender is not None and step.term is not None:
            self._check_campaign(step, step.sender, step.term)

    def max_bypass_ns(self, step: Step) -> int | None:  # noqa: ARG002  # the hook's signature
        return None if self._former else NEVER_NS

    # Consecutive configurations

    def _changes(self, step: Step, leader: int, term: int) -> None:
        if not step.whole:
            return
        leadership = self.knowledge.leader_terms.of(leader, term)
        previous = step.fields["prev_log_index"]
        for number, entry in enumerate(step.entries):
            if entry.type != table.CHANGE:
                continue
            servers = step.message.change(number)
            index = previous + 1 + number
            if servers is None:
                self.judge.skip_all("cut_short", COMMITTED_FIRST, ONE_AT_A_TIME, REACHABLE)
                self._snapshots.clear()  # the cut-off configuration may have changed the addresses
                continue
            change = _Change(step, leader, term, index, entry.term, servers)
            if leadership is None or leadership.terms.get(index) is None:
                self._promoted(change)
            self._leaves(change)
            for member in self._cannot_be_reached(step, servers):
                self._report_address(
                    member, f"membership change at index {index}", Subject(None, leader, term, index), step.place
                )
            if index > 1:
                self.judge.later(partial(self._follows, change), step.place)

    def _follows(self, change: _Change) -> None:
        """Compare a membership change with the previous one. Deferred until the entries between them are known."""
        leadership = self.knowledge.leader_terms.of(change.leader, change.leader_term)
        if leadership is None or leadership.terms.get(change.log_index) != change.term:
            self.judge.skip_all("forgotten", COMMITTED_FIRST, ONE_AT_A_TIME)
            return
        before, reason = self._before(leadership, change.log_index)
        if change.term == change.leader_term:
            self._is_committed(change.step, leadership, change.log_index, before, reason)
        if reason is not None:
            if not self._differs_from_bootstrap(change):
                self.judge.skip(ONE_AT_A_TIME, reason)
        elif before is not None:
            self._differs(change, before)

    def _before(self, leadership: LeaderTerm, index: int) -> tuple[Configuration | None, Reason | None]:
        """Return the configuration before `index` in the leader's log, or the reason why it is unknown."""
        log = self.knowledge.log
        for earlier in range(index - 1, max(index - 1 - _MAX_SEARCHED, 0), -1):
            term = leadership.terms.get(earlier)
            entry = None if term is None else log.entry(earlier, term)
            if entry is None or entry.type is None:
                return None, "earlier_history"
            if entry.type == table.CHANGE:
                found = self.knowledge.configurations.entry(earlier, entry.term)
                return found, None if found is not None else "cut_short"
        return None, "earlier_history" if index <= _MAX_SEARCHED else "forgotten"

    def _is_committed(
        self, step: Step, leadership: LeaderTerm, index: int, before: Configuration | None, reason: Reason | None
    ) -> None:
        commit = step.fields["leader_commit"]
        if before is None:
            known = (
                config
                for config in self.knowledge.configurations
                if config.conf_index < index
                and config.term is not None
                and leadership.terms.get(config.conf_index) == config.term
            )
            before = max(known, default=None, key=attrgetter("conf_index"))
        if before is not None and before.conf_index > commit:
            self.judge.find(
                COMMITTED_FIRST,
                step.place,
                f"Leader {step.sender} sent the membership change at index {index} to {receiver_of(step.coverage)} "
                f"with commit index {commit}, before the change at index {before.conf_index} (frame "
                f"{before.place.frame}) was committed.",
                Subject(step.sender, None, step.term, index),
                sure=step.sure,
                evidence=(before.place,),
                about=(step.term, index),
            )
        elif reason is not None:
            self.judge.skip(COMMITTED_FIRST, reason)
        else:
            self.judge.hold(COMMITTED_FIRST)

    def _differs_from_bootstrap(self, change: _Change) -> bool:
        """Compare the first change with the voters of the first election. Return whether they differ too much."""
        electorate, index = self.knowledge.electorate, change.log_index - 1
        before = electorate.voters(index, change.step.place.time_ns)
        if before is None or before.basis != "requests" or not electorate.is_bootstrap(index) or change.term == 1:
            return False
        voters = frozenset(server.id for server in change.servers if server.role == table.VOTER)
        removed, added = before.ids - voters, voters - before.ids
        if len(removed) + len(added) < 2 or (len(removed) < 2 and not self._were_absent(added, change)):
            return False
        self.judge.find(
            ONE_AT_A_TIME,
            change.step.place,
            f"Leader {change.leader} sent a configuration at index {change.log_index} whose voters are "
            f"{servers_by_id(voters)}, but the vote requests before it show {servers_by_id(before.ids)}.",
            Subject(change.leader, None, change.leader_term, change.log_index),
            sure=change.step.sure and len(removed) > 1,
            about=(change.log_index, change.term),
        )
        return True

    def _were_absent(self, servers: frozenset[int], change: _Change) -> bool:
        """Whether the servers may have been non-voters: the leader's traffic is visible, and it did not ask them."""
        electorate, index, now_ns = self.knowledge.electorate, change.log_index - 1, change.step.place.time_ns
        passed_over = [server for server in servers if electorate.against(server, index, now_ns) is not None]
        # One voter can have been down since bootstrap.
        return self.knowledge.connections.is_clean and (len(passed_over) == len(servers) or len(servers) > 1)

    def _differs(self, change: _Change, before: Configuration) -> None:
        step, servers = change.step, change.servers
        differences = _differences(before.servers, servers)
        added = [server for server in servers if server.id not in before.roles]
        if len(differences) == 1 and added and added[0].role != table.SPARE:
            what = "whose new member is not a spare"
        elif len(differences) <= 1:
            self.judge.hold(ONE_AT_A_TIME)
            return
        elif change.term == 1 and sum(server.role == table.VOTER for server in servers) == 1:
            self.judge.skip(ONE_AT_A_TIME, "earlier_history")
            return
        else:
            what = f"with several changes since index {before.conf_index}"
        self.judge.find(
            ONE_AT_A_TIME,
            step.place,
            f"Leader {change.leader} sent a configuration at index {change.log_index} {what}: "
            f"{', '.join(differences)}.",
            Subject(change.leader, None, change.leader_term, change.log_index),
            sure=step.sure,
            severity="warning" if len(differences) == 1 else None,
            evidence=(before.place,),
            about=(change.log_index, change.term),
        )

    # Addresses

    def _cannot_be_reached(
        self, step: Step, servers: tuple[wire.ConfigurationServer, ...]
    ) -> list[wire.ConfigurationServer]:
        """Return the servers whose configured address is host-local in a multi-host cluster."""
        stream = step.coverage.stream
        on_one_machine = stream.source.host == stream.destination.host or is_loopback(stream.source.host)
        found = [] if on_one_machine else with_unroutable_address(servers)
        if not found:
            self.judge.hold(REACHABLE)
        return found

    def _check_snapshot_addresses(self) -> None:
        """Check the addresses in the last configuration, if it came in a snapshot.

        The check runs only if the capture has all later messages from the leader.
        """
        latest = self.knowledge.configurations.latest
        snapshot = None if latest is None else self._snapshots.get(latest.conf_index)
        if latest is None or snapshot is None:
            return
        leader, follower, term, place, unreachable = snapshot
        if self.judge.skips(REACHABLE, self.knowledge.connections.missing_since(leader, follower, place, place)):
            return
        for member in unreachable:
            subject = Subject(None, leader, term, latest.conf_index)
            self._report_address(member, f"snapshot's configuration from index {latest.conf_index}", subject, place)

    def _report_address(self, member: wire.ConfigurationServer, where: str, subject: Subject, place: Place) -> None:
        self.judge.find(
            REACHABLE,
            place,
            f"The {where} gives server {member.id} the address {member.address}, which other hosts cannot reach.",
            subject._replace(server=member.id),
            about=member.address,
        )

    # Promotion

    def _promoted(self, change: _Change) -> None:
        """Check each server that a newly seen change promotes to voter."""
        before = self.knowledge.configurations.before(change.log_index)
        if before is None:
            return
        for server in change.servers:
            old = before.roles.get(server.id)
            if server.role == table.VOTER and old not in (None, table.VOTER) and server.id != change.leader:
                self._catches_up(change, server.id)

    def _catches_up(self, change: _Change, server: int) -> None:
        sent = self.knowledge.leader_terms.sent(change.leader, server, change.leader_term)
        timeout = self.knowledge.timers.election_ns(change.leader)
        leadership = self.knowledge.leader_terms.of(change.leader, change.leader_term)
        if sent is None or leadership is None:
            self.judge.skip(CAUGHT_UP, "other_direction")
        elif sent.matched >= change.log_index - 1:
            self.judge.hold(CAUGHT_UP)
        elif sent.matched < 0:
            self.judge.later(partial(self._has_nothing, change, sent, server), change.step.place, _LATE_NS)
        elif timeout is None:
            self.judge.skip(CAUGHT_UP, "unknown_timers")
        else:
            self._check_small_backlog(change, leadership, sent, server, timeout)

    def _has_nothing(self, change: _Change, sent: SentState, server: int) -> None:
        if self.judge.holds(CAUGHT_UP, sent.matched >= 0):
            return
        reason = self._missing_responses(server, change.leader)
        if reason is not None:
            self.judge.skip(CAUGHT_UP, reason)
        else:
            self._report_promotion(change, server, "no entries")

    def _check_small_backlog(
        self, change: _Change, leadership: LeaderTerm, sent: SentState, server: int, timeout: int
    ) -> None:
        term = leadership.terms.get(sent.matched + 1)
        entry = None if term is None else self.knowledge.log.entry(sent.matched + 1, term)
        if entry is None:
            self.judge.skip(CAUGHT_UP, "earlier_history")
        elif change.step.message.first.time_ns - entry.place.time_ns <= 3 * timeout + _LATE_NS:
            self.judge.hold(CAUGHT_UP)
        else:
            self._report_promotion(change, server, f"only entries up to {sent.matched}")

    def _report_promotion(self, change: _Change, server: int, what: str) -> None:
        self.judge.find(
            CAUGHT_UP,
            change.step.place,
            f"Leader {change.leader} promoted server {server} to voter at index {change.log_index}, when it had "
            f"acknowledged {what}.",
            Subject(server, change.leader, change.leader_term, change.log_index),
            about=change.log_index,
        )

    def _missing_responses(self, server: int, leader: int) -> Reason | None:
        """Return the reason why the capture may lack some of the server's responses to the leader, or None."""
        connections = self.knowledge.connections.between(server, leader)
        if not connections:
            return "other_direction"
        if self.knowledge.connections.forgets(server, leader):
            return "forgotten"
        if not all(coverage.from_start for coverage in connections):
            return "begun_midway"
        return "gap" if any(coverage.lost is not None for coverage in connections) else None

    # Demoted and removed leaders

    def _leaves(self, change: _Change) -> None:
        key = change.leader, change.leader_term
        known = self._former.get(key)
        if known is not None and change.log_index <= known.index:
            return
        if any(server.id == change.leader and server.role == table.VOTER for server in change.servers):
            self._former.pop(key, None)
        elif change.term == change.leader_term:
            put(self._former, key, _FormerVoter(change.log_index, change.step.place), _MAX_KNOWN)

    def _check_step_down(self, step: Step, leader: int, term: int) -> None:
        former = self._former.get((leader, term))
        if former is None or former.found or step.fields.get("leader_commit", -1) < former.index:
            return
        number = step.coverage.number
        if number not in former.counts and len(former.counts) >= _MAX_KNOWN:
            return
        former.counts[number] = former.counts.get(number, 0) + 1
        if former.counts[number] < _TOLERATED_APPENDS:
            return
        former.found = True
        self.judge.find(
            STEPS_DOWN,
            step.place,
            f"Leader {leader} did not step down in term {term} after its demotion or removal at index {former.index} "
            f"(frame {former.change.frame}) was committed.",
            step.subject(former.index),
            evidence=(former.change,),
            about=(term, former.index),
        )

    # Demoted and removed candidates

    def _check_campaign(self, step: Step, server: int, term: int) -> None:
        configurations = self.knowledge.configurations
        committed = None
        if configurations.latest is not None:
            known = filter(self._is_known_committed, configurations)
            committed = max(known, default=None, key=attrgetter("conf_index"))
        if committed is None:
            self.judge.skip(DISRUPTIVE, "unknown_voters")
            return
        role = committed.roles.get(server)
        later = (config for config in configurations if config.conf_index > committed.conf_index)
        if role == table.VOTER or any(config.roles.get(server) == table.VOTER for config in later):
            self._first_requests.pop(server, None)
            self.judge.hold(DISRUPTIVE)
            return
        if role is None and not any(server in config.roles for config in configurations):
            self.judge.skip(DISRUPTIVE, "unknown_voters")
            return
        pre_vote = step.fields.get("pre_vote", 0)
        first = self._first_requests.get(server)
        if first is None or first.conf_index != committed.conf_index:
            put(
                self._first_requests,
                server,
                _FirstRequest(committed.conf_index, term, pre_vote, step.place),
                _MAX_KNOWN,
            )
            return
        if (first.term, first.pre_vote) == (term, pre_vote) and step.place.time_ns - first.place.time_ns < _ROUND_NS:
            return
        why = "removed it" if role is None else f"made it a {_ROLES.get(role, 'non-voter')}"
        self.judge.find(
            DISRUPTIVE,
            step.place,
            f"Server {server} kept requesting votes, although the configuration at index {committed.conf_index} "
            f"(frame {committed.place.frame}) {why}.",
            Subject(server, None, term, committed.conf_index),
            evidence=(committed.place, first.place),
            about=committed.conf_index,
        )

    def _is_known_committed(self, configuration: Configuration) -> bool:
        if configuration.in_snapshot:
            return True
        known = self.knowledge.log.committed(configuration.conf_index)
        return known is not None and known.term == configuration.term

    # Checks at the end of the capture

    def end(self, facts: ClusterFacts) -> None:
        self._stopped(facts)
        self._check_snapshot_addresses()

    def _stopped(self, facts: ClusterFacts) -> None:
        for (leader, term), former in self._former.items():
            leadership = self.knowledge.leader_terms.of(leader, term)
            timeout = self.knowledge.timers.election_ns(leader)
            if former.found or leadership is None or facts.end is None:
                continue
            if former.counts or facts.end.time_ns - leadership.last.time_ns > (timeout or GRACE_NS):
                self.judge.hold(STEPS_DOWN)
            else:
                self.judge.skip(STEPS_DOWN, "capture_end")


def _differences(
    before: tuple[wire.ConfigurationServer, ...], after: tuple[wire.ConfigurationServer, ...]
) -> list[str]:
    """Describe each difference between two configurations."""
    old, new = {server.id: server for server in before}, {server.id: server for server in after}
    found = [f"server {id_} added as {_ROLES.get(new[id_].role, 'unknown')}" for id_ in new if id_ not in old]
    found += [f"server {id_} removed" for id_ in old if id_ not in new]
    for id_ in new:
        if id_ in old and new[id_].role != old[id_].role:
            found.append(f"server {id_} changed to {_ROLES.get(new[id_].role, 'unknown')}")
        if id_ in old and new[id_].address != old[id_].address:
            found.append(f"server {id_} moved to {new[id_].address}")
    return found
