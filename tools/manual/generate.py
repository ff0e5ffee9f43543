"""Write the generated parts of the manual, from the definitions in the package and from real runs.

It needs what the tests need, and for `coverage.md` it audits all of `pcaps/`.

    python -m tools.manual.generate            write them
    python -m tools.manual.generate --check    exit with 1 if a part is not what would be written

A part is enclosed in `<!-- generated: NAME -->` and `<!-- end -->`. NAME is a key of `PARTS`, or a command whose output
is quoted: `raft-dissect ...`, optionally with `| head -N` after it or `N paragraphs of` before it.
"""

from __future__ import annotations

import re
import sys
from collections import Counter
from contextlib import chdir, redirect_stdout
from functools import cache
from io import BytesIO, TextIOWrapper
from itertools import groupby, islice
from typing import TYPE_CHECKING, NamedTuple, get_args

from raft_dissect.api import audit
from raft_dissect.audit import REASONS, RULES, Tally, Verdict
from raft_dissect.audit import SEVERITIES as RULE_SEVERITIES
from raft_dissect.audit.defects import DEFECTS
from raft_dissect.cli import main as run_command
from raft_dissect.cluster import facts
from raft_dissect.diagnosis.findings import SEVERITIES
from raft_dissect.diagnosis.kinds import KINDS as FINDINGS
from raft_dissect.diagnosis.topics import TOPICS
from raft_dissect.events.kinds import KINDS, LIVE_KINDS
from raft_dissect.live.metrics.table import METRICS
from raft_dissect.report.audit.words import GROUPS, evaluations
from raft_dissect.report.clients import keys as client_keys
from raft_dissect.report.tables import FACTS, TABLES
from raft_dissect.values import STREAM_KINDS, DiagnosticKind, GapCost
from raft_dissect.wire import client_table, table
from raft_dissect.wireshark.clients import client_filters
from raft_dissect.wireshark.generate import EXPERTS, filters
from tests.support.build.mutants import MUTANTS, WITHOUT
from tests.support.build.transformations import begun_midway
from tests.support.captures import CLEAR, packets
from tests.support.paths import ROOT
from tools.manual.limits import limit_rows
from tools.manual.man_page import PAGE, man_page

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.report.clients.keys import Key
    from raft_dissect.report.tables import Keys
    from raft_dissect.wire.client_table import ClientForm
    from raft_dissect.wireshark.filters import Filter

_PART = re.compile(r"(<!-- generated: (?P<name>.+?) -->\n).*?(<!-- end -->)", re.DOTALL)


def _table(head: Iterable[str], rows: Iterable[Iterable[object]]) -> str:
    lines = [list(head)]
    lines.append(["---"] * len(lines[0]))
    lines += [[str(cell) for cell in row] for row in rows]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def _definitions(items: Iterable[tuple[str, str]]) -> str:
    return "".join(f"- `{name}`: {meaning}\n" for name, meaning in items)


def layouts() -> str:
    """The layouts."""
    rows = (
        (f"`{layout.label}`", "; ".join(map(str, layout.releases)), layout.dialect, layout.change)
        for layout in table.LAYOUTS
    )
    return _table(("layout", "releases", "dialect", "change"), rows)


def _field_row(field: table.Field) -> tuple[object, str, str]:
    meaning = field.meaning
    for number, name in enumerate(field.bits):
        meaning = meaning.replace(f"{name}:", f"bit {number} `{name}`:")
    return field.size or "variable", f"`{field.name}`", meaning


def _fields(fields: Iterable[table.Field]) -> str:
    return _table(("bytes", "field", "meaning"), map(_field_row, fields))


def structures() -> str:
    """Handshakes, preamble, entries and configurations."""
    parts = (
        ("Raft handshake", table.RAFT_HANDSHAKE),
        ("dqlite and cowsql handshake", table.DQLITE_HANDSHAKE),
        ("Preamble", table.PREAMBLE),
        ("Entry header", table.ENTRY),
        ("Configuration", table.CONFIGURATION),
        ("Server in a configuration", table.SERVER),
    )
    return "\n".join(f"### {title}\n\n{_fields(fields)}" for title, fields in parts)


