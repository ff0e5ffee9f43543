"""The display filter of the full-screen view: words, `server=`, `term=` and `type=`."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from raft_dissect.live.screen.picture import EventLine, SampledMessage


class DisplayFilter(NamedTuple):
    """A parsed display filter. A line must match every non-empty field."""

    words: tuple[str, ...] = ()
    """Lower-case words, all of which the line must contain."""
    servers: tuple[str, ...] = ()
    """Server names; the sender or the receiver must be one of them."""
    terms: tuple[int, ...] = ()
    types: tuple[str, ...] = ()
    """Prefixes of message names or event kinds, in lower case."""

    def __bool__(self) -> bool:
        return any(self)

    def message(self, sample: SampledMessage, sender: str, receiver: str) -> bool:
        """Whether a message matches."""
        line = f"{sample.name} {sample.details} term {sample.term} {sender} > {receiver}".lower()
        return (
            all(word in line for word in self.words)
            and (not self.servers or sender in self.servers or receiver in self.servers)
            and (not self.terms or sample.term in self.terms)
            and (not self.types or sample.name.lower().startswith(self.types))
        )

    def event(self, event: EventLine) -> bool:
        """Whether an event matches, based on its text."""
        line = f"{event.kind} {event.text}"
        return (
            all(word in line.lower() for word in self.words)
            and (not self.servers or any(_names(server, line) for server in self.servers))
            and (not self.terms or any(re.search(rf"\bterm (\d+ to )?{term}\b", line) for term in self.terms))
            and (not self.types or event.kind.lower().startswith(self.types))
        )


def _names(server: str, line: str) -> bool:
    """Whether an event's text mentions a server."""
    return re.search(rf"(\bserver |\s|^){re.escape(server)}(?![\w.])", line) is not None


def parse_filter(text: str) -> DisplayFilter:
    """Parse a filter such as `server=2 term=5 type=RequestVote`. Raises ValueError with a message for the user."""
    found: dict[str, list[str]] = {"server": [], "term": [], "type": []}
    words = []
    for word in text.split():
        key, sign, value = word.partition("=")
        if not sign:
            words.append(word.lower())
        elif key not in found:
            raise ValueError(f"unknown filter {key}=; use server=, term= or type=")
        elif not value:
            raise ValueError(f"{key}= requires a value, such as {key}={'RequestVote' if key == 'type' else 2}")
        else:
            found[key].append(value)
    if not all(term.isdecimal() for term in found["term"]):
        raise ValueError("term= requires a number")
    types = tuple(type_.lower() for type_ in found["type"])
    return DisplayFilter(tuple(words), tuple(found["server"]), tuple(map(int, found["term"])), types)
