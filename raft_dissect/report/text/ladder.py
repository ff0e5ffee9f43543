"""Messages as a sequence diagram (a ladder) in text or Mermaid: one column per server, one arrow per message."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.text.lines import colour, details
from raft_dissect.report.text.terminal import cut, wrapped
from raft_dissect.util.escape import mermaid_text
from raft_dissect.util.units import counted
from raft_dissect.values import Message
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster import Identities
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Diagnostic, Endpoint, Place, Stream

_LONGEST_NAME = 9
"""Maximum length of a name in a column header. Longer names are replaced by a letter, explained in a legend."""
_WIDEST, _NARROWEST = 12, 4
"""Distance between columns, in characters."""
_LABEL = 44
"""Width reserved for the message text, if the terminal allows it."""
_LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"


class LadderStep(NamedTuple):
    """One line of a ladder: a message or a diagnostic."""

    place: Place
    stream: Stream | None
    """None for a diagnostic."""
    name: str
    details: str
    colour: str
    folded: int = 0
    """Number of heartbeats and responses collapsed before this step."""


class Ladder:
    """Collects the first messages of a ladder.

    An AppendEntries without entries, or a successful response, is collapsed if it has the same fields as the previous
    such message on its stream.
    """

    def __init__(self, identities: Identities, names: ServerNames, limit: int, every: bool) -> None:
        """Keep at most `limit` messages, or all messages if `limit` is 0. With `every`, no heartbeat is collapsed."""
        self._identities = identities
        self._names = names
        self._limit = limit
        self._every = every
        self._previous: dict[Stream, tuple[object, ...]] = {}
        self.steps: list[LadderStep] = []
        self.more = 0
        """Number of messages beyond the limit."""
        self.folded = 0
        """Number of heartbeats and responses collapsed after the last step."""

    def name(self, server: ServerName) -> str:
        """Return the display name of a server."""
        self._names.learn_identities(self._identities)
        return self._names.short(server)

    def add(self, event: Message | Diagnostic) -> None:
        if self._limit and len(self.steps) >= self._limit:
            self.more += 1
            return
        if isinstance(event, Message):
            if not self._every and self._is_repetition(event):
                self.folded += 1
                return
            self.steps.append(self._message(event))
        else:
            amount = "" if event.size is None or event.kind == "dropped" else f"{event.size} bytes, "
            text = f"{event.kind}: {amount}{event.detail}"
            self.steps.append(LadderStep(event.place, None, text, "", "red", self.folded))
        self.folded = 0

    def _is_repetition(self, message: Message) -> bool:
        if message.type not in (table.APPEND_ENTRIES, table.APPEND_ENTRIES_RESULT):
            return False
        fields = message.fields
        content = (message.type, *fields.values())
        known = self._previous.get(message.stream)
        self._previous[message.stream] = content
        return content == known and not (message.partial or fields.get("n_entries") or fields.get("rejected"))

    def _message(self, message: Message) -> LadderStep:
        return LadderStep(
            message.place, message.stream, message.name, _label(message, self.name), colour(message), self.folded
        )

    def ends(self, stream: Stream) -> tuple[ServerName, ServerName]:
        """Return the sender and receiver of a stream, as currently identified."""
        source, destination = stream.source, stream.destination
        sender, receiver = self._identities.sender(stream).id, self._identities.receiver(stream).id
        self._names.learn_identities(self._identities)
        for id_, end in ((sender, source), (receiver, destination)):
            if id_ is not None:
                self._names.short(id_, end.host)
        return _name(sender, source, destination), _name(receiver, destination, source)


def _name(id_: int | None, end: Endpoint, other: Endpoint) -> ServerName:
    """Return the server's id if known, or else its host. The port is added if both ends are on the same host."""
    if id_ is not None:
        return id_
    return str(end) if end.host == other.host else end.host


def _label(message: Message, name_of: Callable[[int], str]) -> str:
    term = message.fields.get("term")
    content = details(message, name_of)
    if term is None:
        return content
    return f"term {term}, {content}" if content else f"term {term}"


