"""The command `explain`: the meaning of a finding, an event or an audit rule, and troubleshooting steps."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.commands.exits import FINE, usage

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.commands.arguments import Commands
    from raft_dissect.report.text.terminal import Style

_MAX_WIDTH = 80
_MAX_SUGGESTIONS = 5


def add(commands: Commands) -> None:
    summary = "the meaning of a finding, event or audit rule, and troubleshooting steps"
    command = commands.add_parser("explain", help=summary, description=f"Print {summary}.")
    command.set_defaults(run=run)
    command.add_argument(
        "names",
        nargs="*",
        metavar="NAME",
        help="a kind of finding (no_leader), an event (quorum_lost), an audit rule (EL-02) or a topic (certificates); "
        "without NAME, list them",
    )


def run(options: argparse.Namespace) -> int:
    from raft_dissect.commands.run import screen  # imported lazily: start-up time

    style, columns = screen()
    width = min(columns or _MAX_WIDTH, _MAX_WIDTH)
    names = [_resolve(name) for name in options.names]
    sections = _explanations(names, style, width) if names else _index(style, width)
    print("\n\n".join("\n".join(lines) for lines in sections))
    return FINE


def _meanings() -> dict[str, dict[str, str]]:
    """Return every name with its one-line meaning, by category."""
    from raft_dissect.audit import RULES
    from raft_dissect.diagnosis.kinds import KINDS as FINDINGS
    from raft_dissect.diagnosis.topics import TOPICS
    from raft_dissect.disk.results import KINDS as DISK_FINDINGS
    from raft_dissect.events.kinds import KINDS, LIVE_KINDS

    return {
        "topic": {name: topic.title for name, topic in TOPICS.items()},
        "finding": {name: kind.meaning for name, kind in FINDINGS.items()},
        "disk finding": {name: kind.meaning for name, kind in DISK_FINDINGS.items()},
        "event": {name: kind.meaning for name, kind in (KINDS | LIVE_KINDS).items()},
        "rule": {rule.id: rule.title for rule in RULES},
    }


def _normalized(text: str) -> str:
    return text.lower().replace("-", "_").replace(" ", "_")


def _resolve(given: str) -> str:
    """Return the known name that matches, ignoring case and separators. If none does, exit with suggestions."""
    from difflib import get_close_matches

    meanings = {name: meaning for category in _meanings().values() for name, meaning in category.items()}
    names = {_normalized(name): name for name in meanings}
    wanted = _normalized(given)
    if wanted not in names:
        similar = [names[key] for key in get_close_matches(wanted, names, cutoff=0.75)]
        similar += [name for name, meaning in meanings.items() if wanted in _normalized(f"{name} {meaning}")]
        suggestions = ", ".join([*dict.fromkeys(similar)][:_MAX_SUGGESTIONS])
        hint = f"did you mean {suggestions}?" if suggestions else "`raft-dissect explain` lists the names"
        usage(f"no finding, event, rule or topic is named {given}; {hint}")
    return names[wanted]


def _index(style: Style, width: int) -> Iterator[Iterable[str]]:
    from raft_dissect.report.text.explanations import index_text

    meanings = _meanings()
    for category in ("topic", "finding", "disk finding", "event"):
        yield index_text(f"{category.capitalize()}s", meanings[category], style, width)
    yield ["`raft-dissect audit --rules` lists the audit rules."]


def _explanations(names: Sequence[str], style: Style, width: int) -> Iterator[Iterable[str]]:
    """Yield the definition of each name, followed by the related troubleshooting topics without duplicates."""
    from raft_dissect.audit import RULES
    from raft_dissect.diagnosis.kinds import KINDS as FINDINGS
    from raft_dissect.diagnosis.topics import TOPICS
    from raft_dissect.disk.results import KINDS as DISK_FINDINGS
    from raft_dissect.events.kinds import KINDS as EVENTS
    from raft_dissect.report.audit.catalogue import rule_text
    from raft_dissect.report.text.explanations import definition_text, topic_text

    meanings = _meanings()
    topics: list[str] = []
    for name in dict.fromkeys(names):
        for category in ("finding", "disk finding", "event"):
            if name in meanings[category]:
                yield definition_text(name, category, meanings[category][name], style, width)
        yield from (rule_text(rule, style, width) for rule in RULES if rule.id == name)
        topics += [name] if name in TOPICS else []
        for kinds in (FINDINGS, DISK_FINDINGS, EVENTS):
            topics += kinds[name].topics if name in kinds else ()
    for name in dict.fromkeys(topics):
        yield topic_text(name, TOPICS[name], style, width)
