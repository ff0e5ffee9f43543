"""Assembles the page: status and findings first, then the timeline and plots, then the tables."""

from __future__ import annotations

import base64
import hashlib
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.diagnosis.kinds import explain_command
from raft_dissect.report.html.context import NOTHING, Context
from raft_dissect.report.html.ladder import MessageLadder
from raft_dissect.report.html.markup import element, raw, serialized
from raft_dissect.report.html.plots import plots
from raft_dissect.report.html.scale import TimeScale
from raft_dissect.report.html.style import SCRIPT, STYLE
from raft_dissect.report.html.tables import TablePart, Tables, missing, table
from raft_dissect.report.html.timeline import LEFT, RIGHT, Timeline, definitions
from raft_dissect.report.names import addresses_of, names_in
from raft_dissect.report.text.status import status
from raft_dissect.report.words import SKIPPED, about_wrappers, losses, other_connections
from raft_dissect.results.condition import conditions
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.diagnosis.findings import Finding
    from raft_dissect.report.html.watching import Watched
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import CaptureFacts, Report

_MAX_EVIDENCE = 12
"""Maximum number of frames listed per finding."""
_ESTIMATE = (
    "The Raft messages are encrypted. Roles are estimated from the sizes and timing of TLS records, and faults from "
    "TCP, ARP and ICMP."
)


def html_page(
    report: Report,
    clock: Clock,
    watched: Sequence[Watched],
    given: Mapping[str, str] | None = None,
    ports: Collection[int] = (),
) -> Iterator[str]:
    """Yield the page in fragments, to be written as UTF-8. `watched` has one item per cluster.

    `given` holds the user's names for servers, and `ports` lists the ports that are known to carry Raft.
    """
    context = Context(clock, report.capture.files, names_in(report.all_clusters, given))
    page = _Page(report, context, watched, ports)
    yield '<!DOCTYPE html>\n<html lang="en">\n'
    yield serialized(page.head())
    yield "\n<body>\n"
    for part in page.body():
        yield serialized(part)
        yield "\n"
    yield "</body>\n</html>\n"


def _policy() -> str:
    """Return a Content Security Policy that allows only our style and script, by their hashes."""

    def named(content: str) -> str:
        digest = base64.b64encode(hashlib.sha256(content.encode()).digest()).decode()
        return f"'sha256-{digest}'"

    return (
        f"default-src 'none'; style-src {named(STYLE)}; script-src {named(SCRIPT)}; base-uri 'none'; form-action 'none'"
    )


class _ClusterPart(NamedTuple):
    """The data for one cluster's part of the page."""

    number: int
    facts: ClusterFacts
    watched: Watched | None
    """None for an estimated cluster, which has no messages."""
    context: Context
    title: str
    """The prefix of the cluster's headings; empty if there is only one cluster."""
    tables: list[TablePart]