class _Columns:
    """Assigns servers to columns, and names the columns."""

    def __init__(self, ladder: Ladder) -> None:
        streams = {step.stream for step in ladder.steps if step.stream is not None}
        ends = {stream: ladder.ends(stream) for stream in streams}
        servers = {server for both in ends.values() for server in both}
        self.servers = sorted(servers, key=lambda server: (isinstance(server, str), server))
        numbers = {server: number for number, server in enumerate(self.servers)}
        self.ends = {stream: (numbers[sender], numbers[receiver]) for stream, (sender, receiver) in ends.items()}
        """The sender's and the receiver's column for each stream."""
        self.heads = []
        self.legend = []
        for number, server in enumerate(self.servers):
            short = ladder.name(server)
            if len(short) > _LONGEST_NAME:
                letter = _LETTERS[number % 26] * (number // 26 + 1)
                self.legend.append(f"{letter} is {short}")
                short = letter
            self.heads.append(short)


def ladder_text(
    ladder: Ladder, clock: Clock, style: Style, width: int | None = None, several: bool = False
) -> Iterator[str]:
    """Yield the ladder as text, truncated at `width` unless that is None."""
    columns = _Columns(ladder)
    drawing = Drawing(columns.heads, None if width is None else width - 22 - _LABEL)
    for line in columns.legend:
        yield cut(line, width)
    head = f"{'frame':>7} {'time':<12} {drawing.head()} message"
    yield style.paint(cut(head, width), "dim")
    for step in ladder.steps:
        if step.folded:
            yield style.paint(cut(_after_lifelines(drawing.lifelines(), _heartbeats(step.folded)), width), "dim")
        frame = f"{step.place.file + 1}:{step.place.frame}" if several else str(step.place.frame)
        start = f"{frame:>7} {clock.time(step.place.time_ns, 3):<12} "
        start += drawing.lifelines() if step.stream is None else drawing.arrow(*columns.ends[step.stream])
        room = None if width is None else max(width - len(start) - 1, 0)
        label = cut(f"{step.name} {step.details}".rstrip(), room)
        name, rest = label[: len(step.name)], label[len(step.name) :]
        yield f"{start} {style.paint(name, step.colour)}{rest}".rstrip()
    if ladder.folded:
        yield style.paint(cut(_after_lifelines(drawing.lifelines(), _heartbeats(ladder.folded)), width), "dim")
    if ladder.more:
        more = f"and {counted(ladder.more, 'more message')}: use --from and --to, or raise --limit"
        yield from wrapped(more, width, "")


def _after_lifelines(lifelines: str, text: str) -> str:
    return f"{'':20} {lifelines} {text}"


def _heartbeats(count: int) -> str:
    return "... 1 heartbeat or response" if count == 1 else f"... {count:,} heartbeats and responses"


class Drawing:
    """Draws the graphical part of each line: the servers' lifelines and the arrows between them."""

    def __init__(self, heads: Sequence[str], room: int | None) -> None:
        """`heads` are the column headers. The drawing is wider than `room` if the headers would not fit otherwise."""
        self._heads = heads
        gaps = max(len(heads) - 1, 1)
        least = max(*map(len, heads), _NARROWEST - 1, 0) + 1 if heads else _NARROWEST
        self._step = max(least, min(_WIDEST, _WIDEST if room is None else room // gaps))
        self.size = self._step * (len(heads) - 1) + 1
        """Width in characters, excluding the overhang of the last header."""

    def head(self) -> str:
        line = ""
        for number, name in enumerate(self._heads):
            line = line.ljust(number * self._step) + name
        return line.ljust(self.size)

    def lifelines(self) -> str:
        return ("|".ljust(self._step) * len(self._heads)).rstrip()

    def arrow(self, sender: int, receiver: int) -> str:
        """Return the lifelines with an arrow between two columns, given by index."""
        begin, end = sender * self._step, receiver * self._step
        line = list(self.lifelines())
        low, high = min(begin, end), max(begin, end)
        for place in range(low + 1, high):
            line[place] = "-"
        if begin < end:
            line[end - 1] = ">"
        elif begin > end:
            line[end + 1] = "<"
        else:
            line[begin] = "o"
        return "".join(line)


def ladder_mermaid(ladder: Ladder, clock: Clock, several: bool = False) -> Iterator[str]:
    columns = _Columns(ladder)
    yield "sequenceDiagram"
    for number, server in enumerate(columns.servers):
        yield f"    participant S{number} as {mermaid_text(ladder.name(server))}"
    if not columns.servers:
        yield "    participant S0 as Raft"
    over = f"S0,S{len(columns.servers) - 1}" if len(columns.servers) > 1 else "S0"
    for step in ladder.steps:
        if step.folded:
            yield f"    Note over {over}: {mermaid_text(_heartbeats(step.folded))}"
        frame = f"{step.place.file + 1}:{step.place.frame}" if several else str(step.place.frame)
        where = f"{clock.time(step.place.time_ns, 6)}, frame {frame}"
        text = mermaid_text(", ".join(part for part in (f"{step.name} {step.details}".strip(), where) if part))
        if step.stream is None:
            yield f"    Note over {over}: {text}"
            continue
        arrow = "-->>" if step.name.endswith("Result") else "->>"
        sender, receiver = columns.ends[step.stream]
        yield f"    S{sender}{arrow}S{receiver}: {text}"
    if ladder.folded:
        yield f"    Note over {over}: {mermaid_text(_heartbeats(ladder.folded))}"
    if ladder.more:
        yield f"    Note over {over}: {mermaid_text('and ' + counted(ladder.more, 'more message'))}"
