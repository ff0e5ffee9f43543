"""Assembles the page: the verdict and the findings first, then the timeline and plots, then the tables."""

from __future__ import annotations

import base64
import hashlib
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.diagnosis.kinds import explain_command
from raft_dissect.diagnosis.words import capital
from raft_dissect.report.findings import findings_and_notes, without_findings
from raft_dissect.report.html.context import Context
from raft_dissect.report.html.ladder import MessageLadder
from raft_dissect.report.html.lanes import finding_stretches, lanes
from raft_dissect.report.html.markup import element, raw, serialized, with_code
from raft_dissect.report.html.plots import plots
from raft_dissect.report.html.scale import LAYOUTS
from raft_dissect.report.html.style import SCRIPT, STYLE
from raft_dissect.report.html.summary import finding_item, members, verdict
from raft_dissect.report.html.tables import TablePart, Tables, missing, table
from raft_dissect.report.html.timeline import History, Timeline, definitions
from raft_dissect.report.names import addresses_of, names_in
from raft_dissect.report.sections import NOTABLE_SECONDS
from raft_dissect.report.words import SKIPPED, about_tls, about_wrappers, losses, other_connections
from raft_dissect.results.condition import conditions
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.report.html.watching import Watched
    from raft_dissect.report.times import Clock
    from raft_dissect.results.condition import Condition
    from raft_dissect.results.model import CaptureFacts, Report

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
    condition: Condition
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
            title = f"Cluster {number}: " if several else ""
            self._clusters.append(_ClusterPart(number, facts, self._conditions[number - 1], seen, own, title, tables))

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
        gaps = list(missing(self._report.capture, self._context))
        parts = [[*self._drawings(cluster), *cluster.tables] for cluster in self._clusters]
        yield element("header", *self._title(), *self._verdicts())
        main = element("main", self._findings(), *self._cluster_sections(parts))
        main.append(element("section", element("h2", "Capture"), *self._capture(self._report.capture), id="capture"))
        main.append(element("section", element("h2", "Missing data"), *gaps, id="missing"))
        yield main
        yield raw("script", SCRIPT)

    def _cluster_sections(self, parts: Sequence[Sequence[TablePart]]) -> Iterator[Element]:
        """Yield the navigation and each cluster's `parts`. A single cluster's timeline comes first."""
        navigation = self._navigation(parts)
        if len(parts) == 1:
            (only,) = self._clusters
            timeline, *others = _sections(only, parts[0])
            overview = element("section", element("h2", "Overview"), _tiles(only.facts), navigation, id="overview")
            yield from (timeline, overview, *others)
            return
        yield navigation
        for cluster, own in zip(self._clusters, parts, strict=True):
            yield element(
                "section",
                element("h2", f"Cluster {cluster.number} of {len(parts)}", class_="cluster"),
                *members(cluster.condition, cluster.context),
                _tiles(cluster.facts),
                *_sections(cluster, own),
                id=f"cluster-{cluster.number}",
            )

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

    def _verdicts(self) -> Iterator[Element]:
        """Yield each cluster's verdict. With several clusters, each member table is in its cluster's section."""
        if not self._clusters:
            yield verdict(None, self._conditions[0], self._context)
        elif len(self._clusters) == 1:
            (only,) = self._clusters
            yield verdict(only.facts, only.condition, only.context)
            yield from members(only.condition, only.context)
        else:
            for cluster in self._clusters:
                yield verdict(cluster.facts, cluster.condition, cluster.context, _cluster_link(cluster))

    def _navigation(self, parts: Sequence[Sequence[TablePart]]) -> Element:
        def links(*targets: tuple[str, str]) -> Element:
            items = (element("li", element("a", text, href=f"#{key}")) for key, text in targets)
            return element("ul", *items)

        end = (("capture", "Capture"), ("missing", "Missing data"))
        own = [
            [(cluster.context.id(section.key), section.title) for section in sections]
            for cluster, sections in zip(self._clusters, parts, strict=True)
        ]
        only, several = (own, []) if len(own) <= 1 else ([], own)
        clusters = (
            element("div", element("a", f"Cluster {number}", href=f"#cluster-{number}"), links(*targets))
            for number, targets in enumerate(several, start=1)
        )
        return element("nav", *clusters, links(*chain(*only), *end), aria_label="Sections")

    # Findings

    def _findings(self) -> Element:
        findings, notes = findings_and_notes(self._report)
        capture, context = self._report.capture, self._context
        titles = [cluster.title for cluster in self._clusters] or [""]
        items = [finding_item(finding, titles[finding.cluster], context) for finding in findings]
        verdict = context.named(without_findings(self._conditions))
        content = [element("ol", *items, class_="findings") if items else element("p", *with_code(verdict))]
        if command := explain_command(findings):
            content.append(element("p", *with_code(f"Troubleshooting: `{command}`")))
        remarks = [context.named(note.text) for note in notes]
        if self._report.estimated and not self._report.clusters:
            remarks += [f"{capital(about_tls(capture.tls_ports))}."] if capture.tls_ports else []
        elif not self._report.clusters:
            others = other_connections(capture.other_streams, capture.tls_ports)
            clear = " in plaintext" if capture.tls_ports else ""
            remarks.append(f"No Raft traffic was found{clear}{others}{about_wrappers(capture.wrappers)}.")
        content += (element("p", *with_code(remark), class_="note") for remark in remarks)
        return element("section", element("h2", "Findings"), *content, id="findings")

    # Drawings

    def _drawings(self, cluster: _ClusterPart) -> Iterator[TablePart]:
        capture, context, facts = self._report.capture, cluster.context, cluster.facts
        first, last = capture.first_ns or 0, capture.last_ns or 0
        watched = cluster.watched
        findings = [finding for finding in self._report.root_causes if finding.cluster == cluster.number - 1]
        diagnostics, presence = (losses(capture)[1], {}) if watched is None else (watched.diagnostics, watched.presence)
        history = History(
            facts,
            lanes(facts, presence, context, last),
            finding_stretches(findings, facts, context, last),
            diagnostics,
        )
        caption = (
            f"Time zone: {context.clock.day(first)[20:] or 'local'}. "
            f"{_ESTIMATE if facts.estimated else 'Votes are drawn at the time of the request.'}"
        )
        figures = [Timeline(history, context, layout, first, last).figure(caption) for layout in LAYOUTS]
        yield TablePart("timeline", "Timeline (estimated)" if facts.estimated else "Timeline", figures)
        if watched is None:
            return
        drawn = list(plots(facts, context, first, last))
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


