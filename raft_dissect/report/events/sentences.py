"""Fills the message templates of `events/kinds.py` with the attributes of a fact.

- `{leader}` is an attribute. Its name selects the format: `{leader}` is a server, and `{seconds}` is a duration.
- `{behind:entries}` is the attribute `behind`, formatted like an attribute named `entries`.
- `[ after {seconds}]` is omitted if the attribute is None. Outside brackets, None becomes a question mark.
"""

from __future__ import annotations

import re
from operator import attrgetter
from string import Formatter
from typing import TYPE_CHECKING, Any

from raft_dissect.report import words
from raft_dissect.util.addresses import is_place
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from raft_dissect.cluster.facts import Refusal, ServerName
    from raft_dissect.events.kinds import Kind
    from raft_dissect.report.names import ServerNames
    from raft_dissect.wire import ConfigurationServer

_SERVERS = ("server", "sender", "receiver", "leader", "follower", "candidate", "target", "by", "of")
_REASONS = words.REASONS | {"unknown": "reason unknown"}
"""Unlike a table, a sentence has no heading that says what is unknown."""
_WORDS: dict[str, Mapping[Any, str]] = {
    "change": {
        "bootstrap": "bootstrap",
        "added": "a server was added",
        "promoted": "a server was promoted",
        "demoted": "a server was demoted",
        "removed": "a server was removed",
        "several": "several changes",
    },
    "election_cause": words.ELECTION_CAUSES | {"unknown": "cause unknown", "transfer": "leadership transfer"},
    "ended_by": words.LEADER_ENDS,
    "pre_vote": {True: "pre-vote", False: "vote"},
    "reason": _REASONS,
    "request": words.REJECTIONS
    | {"request_vote": "a vote request", "pre_vote": "a pre-vote request", "install_snapshot": "a snapshot"},
    "round": {True: "pre-vote", False: "election"},
    "snapshot_outcome": words.SNAPSHOT_OUTCOMES,
    "term_cause": words.TERM_CAUSES | {"unknown": "cause unknown"},
    "transfer_reason": words.TRANSFER_REASONS | {"unknown": "reason unknown"},
}


class Sentences:
    """Formats the message text of events, with consistent server names."""

    def __init__(self, names: ServerNames) -> None:
        self._names = names
        self._formats: dict[str, Callable[[Any], str]] = {
            **dict.fromkeys(_SERVERS, self._server),
            **{name: known.__getitem__ for name, known in _WORDS.items()},
            **dict.fromkeys(("text", "advice"), names.named),
            "addresses": lambda addresses: " ".join(filter(is_place, addresses)),
            "bytes": size,
            "entries": lambda count: counted(count, "entry"),
            "granted": self._servers,
            "name": names.short,
            "refused": self._refusals,
            "rejections": lambda count: counted(count, "rejection"),
            "seconds": duration,
            "servers": self._members,
            "stream": lambda stream: f"{stream.source} > {stream.destination}",
        }

    def sentence(self, kind: Kind, fact: object) -> str:
        """Return the message text for a fact, escaping any control characters that came from the capture."""
        text = kind.sentence if isinstance(kind.sentence, str) else kind.sentence(fact)
        parts = re.split(r"[\[\]]", text)  # the odd parts were in brackets
        result = (self._part(part, fact, in_brackets=number % 2 == 1) for number, part in enumerate(parts))
        return visible("".join(result))

    def _part(self, part: str, fact: object, *, in_brackets: bool) -> str:
        result = ""
        for text, name, like, _ in Formatter().parse(part):
            result += text
            if name is None:
                continue
            value = attrgetter(name)(fact)
            if value is None and in_brackets:
                return ""
            written = self._formats[like] if like else self._formats.get(name, str)
            result += "?" if value is None else written(value)
        return result

    def _server(self, name: ServerName) -> str:
        return f"server {self._names.short(name)}"

    def _servers(self, names: Sequence[ServerName]) -> str:
        *others, last = map(self._names.short, names)
        return f"servers {', '.join(others)} and {last}" if others else f"server {last}"

    def _members(self, servers: Iterable[ConfigurationServer]) -> str:
        by_role: dict[str | int, list[str]] = {}
        for server in servers:
            by_role.setdefault(server.role_name, []).append(self._names.short(server.id))
        return words.roles(by_role)

    def _refusals(self, refusals: Iterable[Refusal]) -> str:
        reasons = {refusal.voter: refusal.reason for refusal in refusals}
        return "".join(f"; {self._server(voter)} refused ({_REASONS[reason]})" for voter, reason in reasons.items())
