"""Which servers were missing when, and what their machines still did: whether it was a crash, a hang or a cable.

A machine whose kernel runs acknowledges what TCP brings, and refuses connections that nobody listens for. Who refuses
has a machine and no process, who acknowledges and says nothing has a process that hangs, and who does neither is gone.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from functools import cached_property
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Absence, Unreached, leader_at
from raft_dissect.cluster.intervals import Spans, between
from raft_dissect.util.addresses import is_loopback, split
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Election, Leaderless, Leadership, PathFact, ServerName

_BEFORE_NS = 10_000_000_000
"""Nanoseconds before the first failure in which the connections of a server ended that went down."""
_ANSWER_NS = 1_000_000_000
"""Nanoseconds after which an answer to a request for votes is late: it does not wait for anything but the disk."""
_TAKEN_NS = 2_000_000_000
"""Nanoseconds after which TCP has shown whether a machine still takes what it is sent."""
_JUST_NOW_NS = 1_000_000_000
"""Nanoseconds before the end of the capture in which a server may be missing that is only restarted, or stopped."""
_FEW_REFUSALS = 3
"""Fewer are what happens when servers start one after the other."""
_STEADY_NS = 3_000_000_000
"""Nanoseconds without a sign after which a server may be back."""
_SHOWN_NS = 5_000_000_000
"""Nanoseconds in which it shows that a server cannot be reached: from the first SYN to the third take three seconds."""
_BLOCKED = ("rejected", "unacknowledged", "unanswered", "unresolved")
"""How it shows that nothing gets through to a host, which may yet be heard."""
_LONGEST_WAIT_NS = 120_000_000_000
"""Nanoseconds after which Linux sends again in any case what is not acknowledged."""


class Left(NamedTuple):
    """A leader that was heard of no more."""

    leader: ServerName
    interval: Leaderless
    """The time without a leader that followed."""
    asked: Place | None
    """The first request for a vote to it in that time, if it granted none."""


class _Connections(NamedTuple):
    """When the connections of a server began and ended, in the order of time."""

    begun: Sequence[Place]
    ended: Sequence[Place]
    own_begun: Sequence[Place]
    """Of those that it had opened itself."""
    own_ended: Sequence[Place]
    peers: Sequence[tuple[int, str]]
    """With whom it had those that ended, behind the time of that in nanoseconds since the epoch."""
    holes: Sequence[tuple[Place, Place]]
    """The times of which some may be missing here."""

    def is_whole(self, first: Place, last: Place | None) -> bool:
        """Whether none are missing from one place to another, or to the end."""
        return all(first >= end or (last is not None and last <= begin) for begin, end in self.holes)

    def next_begun(self, place: Place) -> Place | None:
        """When the next one began behind a place; None if there was none, or if that is not known."""
        begun = _next(self.begun, place)
        return begun if self.is_whole(place, begun) else None


_NONE = _Connections((), (), (), (), (), ())


class _Network:
    """What the paths between servers show, which is the same until a connection begins or ends."""

    def __init__(self, paths: Sequence[PathFact]) -> None:
        self.paths = paths
        self.turned_away = {one.receiver for one in paths if len(one.events) > 1 and one.brief()}
        """Those to whom connections were ended at once, by a proxy in front of them."""

    def connections(self, name: ServerName) -> _Connections:
        """Those of a server."""
        return self._all.get(name, _NONE)

    @cached_property
    def _all(self) -> dict[ServerName, _Connections]:
        events: dict[ServerName, list[tuple[Place, bool, str, ServerName]]] = {}
        holes: dict[ServerName, list[tuple[Place, Place]]] = {}
        for path in self.paths:
            brief = path.brief()
            if path.whole_since is not None:
                # What a proxy has turned away says nothing of the server behind it.
                for name in (path.sender, *(() if brief else (path.receiver,))):
                    holes.setdefault(name, []).append((path.whole_until or Place(0, 0), path.whole_since))
            for event in path.events:
                events.setdefault(path.sender, []).append((event.place, True, event.kind, path.receiver))
                if path.receiver != path.sender and event.stream not in brief:
                    events.setdefault(path.receiver, []).append((event.place, False, event.kind, path.sender))
        return {name: _connections(of, holes.get(name, ())) for name, of in events.items()}


class Absences:
    """Finds at each look who was missing: anew only where something has changed that shows it, or somebody still is."""

    def __init__(self) -> None:
        self._depends: object = None
        self._found: Sequence[Absence] = ()
        self._network = _Network(())

    def facts(self, facts: ClusterFacts, left: Sequence[Left | None], answers_since_ns: int = 0) -> tuple[Absence, ...]:
        """The times in which servers were missing, in their order.

        `left` is what `left_by` gives for each time without a leader. The facts have all rejections since a time, in
        nanoseconds since the epoch: before that nobody is called deaf.
        """
        if any(one.elsewhere for one in facts.unreached):
            # Who is looked for where it was before is not missing.
            facts = facts._replace(unreached=tuple(one for one in facts.unreached if not one.elsewhere))
        if facts.paths is not self._network.paths:
            self._network = _Network(facts.paths)
        suspects = _suspects(facts, left) | self._network.turned_away
        if not suspects:
            return ()
        end_ns = 0 if facts.end is None else facts.end.time_ns
        depends = (
            facts.paths,
            facts.unreached,
            facts.silences,
            facts.rejections,
            answers_since_ns,
            left,
            [end_ns - one.asked.time_ns >= _TAKEN_NS for one in left if one and one.asked],
            [(one.name, one.addresses, one.restarts) for one in facts.servers],
        )
        if depends != self._depends:
            self._found = _found(facts, suspects, left, answers_since_ns, self._network)
            # How long nothing has come also says when somebody is back, but for those that lost connections alone.
            is_over = all(one.ended for one in facts.silences) and all(one.ended for one in self._found)
            self._depends = depends if is_over and not facts.unreached else None
        return tuple(one for one in self._found if one.ended is not None or end_ns - one.begun.time_ns >= _JUST_NOW_NS)


def absences(facts: ClusterFacts) -> tuple[Absence, ...]:
    """The times in which servers were missing, in their order."""
    left = [left_by(facts.leaders, facts.elections, interval) for interval in facts.leaderless]
    return Absences().facts(facts, left)


def _found(
    facts: ClusterFacts,
    suspects: Container[ServerName],
    left: Sequence[Left | None],
    answers_since_ns: int,
    network: _Network,
) -> Sequence[Absence]:
    found = []
    names = dict.fromkeys((*(one.name for one in facts.servers), *(one.receiver for one in facts.unreached)))
    for name in (one for one in names if one in suspects):
        lost = [one for one in left if one is not None and one.leader == name]
        parted = list(_cut_off(facts, name))
        # Who was heard before while nothing reached it is as missing as before when that shows in another way.
        gone = [one for one in _gone(facts, name, network) if not any(_had_begun(other, one) for other in parted)]
        away = _merged(sorted((*_down(facts, name, lost, network), *gone), key=_begin_of))
        silent = (*_hung(facts, name), *_stuck(facts, name), *_deaf(facts, name, lost, answers_since_ns))
        hung = [one for one in _apart(silent, away) if _takes(facts, one)]
        cut = _apart([_behind(one, away) for one in parted], (*away, *hung))
        found += [*away, *_merged(sorted(hung, key=_begin_of)), *_merged(sorted(cut, key=_begin_of))]
    return sorted(_without_those_for_another(facts, found, network) if found else [], key=_begin_of)


def _suspects(facts: ClusterFacts, left: Iterable[Left | None]) -> set[ServerName]:
    """The servers of which anything may show that they were missing."""
    return {
        *(one.name for one in facts.servers if one.restarts),
        *(name for one in facts.unreached for name in (one.receiver, one.sender)),
        *(one.follower for one in facts.silences),
        *(one.leader for one in left if one and (one.asked or one.interval.cause == "connection_lost")),
    }


def left_by(leaders: Sequence[Leadership], elections: Sequence[Election], interval: Leaderless) -> Left | None:
    """Who had led before a time without a leader; None if that is not known."""
    leader = leader_at(leaders, interval.first)
    if leader is None:
        return None
    name = leader.leader
    asked = None
    for one in between(elections, interval.first, interval.last):
        if name in one.requests:
            if name in one.granted:
                return Left(name, interval, None)
            asked = asked or one.place
    return Left(name, interval, asked)


def _down(facts: ClusterFacts, name: ServerName, left: Iterable[Left], network: _Network) -> Iterator[Absence]:
    """Times between the end of a server's connections and the next one that it opened or took.

    `left` are the times after which it was heard of no more as leader.
    """
    server = facts.server(name)
    restarts, addresses = ((), ()) if server is None else (server.restarts, server.addresses)
    # There every packet is captured, and nobody knows who was refused.
    on_one_machine = any(is_loopback(split(one)[0]) for one in addresses)
    refusals = _refusals(facts, name, network)
    # Whoever sends on after a connection has ended was not the one that went down.
    lost = [one.interval for one in left if one.interval.cause == "connection_lost"]
    signs: list[tuple[Place, Place, Unreached | None]] = [
        *((_since(place), place, None) for place in restarts),
        *((one.first, one.last, None) for one in lost),
        *((_since(one.place), one.place, one) for one in refusals),
    ]
    if not signs:
        return
    begun, ended, own, own_ended, *_ = connections = network.connections(name)
    seen = facts.last_seen(name)
    for since, place, refused in signs:
        # Who was started anew has opened its first connections just before it said something on one.
        before = bisect_left(own, Place(place.time_ns - _JUST_NOW_NS, 0))
        since = max(since, own[before - 1]) if before else since
        # A forwarder takes connections for a dead server, and closes them: those that it had opened itself tell more.
        over = _after(own_ended or ended, since, place)
        first = _together_with_last(over) if over else place
        if first == place and (refused is None or refused.times < _FEW_REFUSALS):
            continue
        last = first if refused is None else refused.last
        replaced = None if refused is None else refused.back
        for down, back in _outages(first, last, ended, begun):
            back = back or replaced
            is_whole = connections.is_whole(down, back)  # or it may have been back before
            if back is None and seen is not None and seen.time_ns - down.time_ns > _JUST_NOW_NS:
                continue  # who is heard on connections of before was never down: it is looked for where it is not
            if is_whole and (on_one_machine or _is_seen(facts, down, back, refusals)):
                yield Absence(name, "down", down, down, back)


def _turned_away(facts: ClusterFacts, name: ServerName) -> Iterator[Unreached]:
    """Connections to a server that a proxy took and ended at once: each is as good as a refusal."""
    for path in facts.paths:
        if path.receiver == name:
            brief = path.brief()
            for event in path.events:
                if event.kind in ("reset", "closed") and event.stream in brief:
                    place = event.place
                    yield Unreached(
                        path.sender, name, "refused", "", 1, place, place, None, True, None, None, None, None
                    )


def _without_those_for_another(facts: ClusterFacts, found: Iterable[Absence], network: _Network) -> list[Absence]:
    """Leave out who refused nobody, and lost only its connections to one that went down, which lost others as well."""
    lost = {one: _near(network.connections(one.server).peers, one) for one in found if one.kind == "down"}
    certain = sorted((one.begun.time_ns, str(one.server)) for one, peers in lost.items() if len(peers) > 1)
    doubtful = [one for one, peers in lost.items() if len(peers) == 1 and peers & _near(certain, one)]
    refusing = {name: _refusing(facts, name, network) for name in {one.server for one in doubtful}}
    for_another = {one for one in doubtful if not refusing[one.server].touch(one.begun.time_ns, _until_ns(one))}
    return [one for one in found if one not in for_another]


def _refusing(facts: ClusterFacts, name: ServerName, network: _Network) -> Spans:
    """When connections to a server were refused.

    A sign goes on over the seconds in which the server was back: paths tell these times apart, where they are known.
    """
    paths = [path for path in facts.paths if path.receiver == name and path.refused]
    signs = _refusals(facts, name, network)
    times = [(one.place, one.last) for one in signs if one.times == 1 or all(one.sender != p.sender for p in paths)]
    times += [(one.place, one.last) for path in paths for one in path.events if one.kind == "refused" and signs]
    return Spans((first.time_ns, last.time_ns) for first, last in times)


def _until_ns(absence: Absence) -> int:
    return NEVER_NS if absence.ended is None else absence.ended.time_ns


def _refusals(facts: ClusterFacts, name: ServerName, network: _Network) -> list[Unreached]:
    refused = [one for one in facts.unreached if one.receiver == name and one.kind == "refused"]
    return [*refused, *_turned_away(facts, name)] if name in network.turned_away else refused


def _near(times: Sequence[tuple[int, str]], absence: Absence) -> set[str]:
    """What happened at about the time at which a server went down; `times` are in their order."""
    begun_ns = absence.begun.time_ns
    first, last = (begun_ns - _JUST_NOW_NS, ""), (begun_ns + _JUST_NOW_NS, "")
    return {name for _, name in times[bisect_left(times, first) : bisect_left(times, last)]}


def _is_seen(facts: ClusterFacts, down: Place, back: Place | None, refusals: list[Unreached]) -> bool:
    """Whether the capture shows that it was down to the end of that time: leaders and candidates try again and again.

    Where they were not captured, it may have been back long before it spoke to those that were. While nobody leads,
    nobody need try.
    """
    until = back or facts.end or down
    if until.time_ns - down.time_ns <= _STEADY_NS:
        return True
    times = facts.leaderless
    without = times[
        bisect_right(times, down, key=attrgetter("last")) : bisect_left(times, until, key=attrgetter("first"))
    ]
    alone_ns = sum(min(one.last, until).time_ns - max(one.first, down).time_ns for one in without)
    since_ns = until.time_ns - _STEADY_NS - alone_ns
    return down.time_ns >= since_ns or any(one.place < until and one.last.time_ns >= since_ns for one in refusals)


def _connections(
    events: Sequence[tuple[Place, bool, str, ServerName]], holes: Sequence[tuple[Place, Place]]
) -> _Connections:
    """Of what happened to the connections of a server, with whether it had opened them and with whom it had them."""
    begun = [event for event in events if event[2] == "opened"]
    ended = [event for event in events if event[2] in ("closed", "reset")]
    return _Connections(
        sorted([place for place, *_ in begun]),
        sorted([place for place, *_ in ended]),
        sorted([place for place, is_own, *_ in begun if is_own]),
        sorted([place for place, is_own, *_ in ended if is_own]),
        sorted([(place.time_ns, str(other)) for place, _, _, other in ended]),
        holes,
    )


def _outages(
    first: Place, last: Place, ended: Sequence[Place], begun: Sequence[Place]
) -> Iterator[tuple[Place, Place | None]]:
    """From each end of its connections to the next one that begins: it may crash again and again while others ask."""
    down = first
    while down <= last:
        back = _next(begun, down)
        yield down, back
        crashed = None if back is None else _next(ended, back)
        if back is None or crashed is None:
            return
        down = _together_with_last(_after(ended, back, _next(begun, crashed) or ended[-1]))


def _next(places: Sequence[Place], place: Place) -> Place | None:
    """The first of some places, which are in their order, that is behind another one."""
    number = bisect_right(places, place)
    return places[number] if number < len(places) else None


def _after(places: Sequence[Place], first: Place, last: Place) -> Sequence[Place]:
    """Those of some places, which are in their order, that are behind one and not behind another one."""
    return places[bisect_right(places, first) : bisect_right(places, last)]


def _since(place: Place) -> Place:
    return Place(place.time_ns - _BEFORE_NS, 0)


def _together_with_last(ended: Sequence[Place]) -> Place:
    """When the last connections of a server began to end; those that ended long before did so for others."""
    first = ended[-1]
    for one in reversed(ended):
        if first.time_ns - one.time_ns > _JUST_NOW_NS:
            break
        first = one
    return first


def _gone(facts: ClusterFacts, name: ServerName, network: _Network) -> Iterator[Absence]:
    """Times in which a server's machine answered nobody."""
    tried = [one for one in facts.unreached if one.receiver == name and not one.alive]
    if not tried:
        return
    rejected = [one for one in tried if one.kind == "rejected"]
    signs = [one for one in tried if not any(_coincide(one, other) for other in rejected)]
    seen = facts.last_seen(name)
    connections = network.connections(name)
    for sign in signs:
        back = sign.back or connections.next_begun(sign.last)
        if back is None and seen is not None and seen > sign.last:
            quiet_ns = _STEADY_NS if sign.kind != "unacknowledged" else max(_STEADY_NS, _next_try_ns(sign))
            back = _end_of(sign, signs, facts, quiet_ns)
        yield Absence(name, "gone", sign.place, sign.heard or sign.place, back, sign.ended)