def _layout_names(form: table.Form) -> str:
    labels = [layout.label for layout in table.LAYOUTS]
    first, last = form.layouts[0], form.layouts[-1]
    skipped = [f"`{label}`" for label in labels[labels.index(first) : labels.index(last)] if label not in form.layouts]
    names = f"`{first}`" if first == last else f"`{first}` to `{last}`"
    names += f", except {', '.join(skipped)}" if skipped else ""
    return f"{names} (version {form.version})" if form.version else names


def _message(message: table.MessageType) -> Iterator[str]:
    """The fields of a message's first form, then those that each later form appends to it."""
    base, *others = message.forms
    payload = f" Payload: {message.payload}." if message.payload else ""
    yield f"### {message.name} (type {message.number})\n\n{message.meaning[0].upper()}{message.meaning[1:]}.{payload}\n"
    yield _fields(base.fields)
    described = set()
    lines = []
    for form in others:
        assert form.fields[: len(base.fields)] == base.fields
        added = []
        for field in form.fields[len(base.fields) :]:
            size, name, meaning = _field_row(field)
            added.append(f"{name} ({size})" if meaning in described else f"{name} ({size}; {meaning})")
            described.add(meaning)
        lines.append(f"- {_layout_names(form)}: {', '.join(added)}.\n")
    if lines:
        yield "Appended fields:\n\n" + "".join(lines)


def messages() -> str:
    """The messages with all their forms."""
    parts = [part for message in table.MESSAGES if message.forms for part in _message(message)]
    reserved = ", ".join(f"{number} {table.MESSAGE_NAMES[number]}" for number in sorted(table.RESERVED))
    parts.append(f"### Reserved types\n\nNamed in dqlite main, but sent by no release: {reserved}.\n")
    return "\n".join(parts)


def _client_field(field: table.Field) -> str:
    items = f" of {', '.join(map(_client_field, field.items))}" if field.items else ""
    type_ = "" if field.size == 8 else f" ({field.size or field.kind}{items})"
    return f"`{field.name}`{type_}"


def _body(form: ClientForm) -> str:
    schema = f"schema {form.schema}: " if form.schema else ""
    return f"{schema}{', '.join(map(_client_field, form.fields))}{' (legacy)' if form.legacy else ''}"


def _bodies(forms: Sequence[ClientForm]) -> str:
    """The page explains the variants of `parameters` once, so only their first form is listed."""
    has_parameters = forms[0].fields[-1].kind == "parameters"
    return "<br>".join(map(_body, forms[:1] if has_parameters else forms))


def client_messages() -> str:
    """The requests and responses of dqlite's client protocol."""
    requests = (
        (f"{request.number} `{request.name}`", request.meaning, _bodies(request.forms), request.answer)
        for request in client_table.REQUESTS
    )
    responses = (
        (f"{response.number} `{response.name}`", response.meaning, _bodies(response.forms))
        for response in client_table.RESPONSES
    )
    head = ("request", "meaning", "body", "response")
    return f"{_table(head, requests)}\n{_table(('response', 'meaning', 'body'), responses)}"


def _key_table(keys: Mapping[str, Key]) -> str:
    return _definitions((name, key.meaning) for name, key in keys.items())


def events() -> str:
    """The kinds of lines of `events` and `live`."""
    both, live = (_definitions((name, kind.meaning) for name, kind in kinds.items()) for kinds in (KINDS, LIVE_KINDS))
    return f"{both}\nOnly `live` emits these:\n\n{live}"


def troubleshooting() -> str:
    """The topics of `explain`. A list of products that several topics share is printed once, and then linked."""
    parts = []
    first_titles: dict[str, str] = {}
    for name, topic in TOPICS.items():
        steps = ""
        for number, step in enumerate(topic.steps, 1):
            products = "".join(f"   - {product}: {detail}\n" for product, detail in step.products.items())
            title = first_titles.setdefault(products, topic.title)
            if products and title != topic.title:
                products = f"   - [By product](#{title.lower().replace(' ', '-')})\n"
            steps += f"{number}. {step.text}\n{products}"
        parts.append(f"## {topic.title}\n\n{topic.background} (`explain {name}`)\n\n{steps}")
    return "\n".join(parts)