def _cluster_link(cluster: _ClusterPart) -> Element:
    """Return a link to a cluster's section, which names an address by which to recognize the cluster."""
    addresses = [address for server in cluster.facts.servers for address in addresses_of(server)[-1:]]
    where = "".join(f" ({address})" for address in addresses[:1])
    return element("a", f"Cluster {cluster.number}{where}", href=f"#cluster-{cluster.number}")


def _sections(cluster: _ClusterPart, parts: Sequence[TablePart]) -> Iterator[Element]:
    for key, title, content in parts:
        yield element("section", element("h2", f"{cluster.title}{title}"), *content, id=cluster.context.id(key))


def _tiles(facts: ClusterFacts) -> Element:
    """Return a cluster's key figures, except those that are zero."""
    tiles = _estimated_tiles(facts) if facts.estimated else _decoded_tiles(facts)
    items = (element("li", element("b", value), element("span", text), class_="tile") for value, text in tiles if value)
    return element("ul", *items, class_="tiles", aria_label="At a glance")


def _decoded_tiles(facts: ClusterFacts) -> list[tuple[str, str]]:
    terms = [change.new for change in facts.term_changes]
    votes = sum(not election.pre_vote for election in facts.elections)
    return [
        _tile(len(facts.servers), "server"),
        (f"{min(terms)} to {max(terms)}", "terms") if len(set(terms)) > 1 else (str(*terms[:1]), "current term"),
        _tile(len(facts.leaders), "leadership period"),
        _leaderless_tile(facts),
        _tile(votes, "election"),
        _tile(len(facts.elections) - votes, "pre-vote"),
        _tile(len(facts.rejections), "rejection"),
        _tile(len(facts.snapshots), "snapshot"),
        _tile(len(facts.transfers), "transfer"),
    ]


def _estimated_tiles(facts: ClusterFacts) -> list[tuple[str, str]]:
    return [
        _tile(len(facts.servers), "server", " seen"),
        _tile(len(facts.leaders), "leadership period", " (estimated)"),
        _leaderless_tile(facts),
        _tile(len({absence.server for absence in facts.absences}), "server", " with outages"),
        _tile(len(facts.link_faults), "link fault"),
    ]


def _leaderless_tile(facts: ClusterFacts) -> tuple[str, str]:
    seconds = sum(interval.seconds for interval in facts.leaderless)
    return duration(seconds) if seconds >= NOTABLE_SECONDS else "", "without a leader"


def _tile(count: int, noun: str, more: str = "") -> tuple[str, str]:
    number, _, words = counted(count, noun).partition(" ")
    return number if count else "", words + more