def _coincide(one: Unreached, other: Unreached) -> bool:
    """Whether two signs that the same server saw are of the same attempts: an error comes just after its packet."""
    near = other.place.time_ns - one.last.time_ns <= _ANSWER_NS and one.place.time_ns - other.last.time_ns <= _ANSWER_NS
    return one.sender == other.sender and near


def _end_of(sign: Unreached, signs: Iterable[Unreached], facts: ClusterFacts, quiet_ns: int) -> Place | None:
    """The end of what a sign shows where nothing says it: no other one came for so long; None if that is not over."""
    until_ns = sign.last.time_ns + quiet_ns
    goes_on = any(one.last > sign.last and one.place.time_ns <= until_ns for one in signs)
    return None if goes_on or (facts.end is not None and facts.end.time_ns < until_ns) else sign.last


def _hung(facts: ClusterFacts, name: ServerName) -> Iterator[Absence]:
    """Times in which a follower, or a leader, said nothing, though it took what it was sent."""
    end_ns = 0 if facts.end is None else facts.end.time_ns
    for silence in facts.silences:
        if silence.follower == name:
            until_ns = end_ns if silence.ended is None else silence.ended.time_ns
            begun = Place(until_ns - round(silence.seconds * 1e9), 0)
            yield Absence(name, "hung", silence.place, begun, silence.ended)