def words() -> str:
    """The closed sets of words of the JSON output."""
    sets = {
        "`kind` of a finding": tuple(FINDINGS),
        "`diagnostic`": get_args(DiagnosticKind),
        "`cost` of a gap": get_args(GapCost),
        "`other_streams`": tuple(kind for kind in STREAM_KINDS if kind != "raft"),
        "`cause` of a term change": get_args(facts.TermCause),
        "`cause` of an election": get_args(facts.ElectionCause),
        "`reason` of a refusal": get_args(facts.RefusalReason),
        "`kind` of a rejection": get_args(facts.RejectionKind),
        "`outcome` of an election": get_args(facts.ElectionOutcome),
        "`outcome` of a snapshot": get_args(facts.SnapshotOutcome),
        "`outcome` of a transfer": get_args(facts.TransferOutcome),
        "`reason` of a transfer": get_args(facts.TransferReason),
        "`ended_by` of a leader": get_args(facts.LeaderEnd),
        "`cause` of `leaderless`": get_args(facts.LeaderlessCause),
        "`ended_by` of `leaderless`": get_args(facts.LeaderlessEnd),
        "`cause` of `leader_unknown`": get_args(facts.LeaderUnknownCause),
        "`kind` of an absence": get_args(facts.AbsenceKind),
        "`evidence` of an absence": get_args(facts.AbsenceEvidence),
        "`kind` of a link fault": get_args(facts.LinkFaultKind),
        "`known_by` of a server": get_args(facts.KnownBy),
        "`consequence` of an incompatibility": get_args(facts.Consequence),
        "`severity` of a finding": SEVERITIES,
        "`verdict` in the audit": get_args(Verdict),
        "`severity` in the audit": RULE_SEVERITIES,
        "reasons in `not_evaluated`": tuple(REASONS),
        "`change` of a configuration": get_args(facts.ConfigurationChange),
        "`kind` of a path event": get_args(facts.PathEventKind),
        "`type` of an entry, or a number": tuple(table.ENTRY_TYPES.values()),
        "`role` of a server, or a number": tuple(table.ROLES.values()),
    }
    rows = ((name, ", ".join(f"`{word}`" for word in values)) for name, values in sets.items())
    return _table(("where", "words"), rows)


def _keys(keys: Keys) -> str:
    return ", ".join(f"{key}: {{{_keys({**of})}}}" if isinstance(of, dict) else key for key, of in keys.items())


def lists() -> str:
    """The facts about a cluster with their keys in JSON."""
    rows = (
        (f"`{name}`", f"`{{{_keys(fact.keys)}}}`: {fact.meaning}")
        for name, fact in FACTS.items()
        if fact.type and name in facts.ClusterFacts._fields
    )
    return _table(("key", "items"), rows)


def tables() -> str:
    """The CSV tables, with the columns that most of them share abbreviated."""
    place = ("time", "frame", "file")
    lines = []
    for name, columns in TABLES.items():
        has_place = set(place) <= set(columns)
        own = (column for column in columns if not (has_place and column in place))
        shown = re.sub(r"(`\w+)_p50`, \1_p95`, \1_p99`, \1_max`", r"\1_pN`", ", ".join(f"`{column}`" for column in own))
        lines.append(f"- **{name}**{'†' if has_place else ''}: {shown}\n")
    return "".join(lines)


def rules() -> str:
    """The audit's rules by group; `audit --explain` has the details."""
    parts = []
    for family, members in groupby(RULES, key=lambda rule: rule.family):
        parts.append(f"## {family}: {GROUPS[family]}\n")
        parts += (
            f"### {rule.id} {rule.fault}\n\nRequirement (*{rule.severity}*): {rule.statement}\n" for rule in members
        )
    return "\n".join(parts)


def reasons() -> str:
    """Why rules are not evaluated."""
    return _table(("word", "meaning"), ((f"`{reason}`", text) for reason, text in REASONS.items()))


def defects() -> str:
    """The known defects."""
    rows = (
        (defect.id, defect.title, defect.releases, defect.fixed or "-", ", ".join(defect.explains))
        for defect in DEFECTS
    )
    return _table(("id", "defect", "affected releases", "fixed in", "rules"), rows)


UNEVALUATED = {
    "SN-04": "Every snapshot gets its response within three heartbeat intervals.",
    "MEM-06": "No capture has two leaders that each have a majority at the same time.",
    "LIVE-11": "It compares several capture files, and each is audited separately here.",
}
"""The rules that no capture in `pcaps/` evaluates, and why."""


