"""Compare the events of `live` with the servers' logs and with TCP: nothing may be missing or invented."""

from __future__ import annotations

import subprocess
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from tests.support.drive.live_process import Line, Live
    from tests.support.rig.servers import Record

SECOND = 1_000_000_000
NEVER = 1 << 63
LISTENING = 9999
"""Servers listen on ports up to this one, and connect from others."""
BEYOND_EVENTS = ("finding", "snapshot_progress", "late", "on_time", "summary")
"""The kinds of lines that `live` prints and `events` does not."""
FINDINGS = ("finding_begun", "finding_ended")
"""Events that wait until their explanation is certain, and have the time of their first or last evidence."""
BROKEN = ("CM-03", "REPL-05")
"""Rules that libraft 0.15 breaks.

Its leaders commit entries of earlier terms by counting replicas (known defect B5), and its followers acknowledge
entries that were never compared (B1).
"""
Key = tuple[Any, ...]
Hosts = Mapping[int, Iterable[str]]
"""By server: its addresses without ports."""
Message = tuple[int, int, int, "Record"]
"""Time, sender, receiver, and what was logged."""


def events(lines: Iterable[Line]) -> list[Line]:
    return [line for line in lines if line["event"] not in BEYOND_EVENTS]


def violations(lines: Iterable[Line]) -> list[Line]:
    """The audit's violations, except for the known defects of libraft 0.15."""
    found = [line for line in lines if line["event"] == "finding" and line["verdict"] == "violation"]
    return [line for line in found if line["rule"] not in BROKEN]


def late(live: Live, bound_ns: int = SECOND) -> list[tuple[float, Line]]:
    """The lines that came more than `bound_ns` after the packet that proves them, with their delay in seconds.

    Time in which `live` or the reading thread had no CPU is not counted. Events that silence proves have no such
    packet, and a learned server id is reported with the server's first packet.
    """
    found = []
    unnamed: set[int] = set()
    for printed, line in zip(live.printed, live.lines, strict=True):
        if line["event"] == "server" and line["id"] is None:
            unnamed.add(line["time_ns"])
        elif line["event"] == "server" and line["time_ns"] in unnamed:
            continue
        if line["event"] not in BEYOND_EVENTS and proven_by_packet(line):
            late_ns = printed.came_ns - line["time_ns"]
            if late_ns > bound_ns + live.allowed_ns(line["time_ns"], printed.came_ns):
                found.append((late_ns / SECOND, line))
    return found


def proven_by_packet(line: Line) -> bool:
    """Whether a packet proves the event, as opposed to silence."""
    kind = line["event"]
    if kind == "election_ended":
        return bool(line["outcome"] == "won")
    if kind == "leader_ended":
        return line["ended_by"] in ("new_leader", "step_down")
    if kind == "snapshot_ended":
        return bool(line["outcome"] != "unanswered")
    if kind == "transfer_ended":
        return bool(line["outcome"] == "done")
    if kind == "server_back":
        return line["kind"] not in ("cut_off", "unresponsive")  # a single message does not end these
    return kind not in ("server_missing", "quorum_lost", "connection_unanswered", "diagnostic", *FINDINGS)


def is_settled(lines: Sequence[Line]) -> bool:
    """Whether the end of every election was reported, and the end of every leadership except the last."""
    kinds = Counter(line["event"] for line in lines)
    over = kinds["leader_ended"] - kinds["leader_returned"] >= kinds["leader"] - 1
    return over and kinds["election_begun"] == kinds["election_ended"] > 0


def is_committed(lines: Sequence[Line], index: int) -> bool:
    """Whether the configuration at `index` was reported as committed."""
    return any(line["index"] == index for line in of(lines, "configuration_committed"))