def _stuck(facts: ClusterFacts, name: ServerName) -> Iterator[Absence]:
    """Times in which a server took nothing any more, and was not heard: it hung before the capture began."""
    here = facts.server(name)
    first, last = (None, None) if here is None else (here.first_seen, here.last_seen)
    for sign in [one for one in facts.unreached if one.receiver == name and one.kind == "untaken"]:
        back = first if first is not None and first > sign.last else None
        was_heard = back is None and last is not None and last > sign.place
        until = back or facts.end or sign.last
        if not was_heard and until.time_ns - sign.place.time_ns >= _TAKEN_NS:
            yield Absence(name, "hung", sign.place, sign.place, back)


def _deaf(facts: ClusterFacts, name: ServerName, left: Iterable[Left], since_ns: int) -> Iterator[Absence]:
    """Times in which a former leader took requests for votes, and did not answer them."""
    rejected = [one.place for one in facts.rejections if one.by == name]
    for _, interval, asked in left:
        if asked is None or interval.cause == "connection_lost" or interval.first.time_ns < since_ns:
            continue
        answer = _next(rejected, interval.first)
        late_ns, until = (_TAKEN_NS, facts.end or asked) if answer is None else (_ANSWER_NS, answer)
        if until.time_ns - asked.time_ns >= late_ns:
            yield Absence(name, "hung", asked, interval.first, answer)