class Audited(NamedTuple):
    """The totals of auditing each capture in `pcaps/` separately."""

    tallies: dict[str, Tally]
    """By rule id."""
    violations: Counter[tuple[str, str]]
    """By rule id and the known defects that explain them."""
    midway: set[str]
    """The rules that were evaluated with the handshakes removed."""


@cache
def audited() -> Audited:
    """Audit all captures, once for all parts that need the result."""
    totals = Audited({}, Counter(), set())
    for path in sorted((ROOT / "pcaps").iterdir()):
        if path.suffix not in (".pcap", ".pcapng"):
            continue
        verdicts = audit(str(path))
        for tally in verdicts.tallies:
            known = totals.tallies.get(tally.rule.id)
            totals.tallies[tally.rule.id] = tally if known is None else known.plus(tally)
        for finding in verdicts.violations:
            names = ", ".join(explanation.defect.id for explanation in finding.defects)
            totals.violations[finding.rule.id, names] += finding.times
        if path.name in CLEAR:
            tallies = audit(begun_midway(packets(path.name))).tallies
            totals.midway.update(tally.rule.id for tally in tallies if evaluations(tally))
    return totals


def coverage() -> str:
    """For each group of rules: its checks on real captures, and its injected faults."""
    rows = []
    for family, members in groupby(RULES, key=lambda rule: rule.family):
        ids = [rule.id for rule in members]
        violations = [
            f"{id_}: {times}" + (f" ({names})" if names else "")
            for (id_, names), times in sorted(audited().violations.items())
            if id_ in ids
        ]
        passed = sum(audited().tallies[id_].held for id_ in ids)
        faults = sum(mutant.rule in ids for mutant in MUTANTS)
        absent = ", ".join(id_.partition("-")[2] for id_ in ids if id_ not in audited().midway)
        rows.append((family, str(len(ids)), f"{passed:,}", ", ".join(violations) or "0", str(faults), absent or "-"))
    return _table(("group", "rules", "checks passed", "violations", "injected faults", "not checked midway"), rows)


def unevaluated() -> str:
    """The rules that no capture evaluates, and those without an injected fault."""
    tallies = audited().tallies
    never = [rule.id for rule in RULES if not evaluations(tallies[rule.id])]
    assert never == list(UNEVALUATED), "UNEVALUATED names other rules"
    rows = [(id_, "real capture", why) for id_, why in UNEVALUATED.items()]
    rows += [(id_, "injected fault", why) for id_, why in WITHOUT.items()]
    return _table(("rule", "has no", "why"), rows)


def metrics() -> str:
    """The metrics of `live` and `record`."""
    lines = []
    for metric in METRICS:
        labels = f"{{{','.join(metric.labels)}}}" if metric.labels else ""
        lines.append(f"- `{metric.name}{labels}`{' (histogram)' * (metric.type == 'histogram')}: {metric.help}\n")
    return "".join(lines)


def figures() -> str:
    """The headline figures, taken from the tables of `benchmarks.md`."""
    page = (ROOT / "docs" / "benchmarks.md").read_text()

    def row(start: str) -> list[str]:
        line: str = re.findall(rf"^\| {re.escape(start)} \| (.+) \|$", page, re.MULTILINE)[0]
        return line.split(" | ")

    messages, tshark, report, *_ = row("small")
    encrypted = row("tls-days")
    views, evident, named, false, blaming = row("**all**")
    solved, false_views = re.findall(r"^\| \*\*blind\*\* \| \| (.+) \| (.+) \|$", page, re.MULTILINE)[0]
    return (
        f"- `report` reads a burst of {messages} messages in {report.split()[0]} CPU seconds; tshark takes {tshark}.\n"
        f"- A day of encrypted heartbeats takes {encrypted[2]} CPU seconds and {encrypted[3]} MB, "
        f"{encrypted[5]} of clear text.\n"
        f"- `live` keeps up with {row('compiled | small')[0].removesuffix('/s')} small messages per second.\n"
        f"- With faults injected into real clusters, the cause was named in {named} of the {evident} captures that\n"
        f"  contained evidence. An automatic check found false statements in {false} of all {views}, "
        f"and a healthy server blamed in {blaming}.\n"
        f"- In a blind trial on incidents from public reports, `health --probe` named the cause or the faulty server\n"
        f"  in {solved}, and made a false statement on {false_views.replace('/', ' of ')} members.\n"
        "  Results vary between trials.\n"
    )