class Truth:
    """What servers logged, as far as packets show it."""

    def __init__(self, logs: Mapping[int, Iterable[Record]], since_ns: int = 0) -> None:
        """Messages received before `since_ns` (nanoseconds since the epoch) were not captured."""
        self._records = [{**record, "server": server} for server, log in logs.items() for record in log]
        self.since_ns = since_ns
        self.is_midway = since_ns > 0

    def records(self, *events: str) -> list[Record]:
        found = [record for record in self._records if record["event"] in events]
        return sorted(found, key=lambda record: record["t"])

    def messages(self, logged: str, *types: str) -> list[Message]:
        """The messages that were logged as sent (`send`) or as `received`."""
        found = []
        for record in self.records(logged):
            ends = record["server"], record["peer"]
            if record["type"] in types and (logged == "send" or record["t"] >= self.since_ns):
                sender, receiver = ends if logged == "send" else ends[::-1]
                found.append((record["t"], sender, receiver, record))
        return found

    @cached_property
    def leaders(self) -> set[tuple[int, int]]:
        """Each (term, server)."""
        return {(r["term"], r["server"]) for r in self.records("state") if r["state"] == "leader"}


TERM_PROVING = ("append_entries", "append_entries_result", "install_snapshot", "timeout_now")
VOTES = ("request_vote", "request_vote_result")


def assert_events_match_logs(
    lines: Sequence[Line],
    logs: Mapping[int, Iterable[Record]],
    hosts: Hosts,
    since_ns: int = 0,
    *,
    complete: bool = True,
) -> None:
    """Everything that received messages show must be reported, and nothing that no sent message shows.

    Each event must be placed after the first such message was sent, and before any was received. If servers ran before
    the capture, `since_ns` is its start in nanoseconds since the epoch. A capture that is not `complete` may lack any
    event, but must still invent none.
    """
    printed, truth = events(_with_ids(lines, hosts)), Truth(logs, since_ns if complete else NEVER)
    for check in (
        _terms,
        _leaders,
        _elections,
        _rejections,
        _silences,
        _snapshots,
        _transfers,
        _configurations,
        _servers,
        _missing,
        _others,
    ):
        check([line for line in printed if line["event"] != "diagnostic"], truth)
    assert not (complete and of(printed, "diagnostic"))
    # In libraft a single voter leads the term that it finds at start-up, whoever led it before.
    led = Counter(term for term, _ in truth.leaders)
    assert not [line for line in violations(lines) if line["rule"] != "EL-01" or led[line["term"]] < 2]


def _with_ids(printed: Any, hosts: Hosts) -> Any:
    """Replace hosts with ids. Servers are named by host until their ids are known."""
    names = {host: server for server, known in hosts.items() for host in known}
    if isinstance(printed, dict):
        return {key: value if key == "addresses" else _with_ids(value, hosts) for key, value in printed.items()}
    if isinstance(printed, list):
        return [_with_ids(value, hosts) for value in printed]
    return names.get(printed, printed) if isinstance(printed, str) else printed


def of(printed: Sequence[Line], *kinds: str) -> list[Line]:
    return [line for line in printed if line["event"] in kinds]


def _assert_placed(
    printed: Iterable[tuple[Key, int]],
    sent: Iterable[tuple[Key, int]],
    received: Iterable[tuple[Key, int]],
    is_midway: bool,
) -> None:
    """Each received key is reported once and no unsent key is, at a time between its first send and receipt.

    In a capture that began midway a stream is held back for a second, so another may prove the same event first.
    """
    times = list(printed)
    first_sent, first_received = _first(sent), _first(received)
    keys = Counter(key for key, _ in times)
    assert max(keys.values(), default=1) == 1, f"emitted twice: {keys.most_common(1)}"
    assert keys.keys() <= first_sent.keys(), f"invented: {keys.keys() - first_sent.keys()}"
    assert first_received.keys() <= keys.keys(), f"missing: {first_received.keys() - keys.keys()}"
    for key, time_ns in times:
        assert first_sent[key] <= time_ns, key
        assert is_midway or time_ns <= first_received.get(key, time_ns), key


def _first(found: Iterable[tuple[Key, int]]) -> dict[Key, int]:
    first: dict[Key, int] = {}
    for key, time_ns in found:
        first[key] = min(time_ns, first.get(key, time_ns))
    return first