def _cut_off(facts: ClusterFacts, name: ServerName) -> Iterator[Absence]:
    """Times in which a server was there, and what the leader sent did not reach it, or what it sent the leader."""
    lost = [one for one in facts.unreached if one.kind in _BLOCKED and name in (one.sender, one.receiver)]
    if not any(one.alive or one.kind == "rejected" for one in lost):
        return
    signs = [one for one in lost if _is_with_leader(facts, one, name)]
    for one in [one for one in signs if one.alive or one.kind == "rejected"]:
        ended = freed(facts, one, signs) or _reached_by_another(facts, one, name)
        if ended is None or ended.time_ns - one.place.time_ns >= _STEADY_NS:
            yield Absence(name, "cut_off", one.place, one.place, ended)


def freed(facts: ClusterFacts, sign: Unreached, signs: Iterable[Unreached]) -> Place | None:
    """When something got through again on a way that was blocked; None if that is not over. `signs` may continue it."""
    quiet_ns = max(_BEFORE_NS, _next_try_ns(sign))
    last = _last_in_a_row(sign, signs, quiet_ns)
    ended = sign.ended or last.ended or _connected_again(facts, last)
    if ended is not None:
        return ended
    seen = facts.last_seen(sign.receiver)
    return _end_of(last, signs, facts, quiet_ns) if seen is not None and seen > last.last else None


