"""Messages and diagnostics as text, one aligned line each."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.text.terminal import cut
from raft_dissect.util.units import size
from raft_dissect.values import Message
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster import Identities
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Diagnostic, Endpoint, Place

_COLOURS = {
    table.REQUEST_VOTE: "yellow",
    table.REQUEST_VOTE_RESULT: "yellow",
    table.INSTALL_SNAPSHOT: "cyan",
    table.TIMEOUT_NOW: "yellow",
}
_WIDE = 100
"""Minimum line width at which times include microseconds and columns are separated by two spaces."""
_NAME_WIDTH = max(len(name) for name in table.MESSAGE_NAMES.values() if name != "InstallSnapshotResult")


class MessageLines:
    """Formats the lines of `messages`, truncated at `width` unless that is None.

    With `several` files, frames are shown as `file:frame`.
    """

    def __init__(
        self,
        identities: Identities,
        names: ServerNames,
        clock: Clock,
        style: Style,
        width: int | None,
        several: bool = False,
    ) -> None:
        self._identities = identities
        self._clock = clock
        self._style = style
        self._width = width
        self._several = several
        self._names = names
        self._server_width = 1
        is_wide = width is None or width >= _WIDE
        self._gap = "  " if is_wide else " "
        self._digits = 6 if is_wide else 3

    def head(self, first: Message | Diagnostic) -> str:
        """Return the header line. The names of the known servers and of those in `first` determine its widths."""
        self._names.learn_identities(self._identities)
        names = [*map(self._names.short, self._identities.addresses)]
        names += self._ends(first) if isinstance(first, Message) else ()
        self._server_width = max(map(len, names), default=1)
        name = "message".ljust(_NAME_WIDTH)
        link = "link".ljust(2 * self._server_width + 3)
        time = "time".ljust(self._digits + 9)
        line = self._gap.join((f"{'frame':>7}", time, link, name, " term", "details"))
        return self._style.paint(cut(line, self._width), "dim")

    def line(self, event: Message | Diagnostic) -> str:
        return self.message(event) if isinstance(event, Message) else self.diagnostic(event)

    def message(self, message: Message) -> str:
        self._names.learn_identities(self._identities)
        sender, receiver = self._ends(message)
        self._server_width = max(self._server_width, len(sender), len(receiver))
        fields = message.fields
        link = f"{sender:>{self._server_width}} > {receiver:<{self._server_width}}"
        start = self._start(message.place) + link + self._gap
        rest = self._gap + self._gap.join((f"{fields.get('term', '?'):>5}", details(message, self._names.short)))
        name = cut(message.name.ljust(_NAME_WIDTH), self._left(start))
        return start + self._style.paint(name, colour(message)) + cut(rest, self._left(start + name)).rstrip()

    def diagnostic(self, diagnostic: Diagnostic) -> str:
        where = ""
        if diagnostic.stream is not None:
            where = f", {diagnostic.stream.source} > {diagnostic.stream.destination}"
            if diagnostic.offset is not None:
                where += f" at byte {diagnostic.offset}"
        amount = "" if diagnostic.size is None or diagnostic.kind == "dropped" else f"{diagnostic.size} bytes, "
        start = self._start(diagnostic.place)
        text = f"{diagnostic.kind}: {amount}{diagnostic.detail}{where}"
        return start + self._style.paint(cut(text, self._left(start)), "red")

    def _start(self, place: Place) -> str:
        time = self._clock.time(place.time_ns, self._digits)
        frame = f"{place.file + 1}:{place.frame}" if self._several and place.frame else place.frame or ""
        return self._gap.join((f"{frame:>7}", time, ""))

    def _left(self, written: str) -> int | None:
        """Return the width that remains after `written`."""
        return None if self._width is None else max(self._width - len(written), 0)

    def _ends(self, message: Message) -> tuple[str, str]:
        stream = message.stream
        sender = self._name(self._identities.sender(stream).id, stream.source)
        return sender, self._name(self._identities.receiver(stream).id, stream.destination)

    def _name(self, id_: int | None, end: Endpoint) -> str:
        return self._names.short(end.host) if id_ is None else self._names.short(id_, end.host)


def colour(message: Message) -> str:
    """Return the colour of a message's name: red for rejections, dim for heartbeats."""
    fields = message.fields
    if fields.get("rejected") or fields.get("vote_granted") is False:
        return "red"
    return _COLOURS.get(message.type, "dim" if fields.get("n_entries") == 0 else "green")


def details(message: Message, name_of: Callable[[int], str] | None = None) -> str:
    """Summarize the fields of a message; with `name_of`, also list the servers in a snapshot's configuration."""
    fields = message.fields
    words = _SUMMARIES[message.type](message) if message.type in _SUMMARIES and "term" in fields else []
    if words and name_of is not None and message.configuration is not None:
        words.append(
            "servers " + " ".join(f"{name_of(server.id)}:{server.role_name}" for server in message.configuration)
        )
    if message.partial:
        words.append("PARTIAL" if message.missing is None else f"PARTIAL, {size(message.missing)} missing")
    return ", ".join(words)


def _position(word: str, fields: dict[str, int], index: str, term: str) -> list[str]:
    """Format the index and term of an entry; empty if the index was not captured."""
    if index not in fields:
        return []
    return [f"{word} {fields[index]}/{fields.get(term, '?')}"]


def _request_vote(message: Message) -> list[str]:
    fields = message.fields
    words = _position("last", fields, "last_log_index", "last_log_term")
    words += [word for name, word in (("pre_vote", "pre-vote"), ("disrupt_leader", "transfer")) if fields.get(name)]
    return words


def _request_vote_result(message: Message) -> list[str]:
    fields = message.fields
    if "vote_granted" not in fields:
        return []
    return ["granted" if fields["vote_granted"] else "refused", *(["pre-vote"] if fields.get("pre_vote") else [])]


def _append_entries(message: Message) -> list[str]:
    fields = message.fields
    words = _position("prev", fields, "prev_log_index", "prev_log_term")
    if "leader_commit" in fields:
        words.append(f"commit {fields['leader_commit']}")
    if message.entries:
        total = "" if message.payload_length is None else f" {size(message.payload_length)}"
        kinds = "/".join(dict.fromkeys(str(entry.type_name) for entry in message.entries))
        words.insert(0, f"+{fields['n_entries']}{'' if kinds == 'command' else ' ' + kinds}{total}")
    return words


def _append_entries_result(message: Message) -> list[str]:
    fields = message.fields
    rejected = fields.get("rejected")
    words = [] if rejected is None else [f"rejected {rejected}" if rejected else "ok"]
    if "last_log_index" in fields:
        words.append(f"last {fields['last_log_index']}")
    return words


def _install_snapshot(message: Message) -> list[str]:
    words = _position("up to", message.fields, "last_index", "last_term")
    if message.payload_length is not None:
        words.append(size(message.payload_length))
    return words


_SUMMARIES: dict[int, Callable[[Message], list[str]]] = {
    table.REQUEST_VOTE: _request_vote,
    table.REQUEST_VOTE_RESULT: _request_vote_result,
    table.APPEND_ENTRIES: _append_entries,
    table.APPEND_ENTRIES_RESULT: _append_entries_result,
    table.INSTALL_SNAPSHOT: _install_snapshot,
    table.TIMEOUT_NOW: lambda message: _position("last", message.fields, "last_log_index", "last_log_term"),
}