class _Page:
    def __init__(self, report: Report, context: Context, watched: Sequence[Watched], ports: Collection[int]) -> None:
        self._conditions = conditions(report, ports)
        self._report = report
        self._context = context
        self._clusters: list[_ClusterPart] = []
        several = len(report.all_clusters) > 1
        all_watched = [*watched, *(None for _ in report.estimated)]
        for number, (facts, seen) in enumerate(zip(report.all_clusters, all_watched, strict=True), start=1):
            own = context.within(f"cluster-{number}-") if several else context
            # Build the tables first: they register the anchors to which the drawings link.
            tables = list(Tables(facts, own).sections())
            self._clusters.append(
                _ClusterPart(number, facts, seen, own, f"Cluster {number}: " if several else "", tables)
            )

    def head(self) -> Element:
        files = ", ".join(self._report.capture.files) or "a capture"
        return element(
            "head",
            element("meta", charset="utf-8"),
            element("meta", http_equiv="Content-Security-Policy", content=_policy()),
            element("meta", name="viewport", content="width=device-width, initial-scale=1"),
            element("meta", name="referrer", content="no-referrer"),
            element("meta", name="generator", content="raft_dissect"),
            element("title", f"Raft report: {files}"),
            raw("style", STYLE),
        )

    def body(self) -> Iterator[Element]:
        yield definitions()
        main = element("main")
        gaps = list(missing(self._report.capture, self._context))
        parts = [[*self._drawings(cluster), *cluster.tables] for cluster in self._clusters]
        yield element("header", *self._title(), self._navigation(parts))
        main.extend(self._findings())
        for cluster, sections in zip(self._clusters, parts, strict=True):
            content = [
                element(
                    "section",
                    element("h2", f"{cluster.title}{title}"),
                    *content,
                    id=cluster.context.id(key),
                )
                for key, title, content in sections
            ]
            if len(parts) == 1:
                main.extend(content)
                continue
            name = element("h2", f"Cluster {cluster.number} of {len(parts)}", class_="cluster")
            main.append(element("section", name, self._tiles(cluster.facts), *content, id=f"cluster-{cluster.number}"))
        main.append(element("section", element("h2", "Capture"), *self._capture(self._report.capture), id="capture"))
        main.append(element("section", element("h2", "Missing data"), *gaps, id="missing"))
        yield main
        yield raw("script", SCRIPT)

    # Header

    def _title(self) -> Iterator[Element]:
        capture, context = self._report.capture, self._context
        number = len(self._clusters)
        yield element("h1", f"Report on {number} Raft clusters" if number > 1 else "Raft cluster report")
        files = ", ".join(capture.files) if len(capture.files) <= 4 else f"{len(capture.files)} files"
        lead = f"{files or 'a capture'}: {counted(capture.packets, 'packet')}, {size(capture.bytes)}"
        if capture.first_ns is not None and capture.last_ns is not None:
            seconds = (capture.last_ns - capture.first_ns) / 1e9
            lead += f", {duration(seconds)} from {context.clock.day(capture.first_ns)}"
        yield element("p", lead, class_="lead")
        for cluster in self._clusters:
            which = f"Cluster {cluster.number}: " if number > 1 else ""
            condition = self._conditions[cluster.number - 1]
            yield element("p", which + status(cluster.facts, condition, cluster.context), class_="status")
        if not self._report.clusters:
            others = other_connections(capture.other_streams, capture.tls_ports)
            clear = " in plaintext" if capture.tls_ports else ""
            yield element("p", f"No Raft traffic was found{clear}{others}{about_wrappers(capture.wrappers)}.")
        if len(self._clusters) == 1:
            yield self._tiles(self._clusters[0].facts)
        elif self._clusters:
            yield element("ul", *(self._cluster_link(cluster) for cluster in self._clusters), class_="clusters")

    def _cluster_link(self, cluster: _ClusterPart) -> Element:
        """Return a list item that links to a cluster and names its servers."""
        link = element("a", f"Cluster {cluster.number}", href=f"#cluster-{cluster.number}")
        names = (
            f"{self._context.server(server.name)} ({addresses_of(server)[-1]})"
            if addresses_of(server)
            else self._context.server(server.name)
            for server in cluster.facts.servers
        )
        return element("li", link, f": {counted(len(cluster.facts.servers), 'server')}, {', '.join(names)}")

    def _tiles(self, facts: ClusterFacts) -> Element:
        tiles = _estimated_tiles(facts) if facts.estimated else _decoded_tiles(facts)
        items = (element("li", element("b", value), element("span", text), class_="tile") for value, text in tiles)
        return element("ul", *items, class_="tiles", aria_label="At a glance")

    def _navigation(self, parts: Sequence[Sequence[TablePart]]) -> Element:
        def links(*targets: tuple[str, str]) -> Element:
            items = (element("li", element("a", text, href=f"#{key}")) for key, text in targets)
            return element("ul", *items)

        begin, end = ("findings", "Findings"), (("capture", "Capture"), ("missing", "Missing data"))
        own = [
            [(cluster.context.id(section.key), section.title) for section in sections]
            for cluster, sections in zip(self._clusters, parts, strict=True)
        ]
        only, several = (own, []) if len(own) <= 1 else ([], own)
        clusters = (
            element("div", element("a", f"Cluster {number}", href=f"#cluster-{number}"), links(*targets))
            for number, targets in enumerate(several, start=1)
        )
        return element("nav", links(begin, *chain(*only), *end), *clusters, aria_label="Sections")

    # Findings

    def _findings(self) -> Iterator[Element]:
        findings = self._report.root_causes
        content = element("p", "No findings.")
        if findings:
            content = element("ol", *(self._finding(finding) for finding in findings), class_="findings")
        command = explain_command(findings)
        steps = element("p", "Troubleshooting: ", element("code", command)) if command else None
        yield element("section", element("h2", "Findings"), content, steps, id="findings")

    def _finding(self, finding: Finding) -> Element:
        evidence = [self._context.frame_filter(place) for place in finding.evidence[:_MAX_EVIDENCE] if place.frame]
        more = len(finding.evidence) - _MAX_EVIDENCE
        named = self._context.named
        before = self._clusters[finding.cluster].title if self._clusters else ""
        since = f"At {self._context.time(finding.evidence[0])}" if finding.evidence else None
        seen = (": ", *evidence, f"and {more:,} more" if more > 0 else None) if evidence else ()
        return element(
            "li",
            element("p", element("span", finding.severity, class_="severity"), before + named(finding.text)),
            element("p", *_with_code(named(finding.advice)), class_="advice") if finding.advice else None,
            *(element("p", f"Related: {named(effect.text)}", class_="advice") for effect in finding.effects),
            element("p", since, *seen, class_="evidence") if since else None,
            class_=f"finding {finding.severity}",
        )

    # Drawings

    def _drawings(self, cluster: _ClusterPart) -> Iterator[TablePart]:
        capture, context, facts = self._report.capture, cluster.context, cluster.facts
        first, last = capture.first_ns or 0, capture.last_ns or 0
        scale = TimeScale(first, last, LEFT, RIGHT)
        watched = cluster.watched
        findings = [finding for finding in self._report.root_causes if finding.cluster == cluster.number - 1]
        diagnostics, presence = (losses(capture)[1], {}) if watched is None else (watched.diagnostics, watched.presence)
        timeline = Timeline(facts, findings, diagnostics, presence, context, scale)
        caption = (
            f"Time zone: {context.clock.day(first)[20:] or 'local'}. "
            f"{_ESTIMATE if facts.estimated else 'Votes are drawn at the time of the request.'} "
            "Hover over an item for details, or click it to jump to its table row."
        )
        yield TablePart(
            "timeline", "Timeline (estimated)" if facts.estimated else "Timeline", [timeline.figure([caption])]
        )
        if watched is None:
            return
        drawn = list(plots(facts, context, scale))
        if drawn:
            yield TablePart("plots", "Plots", drawn)
        yield from self._ladder(cluster, watched)

    def _ladder(self, cluster: _ClusterPart, watched: Watched) -> Iterator[TablePart]:
        ladder, context = watched.ladder, cluster.context
        if ladder.sightings:
            names = [server.name for server in cluster.facts.servers]
            yield TablePart("ladder", "Message ladder", [MessageLadder(ladder, names, context).figure()])
        elif ladder.asked_for:
            interval = f"from {context.time(ladder.first_ns)} to {context.time(ladder.last_ns)}"
            text = f"No messages {interval}."
            if ladder.left_out:
                text = f"{counted(ladder.left_out, 'message')} {interval} are omitted. Choose a shorter interval."
            yield TablePart("ladder", "Message ladder", [element("p", text)])

    # The capture

    def _capture(self, facts: CaptureFacts) -> Iterator[Element]:
        rows = [(f"{number}", file) for number, file in enumerate(facts.files, start=1)]
        if len(rows) > 1:
            yield table(("#number", "file"), rows, "Capture files")
        numbers = [
            ("packets", f"{facts.packets:,}"),
            ("bytes", f"{facts.bytes:,}"),
            ("Raft connections", f"{facts.raft_streams:,}"),
            ("messages", f"{facts.messages:,}"),
            *((f"other connections: {kind.replace('_', ' ')}", f"{n:,}") for kind, n in facts.other_streams.items()),
            *((f"skipped packets: {SKIPPED.get(kind, kind)}", f"{n:,}") for kind, n in facts.skipped.items()),
        ]
        yield table(("item", "#count"), numbers, "Capture statistics")