def _next_try_ns(sign: Unreached) -> int:
    """Nanoseconds after the last attempt in which another one must come.

    TCP waits before it tries again for as long as it has tried, and timers of Linux are up to an eighth late.
    """
    tried_ns = min(sign.last.time_ns - sign.place.time_ns, _LONGEST_WAIT_NS)
    return tried_ns * 9 // 8 + _ANSWER_NS


def _last_in_a_row(sign: Unreached, signs: Iterable[Unreached], quiet_ns: int) -> Unreached:
    """The last of the signs, in their order, that follow one with less than a time between each and the next."""
    for one in signs if sign.ended is None else ():
        is_later = one.receiver == sign.receiver and one.last > sign.last
        if is_later and one.place.time_ns <= sign.last.time_ns + quiet_ns:
            sign = one
    return sign


def _is_with_leader(facts: ClusterFacts, sign: Unreached, follower: ServerName) -> bool:
    """Whether it was the leader whom a follower reached no more, or who did not reach it.

    One of before may be cut off itself, and so may one that hears nobody, and so leads no more while that lasts.
    """
    leaders = (one for one in facts.leaders if one.first <= sign.last)
    latest = max(leaders, key=attrgetter("term", "first"), default=None)
    if latest is None or latest.leader == follower:
        return False
    led_all_the_time = latest.first <= sign.place and latest.last.time_ns + _JUST_NOW_NS >= sign.last.time_ns
    return latest.leader == sign.sender or (latest.leader == sign.receiver and led_all_the_time)


