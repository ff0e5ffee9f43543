"""The recorder as a view of the live loop: it turns findings into incidents, and incidents into bundles."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, cast

from raft_dissect.capture.member_files import parse_members
from raft_dissect.live.metrics.known import RecorderState
from raft_dissect.live.view import View
from raft_dissect.recorder.bundles import Bundles
from raft_dissect.recorder.directory import Budget
from raft_dissect.recorder.evidence import LEAD_IN_NS, Evidence, room_needed
from raft_dissect.recorder.finisher import Finisher
from raft_dissect.recorder.hook import Hook
from raft_dissect.recorder.incidents import Folding, Incident, Signature
from raft_dissect.recorder.manifest import Manifest, finding_record, parse_time, read_manifest, time_text
from raft_dissect.recorder.ring import Ring
from raft_dissect.recorder.writer import RingWriter
from raft_dissect.report.names import ServerNames
from raft_dissect.util.units import SECOND_NS, duration
from raft_dissect.values import Member
from raft_dissect.wire import client_table, table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence
    from datetime import tzinfo
    from pathlib import Path

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.running_time import RunningTime
    from raft_dissect.cluster.facts import ConfigurationFact
    from raft_dissect.diagnosis import Finding
    from raft_dissect.events import ClusterEvent
    from raft_dissect.live.view import LiveState
    from raft_dissect.recorder.directory import Directory
    from raft_dissect.recorder.incidents import ClosedBy
    from raft_dissect.recorder.manifest import FindingRecord
    from raft_dissect.values import MemberList
    from raft_dissect.values.members import MemberRole
    from raft_dissect.wire import ConfigurationServer

_IDLE_NS = 120 * SECOND_NS
"""Even a spare exchanges packets with the leader more often than this."""
_ROLE_NUMBERS = {role: number for number, role in client_table.ROLES.items()}


class Settings(NamedTuple):
    """The options of `record` that concern the ring and the bundles."""

    keep_ns: int
    max_size: int
    """Maximum size in bytes of the whole directory."""
    max_incidents: int
    content: bool
    on_incident: Sequence[str] | None
    ports: Sequence[int] | None
    layout: str | None
    names: Mapping[str, str]
    members: MemberList | None
    zone: tzinfo


class Recorder(View):
    """Pass `source` to the dissection, and this view to the live loop. The caller must hold the directory's lock."""

    wants_state = False

    def __init__(
        self,
        capture: Capturing,
        directory: Directory,
        settings: Settings,
        running: RunningTime,
        log: Callable[[str], object],
    ) -> None:
        """`log` prints a line for the user. Raises OSError if files of earlier runs cannot be read or deleted."""
        budget = Budget(settings.max_size)
        self._settings, self._budget, self._sources = settings, budget, list(capture.files)
        self.names = self._names = ServerNames(settings.names)
        self._clock_ns, self._log = running.clock_ns, log
        self._ring = Ring(directory, settings.keep_ns, budget.ring)
        self.source = RingWriter(capture, self._ring, log, content=settings.content, ports=settings.ports)
        self._bundles = Bundles(directory, settings.max_incidents, budget.bundles)
        self._finisher = Finisher(self._bundles, budget.reports, settings.zone, log, self._published)
        self._hook = None if settings.on_incident is None else Hook(settings.on_incident, log)
        self._folding = _folding_of(self._bundles)
        self._members = () if settings.members is None else settings.members.members
        """The member list. It is kept up to date, because membership can change while the recorder runs."""
        self._open: tuple[Incident, Evidence] | None = None
        self._events: list[ClusterEvent] = []
        self._repeats: Counter[str] = Counter()
        """The repeats that have not been written to a manifest yet, by bundle."""
        self._incidents: Counter[str] = Counter()
        self._folded: Counter[str] = Counter()
        self._polled_ns = self._begun_ns = self._idle_ns = 0
        self.state = self._state()
        """An immutable value that is replaced once a second, so that another thread can read it."""

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        for event in events:
            if event.kind in ("finding_begun", "finding_ended"):
                self._events.append(event)
            elif event.kind == "configuration_committed":
                self._members = members_of(cast("ConfigurationFact", event.fact).servers)

    def tick(self, snapshot: LiveState) -> None:
        now_ns = snapshot.now_ns
        self._take_events(now_ns)
        if abs(now_ns - self._polled_ns) < SECOND_NS:
            return
        self._polled_ns = now_ns
        self._restore_evidence(now_ns)
        if self._open is not None and (closed_by := self._open[0].closes_by(now_ns)):
            self._close_incident(now_ns, closed_by)
        self._finisher.poll()
        self._save_repeats()
        if self._hook is not None:
            self._hook.poll()
        self._check_traffic(now_ns)
        self.state = self._state()

    def finish(self, snapshot: LiveState) -> None:
        self._take_events(snapshot.now_ns)
        self._restore_evidence(snapshot.now_ns)
        self._close_incident(snapshot.now_ns, "shutdown")
        is_overloaded = any(segment.extent.dropped for segment in self._ring.current_run()[-2:])
        self._ring.close()
        self._finisher.close(waits=not is_overloaded)
        self._save_repeats()
        if self._hook is not None:
            self._hook.close()

    def _take_events(self, now_ns: int) -> None:
        events, self._events = self._events, []
        for event in events:
            finding = cast("Finding", event.fact)
            if event.kind == "finding_begun":
                self._begun(finding, self._clock_ns(event.place.time_ns), now_ns)
            elif self._open is not None:
                self._open[0].end(finding, now_ns)

    def _begun(self, finding: Finding, since_ns: int, now_ns: int) -> None:
        record, clock_ns = finding_record(finding, since_ns, self._names), self._clock_ns(now_ns)
        signature = Signature.of(record)
        if self._open is not None:
            if self._open[0].begin(finding, now_ns):
                self._open[1].note(record)
        elif (original := self._folding.bundle_of(signature, clock_ns)) and self._bundles.exists(original):
            self._repeats[original] += 1
            self._folded[finding.kind] += 1
            self._log(f"repeat of incident {original}: {record['text']}")
        else:
            self._incidents[finding.kind] += 1
            if (evidence := self._begin_evidence(self._manifest(record, clock_ns), since_ns, clock_ns)) is not None:
                self._open = Incident(now_ns), evidence
                self._open[0].begin(finding, now_ns)
        if self._open is not None:
            self._folding.remember(signature, self._open[1].name, clock_ns)

    def _manifest(self, trigger: FindingRecord, clock_ns: int) -> Manifest:
        settings = self._settings
        return Manifest(
            trigger=trigger,
            findings=[trigger],
            opened=time_text(clock_ns),
            content=settings.content,
            sources=self._sources,
            ports=None if settings.ports is None else list(settings.ports),
            layout=settings.layout,
            names=dict(settings.names),
        )

    def _begin_evidence(self, manifest: Manifest, since_ns: int, clock_ns: int) -> Evidence | None:
        """Start recording a bundle. Return None if there is no room for one."""
        self.source.prepare_bundle(clock_ns)
        trigger, run = manifest.trigger, self._ring.current_run()
        if not run:
            self._log(f"incident without a bundle (recording is paused): {trigger['text']}")
            return None
        try:
            self._ring.make_room(room_needed(run))  # on a small disk, the ring has taken all the space
            evidence = Evidence(self._bundles, manifest, since_ns, self._budget.capture)
            evidence.begin(self._ring.current_run(), since_ns - LEAD_IN_NS, members_file(self._members))
        except OSError as error:
            self._log(f"incident without a bundle ({error.strerror}): {trigger['text']}")
            return None
        self._log(f"incident {evidence.name}: {trigger['text']}")
        self.source.follower = evidence.add
        return evidence

    def _restore_evidence(self, now_ns: int) -> None:
        """If the open incident's capture was removed or changed, start its bundle again from the ring."""
        if self._open is None or self._open[1].is_intact():
            return
        (incident, lost), self._open, self.source.follower = self._open, None, None
        lost.discard()
        self._log(f"warning: the capture of incident {lost.name} was removed or changed; saving it again")
        lost.manifest.truncated = False
        if (evidence := self._begin_evidence(lost.manifest, lost.time_ns, self._clock_ns(now_ns))) is not None:
            self._open = incident, evidence

    def _check_traffic(self, now_ns: int) -> None:
        """Measure how long no packet has been stored, and report it if that is because none arrives."""
        clock_ns, was_idle = self._clock_ns(now_ns), self._idle_ns >= _IDLE_NS
        self._begun_ns = self._begun_ns or clock_ns
        self._idle_ns = max(clock_ns - (self.source.stored_ns or self._begun_ns), 0)
        if self.source.is_writing and not was_idle and self._idle_ns >= _IDLE_NS:
            self._log(f"warning: no packet has been recorded for {duration(_IDLE_NS / SECOND_NS)}; check the server")

    def _close_incident(self, now_ns: int, closed_by: ClosedBy) -> None:
        if self._open is not None:
            self.source.flush()
            evidence, self._open, self.source.follower = self._open[1], None, None
            evidence.close(self._clock_ns(now_ns), closed_by)
            self._finisher.add(evidence.name)

    def _published(self, bundle: Path) -> None:
        self._log(f"wrote {bundle}")
        if self._hook is not None:
            self._hook.run(bundle)

    def _save_repeats(self) -> None:
        for name in self._repeats.keys() - self._bundles.in_use:
            with suppress(OSError):  # on a full disk only the log and the metrics have the count
                self._bundles.count_repeats(name, self._repeats.pop(name))

    def _state(self) -> RecorderState:
        return RecorderState(
            incidents=self._incidents.copy(),
            folded=self._folded.copy(),
            ring_bytes=self._ring.size,
            ring_seconds=self._ring.span_ns / SECOND_NS,
            is_writing=self.source.is_writing,
            idle_seconds=self._idle_ns / SECOND_NS,
        )


def _folding_of(bundles: Bundles) -> Folding:
    """Restore the deduplication state of earlier runs, so that a restart does not bundle an ongoing fault again."""
    folding = Folding()
    for name in bundles.names():
        if manifest := read_manifest(bundles.path(name)):
            for record in manifest.findings:
                folding.remember(Signature.of(record), name, parse_time(manifest.opened))
    return folding


def members_of(servers: Iterable[ConfigurationServer]) -> tuple[Member, ...]:
    """The members of a Raft configuration."""
    return tuple(
        Member(server.address, cast("MemberRole | None", table.ROLES.get(server.role)), server.id) for server in servers
    )


def members_file(members: Iterable[Member]) -> bytes | None:
    """Return the list as JSON with the keys of go-dqlite's cluster.yaml; None if `--members` would reject it."""
    records = [
        {"Address": member.address, "ID": member.id, "Role": member.role and _ROLE_NUMBERS[member.role]}
        for member in members
    ]
    content = json.dumps(records, indent=2).encode() + b"\n"
    try:
        parse_members(content)
    except ValueError:
        return None
    return content