def _terms(printed: Sequence[Line], truth: Truth) -> None:
    def proven(logged: str) -> list[tuple[Key, int]]:
        found = truth.messages(logged, *TERM_PROVING, *VOTES)
        return [((sender, m["term"]), t) for t, sender, _, m in found if not m.get("pre_vote")]

    changes = of(printed, "term_change")
    _assert_placed(
        [((c["server"], c["new"]), c["time_ns"]) for c in changes], proven("send"), proven("received"), truth.is_midway
    )
    shown = {(change["server"], change["new"]) for change in changes}
    was: dict[int, set[int]] = {}
    for change in changes:
        # Messages queued for a lost connection can show a term after a later one was reported, or in a later packet.
        earlier = was.setdefault(change["server"], set())
        lower = max((term for term in earlier if term < change["new"]), default=None)
        assert change["old"] == lower or ((lower or 0) < change["old"] < change["new"])
        assert change["old"] == lower or (change["server"], change["old"]) in shown
        earlier.add(change["new"])


def _leaders(printed: Sequence[Line], truth: Truth) -> None:
    def leading(logged: str) -> list[tuple[Key, int]]:
        found = truth.messages(logged, "append_entries", "install_snapshot")
        return [((m["term"], sender), t) for t, sender, _, m in found]

    lines = of(printed, "leader")
    _assert_placed(
        [((x["term"], x["leader"]), x["time_ns"]) for x in lines], leading("send"), leading("received"), truth.is_midway
    )
    led = {(x["term"], x["leader"]): x["time_ns"] for x in lines}
    assert led.keys() <= truth.leaders
    silent: set[Key] = set()
    for line in of(printed, "leader_ended", "leader_returned"):
        key = line["term"], line["leader"]
        assert key in led
        assert (key in silent) == (line["event"] == "leader_returned") or line["ended_by"] in (
            "new_leader",
            "step_down",
        )
        if line["event"] == "leader_returned":
            silent.remove(key)
        else:
            silent.add(key)
            if not proven_by_packet(line):
                # Everything that it had sent by then may still be in flight.
                sent, got = (
                    Counter(
                        to
                        for t, who, to, m in truth.messages(logged, "append_entries")
                        if (m["term"], who) == key and t < line["time_ns"] + tolerance_ns
                    )
                    for logged, tolerance_ns in (("send", SECOND // 20), ("received", SECOND))
                )
                assert not got - sent
    newest = max(led, default=None)
    assert {key for key in led if key != newest} <= silent, "not said that it leads no more"


def _elections(printed: Sequence[Line], truth: Truth) -> None:
    def asked(logged: str) -> list[tuple[Key, int]]:
        found = truth.messages(logged, "request_vote")
        return [((m["term"], candidate, m["pre_vote"]), t) for t, candidate, _, m in found]

    rounds: dict[Key, list[Line]] = {}
    for line in of(printed, "election_begun"):
        rounds.setdefault(_round(line), []).append(line)
    first = [(key, lines[0]["time_ns"]) for key, lines in rounds.items()]
    _assert_placed(first, asked("send"), asked("received"), truth.is_midway)
    for key, lines in rounds.items():
        sent = Counter(
            r for _, c, r, m in truth.messages("send", "request_vote") if (m["term"], c, m["pre_vote"]) == key
        )
        assert len(lines) <= max(sent.values())
    ended = Counter(_round(line) for line in of(printed, "election_ended"))
    assert ended == Counter({key: len(lines) for key, lines in rounds.items()})
    for line in of(printed, "election_ended"):
        begun = rounds[_round(line)]
        _assert_counted(line, truth, begun[0]["time_ns"], only_round=len(begun) == 1)


def _round(line: Line) -> Key:
    return line["term"], line["candidate"], line["pre_vote"]


def _assert_counted(line: Line, truth: Truth, begun_ns: int, *, only_round: bool) -> None:
    """The reported votes are those given and received by then, and the winner is the server that went on to lead.

    Voters respond with their own term if it is higher. So results from before the round answer an earlier one, and
    later results may too, if their voter has since received requests of earlier rounds.
    """
    term, candidate, pre_vote = _round(line)

    def went_on(logged: str) -> list[int]:
        found = truth.messages(logged, "request_vote" if pre_vote else "append_entries")
        asked = ("pre_vote", "disrupt_leader")
        return [t for t, c, _, m in found if (m["term"], c) == (term, candidate) and not any(map(m.get, asked))]

    # A round is over after a second of silence, even if a vote arrives later.
    if line["outcome"] == "won":
        assert went_on("send"), line
    elif only_round:
        assert not any(t < line["time_ns"] + SECOND for t in went_on("received")), line

    def answers(logged: str) -> list[tuple[int, int, Record]]:
        found = truth.messages(logged, "request_vote_result")
        return [(t, voter, m) for t, voter, to, m in found if to == candidate and bool(m["pre_vote"]) == pre_vote]

    given = {(voter, m["vote_granted"]) for _, voter, m in answers("send")}
    others = {
        voter
        for t, asker, voter, m in truth.messages("received", "request_vote")
        if asker == candidate and m["term"] < term and t >= begun_ns
    }
    last_sent, last_received = (
        {voter: t for t, voter, _ in answers(logged) if t < begun_ns} for logged in ("send", "received")
    )
    others |= {voter for voter, t in last_sent.items() if last_received.get(voter, 0) < t}  # it was in flight
    came = {
        (voter, m["vote_granted"])
        for t, voter, m in answers("received")
        if begun_ns <= t <= line["time_ns"] and m["term"] == term and voter not in others
    }
    votes = {(voter, True) for voter in line["granted"]} | {(refusal["voter"], False) for refusal in line["refused"]}
    assert votes <= given, line
    if only_round and not truth.is_midway:
        assert came <= votes, line


def _rejections(printed: Sequence[Line], truth: Truth) -> None:
    refused = Counter(
        (x["kind"], x["by"], x["of"], x["term"], x["rejected"], x["last_log_index"]) for x in of(printed, "rejection")
    )
    sent, received = _refusals(truth, "send"), _refusals(truth, "received")
    assert refused <= sent, f"invented: {refused - sent}"
    assert _of_any_kind(received) <= _of_any_kind(refused), f"missing: {received - refused}"
    places = {(x["time_ns"], x["by"], x["of"]) for x in of(printed, "rejection") if x["kind"] == "append_entries"}
    for line in of(printed, "catch_up_begun"):
        assert (line["time_ns"], line["follower"], line["leader"]) in places
    truncated = {(r["server"], r["from"]) for r in truth.records("truncated")}
    assert {(x["follower"], x["first_index"]) for x in of(printed, "truncation")} <= truncated


def _refusals(truth: Truth, logged: str) -> Counter[Key]:
    """Count the refusals. Voters refuse immediately, so they know the kind of request."""
    found: Counter[Key] = Counter()
    requests: dict[tuple[int, int], list[tuple[int, str]]] = {}
    for t, leader, follower, m in truth.messages("received", "append_entries", "install_snapshot"):
        requests.setdefault((follower, leader), []).append((t, m["type"]))
    for t, by, whom, m in truth.messages(logged, "append_entries_result"):
        if m["rejected"]:
            asked = requests.get((by, whom), [])
            before = asked[: bisect_right(asked, (t, ""))]
            kind = before[-1][1] if before else "append_entries"
            found[kind, by, whom, m["term"], m["rejected"], m["last_log_index"]] += 1
    for _, by, whom, m in truth.messages(logged, "request_vote_result"):
        if not m["vote_granted"]:
            found["pre_vote" if m["pre_vote"] else "request_vote", by, whom, m["term"], None, None] += 1
    return found


def _of_any_kind(refusals: Counter[Key]) -> Counter[Key]:
    found: Counter[Key] = Counter()
    for (kind, *others), times in refusals.items():
        found[(kind.replace("install_snapshot", "append_entries"), *others)] += times
    return found


def _silences(printed: Sequence[Line], truth: Truth) -> None:
    """A server reported as silent delivered nothing to its leader for two seconds, and returns only when it does."""
    silent: set[int] = set()
    for line in of(printed, "follower_silent", "follower_returned"):
        follower, time_ns = line["follower"], line["time_ns"]
        assert (follower in silent) == (line["event"] == "follower_returned"), line
        silent ^= {follower}
        if follower in silent:
            sent, received = (
                [
                    t
                    for t, who, to, _ in truth.messages(logged, "append_entries_result")
                    if (who, to) == (follower, line["leader"]) and time_ns - 2 * SECOND < t < time_ns
                ]
                for logged in ("send", "received")
            )
            assert not (sent and received), line


def _snapshots(printed: Sequence[Line], truth: Truth) -> None:
    def given(logged: str) -> Counter[Key]:
        found = truth.messages(logged, "install_snapshot")
        return Counter((leader, to, m["term"], m["last_index"], m["bytes"]) for _, leader, to, m in found)

    for kind in ("snapshot_begun", "snapshot_sent"):
        lines = of(printed, kind)
        counts = Counter((x["leader"], x["follower"], x["term"], x["last_index"], x["bytes"]) for x in lines)
        assert counts <= given("send"), f"invented: {counts - given('send')}"
        assert given("received") <= counts, f"missing: {given('received') - counts}"
    restored: set[Key] = set()
    came: set[Key] = set()
    for record in truth.records("started", "received", "snapshot_restored"):
        key = record["server"], record.get("last_index", record.get("index"))
        if record["event"] == "started":
            came = {(server, index) for server, index in came if server != record["server"]}
        elif record.get("type") == "install_snapshot":
            came.add(key)
        elif record["event"] == "snapshot_restored" and key in came:  # as opposed to loaded at start-up
            restored.add(key)
    ended = of(printed, "snapshot_ended")
    assert {(x["follower"], x["last_index"]) for x in ended if x["outcome"] == "installed"} == restored


def _transfers(printed: Sequence[Line], truth: Truth) -> None:
    def asked(logged: str) -> list[tuple[Key, int]]:
        return [((leader, to, m["term"]), t) for t, leader, to, m in truth.messages(logged, "timeout_now")]

    lines = of(printed, "transfer_begun")
    keys = [((x["leader"], x["target"], x["term"]), x["time_ns"]) for x in lines]
    _assert_placed(keys, asked("send"), asked("received"), truth.is_midway)
    done = {key[:2] for key, _ in asked("received") if (key[2] + 1, key[1]) in truth.leaders}
    assert {(x["leader"], x["target"]) for x in of(printed, "transfer_ended") if x["outcome"] == "done"} == done


def _configurations(printed: Sequence[Line], truth: Truth) -> None:
    """A completed change is reported if it was sent to any server, and so is its commit, also in snapshots."""
    known: dict[int, set[Key]] = {}
    needed: set[Key] = set()
    for record in truth.records("configuration", "install_snapshot", "change_requested", "change_done"):
        if record["event"] == "configuration":
            for index in (record["index"], record["uncommitted_index"]):
                known.setdefault(index, set()).add(_members(record["servers"]))
    for _, _, _, message in truth.messages("received", "install_snapshot"):
        needed.add((message["conf_index"], _members(message["servers"])))
    lines = {(x["index"], _members(x["servers"])): x for x in of(printed, "configuration")}
    entries = Counter((x["index"], x["term"], _members(x["servers"])) for x in of(printed, "configuration"))
    # Each leader may propose the same change at the same index.
    assert max(entries.values(), default=1) == 1, "emitted twice"
    assert needed <= lines.keys()
    for index, members in lines:
        assert members in known[index]
    assert [(x["index"], x["server"], x["old"], x["new"]) for x in of(printed, "address_changed")] == _moved(lines)
    committed = {x["index"]: x["time_ns"] for x in of(printed, "configuration_committed")}
    appended = [m for _, _, _, m in truth.messages("received", "append_entries")]
    changed = {
        index
        for index in _changed(truth)
        if any(m["prev_log_index"] < index <= m["prev_log_index"] + m["n_entries"] for m in appended)
    }
    highest_commit = max((m["leader_commit"] for m in appended), default=0)
    assert committed.keys() >= {index for index, _ in needed} | {index for index in changed if index <= highest_commit}
    assert {index for index, _ in lines} >= changed
    highest = max((r["index"] for r in truth.records("committed")), default=0)
    assert max(committed, default=0) <= highest
    for void in of(printed, "configuration_rolled_back"):  # overwritten by a later leader's entry
        assert any(
            m["term"] > void["term"] and m["prev_log_index"] < void["index"] <= m["prev_log_index"] + m["n_entries"]
            for m in appended
        )
    for index, time_ns in committed.items():
        commits = [t for t, _, _, m in truth.messages("received", "append_entries") if m["leader_commit"] >= index]
        seen = next(line["time_ns"] for line in lines.values() if line["index"] == index)
        assert truth.is_midway or time_ns <= max(min(commits, default=time_ns), seen), index


def _moved(configurations: Iterable[tuple[int, Key]]) -> list[Key]:
    """Index, server, old and new address for each address change between consecutive configurations."""
    addresses: dict[int, str] = {}
    found = []
    for index, members in sorted(configurations):
        found += [(index, id_, addresses[id_], new) for id_, new, _ in members if addresses.get(id_, new) != new]
        addresses |= {id_: address for id_, address, _ in members}
    return found


def _changed(truth: Truth) -> set[int]:
    """The indexes of the configurations that a leader created and logged as committed."""
    found = set()
    for done in truth.records("change_done"):
        asked = [r for r in truth.records("change_requested") if r["server"] == done["server"] and r["t"] < done["t"]]
        if done["ok"]:
            found |= {
                r["uncommitted_index"]
                for r in truth.records("configuration")
                if r["server"] == done["server"] and asked[-1]["t"] <= r["t"] <= done["t"] and r["uncommitted_index"]
            }
    return found


def _members(servers: Iterable[Mapping[str, Any]]) -> Key:
    return tuple(sorted((s["id"], s["address"], s["role"]) for s in servers))


def _servers(printed: Sequence[Line], truth: Truth) -> None:
    types = (*TERM_PROVING, *VOTES)
    sent = [((sender,), t) for t, sender, _, _ in truth.messages("send", *types)]
    received = [((sender,), t) for t, sender, _, _ in truth.messages("received", *types)]
    learnt = [x for x in of(printed, "server") if x["id"] is not None]
    if not truth.since_ns:
        assert learnt == of(printed, "server")
    named = [] if truth.is_midway else received  # the id behind a preexisting connection may stay unknown
    _assert_placed([((x["name"],), x["time_ns"]) for x in learnt], sent, named, truth.is_midway)
    addresses = {(r["server"], r["address"]) for r in truth.records("started")}
    if truth.is_midway:  # an id can be learnt before the port
        addresses |= {(server, address.rpartition(":")[0]) for server, address in addresses}
    assert {(x["id"], address) for x in learnt for address in x["addresses"]} <= addresses
    starts: dict[int, list[int]] = {}
    for record in truth.records("started"):
        starts.setdefault(record["server"], []).append(record["t"])
    for server, times in starts.items():
        restarts = [x["time_ns"] for x in of(printed, "restart") if x["server"] == server]
        runs = [sum(start <= time_ns for start in times) for time_ns in restarts]
        assert runs == sorted(set(runs)), (
            f"server {server} was started at {times}, but reported as restarted at {restarts}"
        )
        assert 1 not in runs


def _missing(printed: Sequence[Line], truth: Truth) -> None:
    """A server reported as down or gone delivers no message in that time."""
    missing: dict[int, Line] = {}
    times: list[tuple[Line, int]] = []
    for line in of(printed, "server_missing", "server_back"):
        if line["event"] == "server_missing":
            missing[line["server"]] = line
        else:
            times.append((missing.pop(line["server"]), line["time_ns"]))
    times += [(line, printed[-1]["time_ns"]) for line in missing.values()]
    for line, until_ns in times:
        if line["kind"] in ("down", "gone"):
            assert not _received(truth, line["server"], line["time_ns"] + SECOND, until_ns), line


def _received(truth: Truth, server: int, first_ns: int, last_ns: int) -> list[Message]:
    """The messages that a server sent between two times, and that others received before the second."""
    sent: dict[int, int] = {}
    for t, sender, receiver, _ in truth.messages("send", *TERM_PROVING, *VOTES):
        if sender == server and first_ns < t < last_ns:
            sent.setdefault(receiver, t)
    received = truth.messages("received", *TERM_PROVING, *VOTES)
    # Earlier messages may be queued for a lost connection.
    return [
        record
        for record in received
        if record[1] == server and sent.get(record[2], last_ns) + SECOND < record[0] < last_ns
    ]


def _others(printed: Sequence[Line], truth: Truth) -> None:
    known = {record["server"] for record in truth.records("started")}
    assert all({line.get("sender"), line.get("receiver")} <= {*known, None} for line in printed)


# Connections, as tshark sees them

FIN, SYN, RST, ACK = 1, 2, 4, 16


class Segment(NamedTuple):
    """tshark's view of a segment."""

    stream: int
    source: int
    destination: int
    source_port: int
    flags: int
    length: int


def assert_connections_match_capture(lines: Sequence[Line], path: Path, hosts: Hosts) -> None:
    """The reported opens, closes, resets and refusals between servers match the TCP flags."""
    opened: set[Key] = set()
    refused: set[Key] = set()
    ended: dict[Key, set[str]] = {}
    for number, segments in _streams(path, hosts).items():
        first = segments[0]
        is_client = (first.flags & SYN and not first.flags & ACK) or first.source_port > LISTENING
        client, server = (first.source, first.destination) if is_client else (first.destination, first.source)
        key = 2 * number + (not is_client), client, server
        # The first 8 bytes of a dqlite connection are the same for Raft and for clients.
        data = next((n for n, x in enumerate(segments) if x.length > 8 and x.source == client), len(segments))
        answer = next((segment.flags for segment in segments if segment.source == server), 0)
        if first.flags & SYN and answer & RST:
            refused.add((client, server))  # the RST may be lost, in which case the client retries
        if data == len(segments):
            continue
        if first.flags & SYN:
            opened.add(key)
        kinds = {
            "connection_reset" if x.flags & RST else "connection_closed"
            for x in segments[data:]
            if x.flags & (FIN | RST)
        }
        if kinds:
            ended[key] = kinds
    printed = _with_ids(events(lines), hosts)
    assert {_connection(x) for x in of(printed, "connection_opened")} == opened
    over = {_connection(x): x["event"] for x in of(printed, "connection_closed", "connection_reset")}
    assert over.keys() == ended.keys()
    assert all(kind in ended[connection] for connection, kind in over.items())
    assert {_connection(x)[1:] for x in of(printed, "connection_refused")} == refused


def _connection(line: Line) -> Key:
    return line["stream"], line["sender"], line["receiver"]


def _streams(path: Path, hosts: Hosts) -> dict[int, list[Segment]]:
    """The segments between servers, by the number of their connection."""
    servers = {host: server for server, known in hosts.items() for host in known}
    fields = ["ip.src", "ipv6.src", "ip.dst", "ipv6.dst", "tcp.stream", "tcp.srcport", "tcp.flags", "tcp.len"]
    command = ["tshark", "-r", str(path), "-Y", "tcp", "-T", "fields", *(x for name in fields for x in ("-e", name))]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    found: dict[int, list[Segment]] = {}
    for row in done.stdout.splitlines():
        source4, source6, target4, target6, stream, port, flags, length = row.split("\t")
        ends = servers.get(source4 or source6), servers.get(target4 or target6)
        if ends[0] is not None and ends[1] is not None:
            segment = Segment(int(stream), ends[0], ends[1], int(port), int(flags, 16), int(length))
            found.setdefault(segment.stream, []).append(segment)
    return found