def _reached_by_another(facts: ClusterFacts, sign: Unreached, follower: ServerName) -> Place | None:
    """When the first leader began that reaches a follower which the one before did not reach.

    Nothing says so but that all is well between the two for longer than it takes to show that it is not.
    """
    lost = [one for one in facts.unreached if follower in (one.sender, one.receiver)]
    for one in facts.leaders:
        is_next = one.first > sign.place and one.leader not in (sign.sender, sign.receiver)
        is_lost = any(one.leader in (other.sender, other.receiver) and other.last >= one.first for other in lost)
        if is_next and not is_lost and one.last.time_ns - one.first.time_ns >= _SHOWN_NS:
            return one.first
    return None


def _connected_again(facts: ClusterFacts, sign: Unreached) -> Place | None:
    """Where a connection was opened after all attempts that were in vain."""
    ways = (path for path in facts.paths if (path.sender, path.receiver) == (sign.sender, sign.receiver))
    opened = (event.place for path in ways for event in path.events if event.kind == "opened")
    return next((place for place in opened if place > sign.last), None)


def _takes(facts: ClusterFacts, absence: Absence) -> bool:
    """Whether a server that says nothing acknowledged all that it was sent, and its own segments arrived."""
    return not any(
        absence.server in (one.sender, one.receiver) and absence.overlaps(one.place, one.last)
        for one in facts.unreached
        if one.kind != "untaken"
    )


def _merged(found: Iterable[Absence]) -> list[Absence]:
    """Times that overlap are one: a machine that is gone may refuse connections before it is back."""
    merged: list[Absence] = []
    for one in found:
        last = merged[-1] if merged else None
        if last is None or not _together(last, one):
            merged.append(one)
            continue
        merged[-1] = last._replace(
            ended=max((each.ended for each in (last, one) if each.ended), default=None),
            reached=max((each.reached for each in (last, one) if each.reached), default=None),
        )
    return merged


def _behind(absence: Absence, others: Iterable[Absence]) -> Absence:
    """What goes on of a time when others are over that had begun before it; all of it if nothing does."""
    ended = (one.ended for one in others if one.ended is not None and one.overlaps(absence.begun, absence.begun))
    last = max(ended, default=None)
    if last is None or (absence.ended is not None and absence.ended <= last):
        return absence
    # Times that touch one another overlap.
    return absence._replace(begun=Place(last.time_ns + 1, last.frame, last.file))


def _had_begun(absence: Absence, other: Absence) -> bool:
    """Whether one was going on when another began."""
    return absence.begun < other.begun and absence.overlaps(other.begun, other.begun)


def _apart(found: Sequence[Absence], others: Iterable[Absence]) -> list[Absence]:
    """Those that do not overlap with any of others."""
    if not found:
        return []
    taken = Spans((one.begun.time_ns, (one.ended or one.begun).time_ns) for one in others)
    return [one for one in found if not taken.touch(one.begun.time_ns, _until_ns(one))]


def _together(one: Absence, other: Absence) -> bool:
    return one.overlaps(other.begun, other.ended or other.begun)


def _begin_of(absence: Absence) -> int:
    return absence.begun.time_ns
