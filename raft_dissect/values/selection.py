"""Message filters: by server, peer, term, time and type."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple, get_args

from raft_dissect.util.addresses import split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import DiagnosticKind, Message
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from datetime import tzinfo

    from raft_dissect.cluster import Identities, Identity
    from raft_dissect.values import Diagnostic, Endpoint, Stream

_SINCE_BEGIN = 10**8
"""Numbers below this limit are seconds since the start of the capture. As Unix times, they would be before 1973."""
_NANOSECONDS = 10**15
"""Numbers above this limit are nanoseconds since the epoch, as in the JSON output."""
# The patterns are compiled on first use, because most runs have no time filter.
_NUMBER = r"(\d+)(?:\.(\d{1,9}))?"
_CLOCK = r"(\d{1,2}):(\d{2})(?::(\d{2})(?:\.(\d{1,9}))?)?"
_ISO = r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d)?)(?:\.(\d{1,9}))? ?(Z|[+-]\d\d:?\d\d|[A-Z][A-Za-z0-9:+-]+)?"
KINDS: dict[str, str] = {name.lower(): name for name in (*table.MESSAGE_NUMBERS, *get_args(DiagnosticKind))}
"""The valid values of the type filter, by lower-case name: message names and diagnostic kinds."""


class Moment:
    """A time given by the user. A time of day without a date refers to its first occurrence in the capture."""

    def __init__(self, text: str, zone: tzinfo, last_ns: Callable[[], int | None] = lambda: None) -> None:
        """Parse `text` as ISO 8601, HH:MM[:SS[.fraction]] or a number of seconds. Raises ValueError.

        `last_ns` returns the time of the last packet, if that is known before the whole capture is read.
        """
        self._last_ns = last_ns
        self._time_of_day: int | None = None
        self._since_begin: int | None = None
        self._time_ns = 0
        self._known: tuple[int, int] | None = None  # cache: (start of the capture, resolved time)
        self._zone = zone
        if found := re.fullmatch(_NUMBER, text):
            self._number(int(found[1]), _nanoseconds(found[2]))
        elif found := re.fullmatch(_CLOCK, text):
            hours, minutes, seconds = int(found[1]), int(found[2]), int(found[3] or 0)
            if hours > 23 or minutes > 59 or seconds > 59:
                raise ValueError(f"invalid time of day: {text}")
            self._time_of_day = (hours * 3600 + minutes * 60 + seconds) * SECOND_NS + _nanoseconds(found[4])
        elif found := re.fullmatch(_ISO, text):
            moment = _in_zone(found[1], found[3], zone)
            self._time_ns = round(moment.timestamp()) * SECOND_NS + _nanoseconds(found[2])
        else:
            raise ValueError(
                f"invalid time: {text} (use 2026-11-23T04:46:26.2, 04:46:26.2, or seconds since the start or the epoch)"
            )

    def _number(self, whole: int, fraction_ns: int) -> None:
        if whole < _SINCE_BEGIN:
            self._since_begin = whole * SECOND_NS + fraction_ns
        else:
            self._time_ns = whole if whole >= _NANOSECONDS else whole * SECOND_NS + fraction_ns

    def nanoseconds(self, begin_ns: int) -> int:
        """Return nanoseconds since the Unix epoch, for a capture that starts at `begin_ns`."""
        if self._since_begin is not None:
            return begin_ns + self._since_begin
        if self._time_of_day is None:
            return self._time_ns
        if self._known is None or self._known[0] != begin_ns:
            self._known = begin_ns, self._resolve_day(begin_ns, self._time_of_day)
        return self._known[1]

    def _resolve_day(self, begin_ns: int, time_of_day: int) -> int:
        """Convert a time of day to an absolute time.

        A time of day before the start of the capture refers to the next day if the capture extends that far, or if the
        occurrence on the next day is closer to the start.
        """
        begin = datetime.fromtimestamp(begin_ns // SECOND_NS, self._zone)
        midnight = begin.replace(hour=0, minute=0, second=0, microsecond=0)
        same, next_ = (
            round((midnight + timedelta(days, time_of_day // SECOND_NS)).timestamp()) * SECOND_NS
            + time_of_day % SECOND_NS
            for days in (0, 1)
        )
        if same >= begin_ns:
            return same
        last_ns = self._last_ns()
        is_nearer = next_ - begin_ns < begin_ns - same
        return next_ if is_nearer or (last_ns is not None and next_ <= last_ns) else same


def _nanoseconds(fraction: str | None) -> int:
    return int((fraction or "").ljust(9, "0"))


def _in_zone(text: str, suffix: str | None, zone: tzinfo) -> datetime:
    """Parse a date and time in the time zone named by `suffix` (as raft-dissect prints it), or else in `zone`."""
    moment = datetime.fromisoformat(text)
    if suffix in ("Z", "UTC"):
        return moment.replace(tzinfo=UTC)
    if suffix is not None and suffix[0] in "+-":
        return datetime.fromisoformat(text + suffix)
    moment = moment.replace(tzinfo=zone)
    if suffix is not None and suffix != moment.tzname():
        raise ValueError(f"invalid time: {suffix} does not match the time zone {moment.tzname()}; set it with --tz")
    return moment


class Selection(NamedTuple):
    """The user's filters. A filter that is None or empty matches everything."""

    servers: Collection[str] = ()
    """Ids, hosts or addresses to match at either end of a stream."""
    peers: Collection[str] = ()
    """Ids, hosts or addresses to match at the end of a stream opposite to `servers`."""
    terms: Collection[range] = ()
    begin: Moment | None = None
    """The start of the time range, inclusive."""
    end: Moment | None = None
    """The end of the time range, exclusive."""
    kinds: Collection[str] = ()
    """Message names and diagnostic kinds."""

    def wants(self, event: Message | Diagnostic, identities: Identities, begin_ns: int) -> bool:
        """Whether an event matches the filters, in a capture that starts at `begin_ns`."""
        message = event if isinstance(event, Message) else None
        kind = event.name if isinstance(event, Message) else event.kind
        if self.kinds and kind not in self.kinds:
            return False
        if self.terms and (message is None or not any(message.fields.get("term") in span for span in self.terms)):
            return False
        return self.covers(event.place.time_ns, event.stream, identities, begin_ns)

    def covers(self, time_ns: int, stream: Stream | None, identities: Identities, begin_ns: int) -> bool:
        """Whether a time and a stream match the time, server and peer filters."""
        return self._in_time(time_ns, begin_ns) and self._between(stream, identities)

    def _in_time(self, time_ns: int, begin_ns: int) -> bool:
        if self.begin is not None and time_ns < self.begin.nanoseconds(begin_ns):
            return False
        return self.end is None or time_ns < self.end.nanoseconds(begin_ns)

    def _between(self, stream: Stream | None, identities: Identities) -> bool:
        if not self.servers and not self.peers:
            return True
        if stream is None:
            return False
        sender = _names(identities.sender(stream), stream.source)
        receiver = _names(identities.receiver(stream), stream.destination)
        return (_any(self.servers, sender) and _any(self.peers, receiver)) or (
            _any(self.servers, receiver) and _any(self.peers, sender)
        )


def _names(identity: Identity, end: Endpoint) -> set[str]:
    """Return every name by which the user can refer to a server."""
    host = None if identity.address is None else split(identity.address)[0]
    return {
        normalized_name(str(name)) for name in (identity.id, identity.address, host, end, end.host) if name is not None
    }


@lru_cache(1024)
def normalized_name(name: str) -> str:
    """Normalize an id, a host or an address for comparison: lower case, and IPv6 in its shortest form."""
    name = name.lower()
    if name.count(":") < 2:
        return name
    from ipaddress import IPv6Address  # imported lazily: few captures have IPv6

    host, _, port = name.strip("[").partition("]")
    try:
        host = str(IPv6Address(host))
    except ValueError:
        return name
    return f"[{host}]{port}" if port else host


def _any(wanted: Collection[str], names: set[str]) -> bool:
    return not wanted or any(is_called(name, names) for name in wanted)


def is_called(name: str, names: set[str]) -> bool:
    """Whether `name` matches one of `names`.

    As in the output, a long id can be abbreviated to `~` and its last digits.
    """
    if "~" in name:
        return any(known.isdigit() and known.endswith(name.partition("~")[2]) for known in names)
    return normalized_name(name) in names