def wireshark_fields(fields: Iterable[Filter]) -> str:
    """The dissector's filters by type, and the meanings of those that the wire format does not define."""
    documented = set(re.findall(r"`(\w+)`", structures() + messages() + client_messages()))
    by_type: dict[str, list[str]] = {}
    derived = []
    for field in fields:
        if field.name.rpartition(".")[2] in documented:
            by_type.setdefault(field.type, []).append(f"`{field.name}`")
        else:
            derived.append((field.name, field.meaning))
    listed = "".join(f"- {kind}: {', '.join(names)}\n" for kind, names in by_type.items())
    return f"{listed}\nThe dissector adds:\n\n{_definitions(derived)}"


def wireshark_experts() -> str:
    """The dissector's expert information."""
    return _definitions((each.name, f"{each.meaning} ({each.severity})") for each in EXPERTS)


def writes() -> str:
    """The section "Writes" for a cluster in which one lease makes nearly all writes."""
    command = "raft-dissect report --values tests/data/content/who-writes.pcap.xz"
    section = session(command).partition("\nWrites\n")[2].partition("\n\n")[0]
    return f"```console\n$ {command}\n[...]\nWrites\n{section}\n```\n"


def session(command: str) -> str:
    """A command and its output, run from the top of the checkout. `| head -N` keeps the first N lines."""
    invocation, _, lines = command.partition(" | head -")
    program, *arguments = invocation.split()
    assert program == "raft-dissect"
    output = TextIOWrapper(BytesIO(), encoding="utf-8")
    with chdir(ROOT), redirect_stdout(output):
        assert run_command(arguments) in (0, 1, 10, 11)  # `audit` and `health` report faults in their exit codes
    output.seek(0)
    shown = "".join(islice(output, int(lines) if lines else None))
    return f"```console\n$ {command}\n{shown}```\n"


def excerpt(name: str) -> str:
    """The session for `COMMAND`, or its beginning for `N paragraphs of COMMAND`."""
    count, _, command = name.rpartition(" paragraphs of ")
    if not count:
        return session(command)
    return "\n\n".join(session(command).split("\n\n")[: int(count)]) + "\n[...]\n```\n"


PARTS: dict[str, Callable[[], str]] = {
    "layouts": layouts,
    "limits": lambda: _table(("subject", "limit", "beyond the limit"), limit_rows()),
    "structures": structures,
    "messages": messages,
    "client messages": client_messages,
    "statement keys": lambda: _key_table(client_keys.STATEMENT),
    "value keys": lambda: _key_table(client_keys.VALUES),
    "group keys": lambda: _key_table(client_keys.GROUP),
    "words": words,
    "facts": lists,
    "tables": tables,
    "rules": rules,
    "reasons": reasons,
    "events": events,
    "troubleshooting": troubleshooting,
    "defects": defects,
    "coverage": coverage,
    "unevaluated": unevaluated,
    "metrics": metrics,
    "figures": figures,
    "writes": writes,
    "wireshark fields": lambda: wireshark_fields(filters()),
    "wireshark client fields": lambda: wireshark_fields(client_filters()),
    "wireshark experts": wireshark_experts,
}


def regenerate(text: str, *, quickly: bool = False) -> str:
    """Return a page with fresh generated parts. `quickly` skips those that audit all captures."""

    def part(match: re.Match[str]) -> str:
        name = match["name"]
        if quickly and name in ("coverage", "unevaluated"):
            return match[0]
        content = PARTS[name]() if name in PARTS else excerpt(name)
        return f"{match[1]}\n{content}\n{match[3]}"

    return _PART.sub(part, text)


def main() -> int:
    """Write or check every page."""
    stale = 0
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))):
        text = page.read_text()
        fresh = regenerate(text)
        if fresh == text:
            continue
        stale += 1
        print(f"{page.relative_to(ROOT)} {'is not up to date' if '--check' in sys.argv else 'written'}")
        if "--check" not in sys.argv:
            page.write_text(fresh)
    if PAGE.read_text() != man_page():
        stale += 1
        print(f"{PAGE.relative_to(ROOT)} {'is not up to date' if '--check' in sys.argv else 'written'}")
        if "--check" not in sys.argv:
            PAGE.write_text(man_page())
    return 1 if stale and "--check" in sys.argv else 0


if __name__ == "__main__":
    sys.exit(main())