def _with_code(text: str) -> Iterator[Element | str]:
    """Split a text at backticks, and wrap the commands between them in `code` elements."""
    return (element("code", part) if number % 2 else part for number, part in enumerate(text.split("`")))


def _decoded_tiles(facts: ClusterFacts) -> list[tuple[str, str]]:
    terms = [change.new for change in facts.term_changes]
    votes = sum(not election.pre_vote for election in facts.elections)
    return [
        _tile(len(facts.servers), "server"),
        (f"{min(terms)} to {max(terms)}" if terms and min(terms) < max(terms) else str(*terms[:1]) or NOTHING, "terms"),
        _tile(len(facts.leaders), "leadership period"),
        _leaderless_tile(facts),
        _tile(votes, "election", f", and {counted(len(facts.elections) - votes, 'pre-vote')}"),
        _tile(len(facts.rejections), "rejection"),
        _tile(len(facts.snapshots), "snapshot"),
        _tile(len(facts.transfers), "transfer"),
    ]


def _estimated_tiles(facts: ClusterFacts) -> list[tuple[str, str]]:
    return [
        _tile(len(facts.servers), "server", " seen"),
        _tile(len(facts.leaders), "leadership period", " (estimated)"),
        *([_leaderless_tile(facts)] if facts.leaderless else []),
        _tile(len({absence.server for absence in facts.absences}), "server", " with outages"),
        _tile(len(facts.link_faults), "link fault"),
    ]


def _leaderless_tile(facts: ClusterFacts) -> tuple[str, str]:
    durations = [interval.seconds for interval in facts.leaderless] or [0.0]
    return duration(sum(durations)) if any(
        durations
    ) else "0 s", f"without a leader, longest {duration(max(durations))}"


def _tile(count: int, noun: str, more: str = "") -> tuple[str, str]:
    number, _, words = counted(count, noun).partition(" ")
    return number, words + more
