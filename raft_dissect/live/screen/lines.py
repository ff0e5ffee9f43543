"""The text of the full-screen view: header, cluster title, server table and notices."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rich.text import Text

from raft_dissect.report.rates import rate
from raft_dissect.report.text.terminal import SEVERITY_COLOURS, Style, cut, shortened, table, wrapped
from raft_dissect.report.words import about_tls
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.live.screen.picture import ClusterPicture, Ends, IncomingMessage, Picture, ServerRow
    from raft_dissect.report.times import Clock

_MIN_LAG_SECONDS = 1.0
"""The analysis lag is shown once it reaches this many seconds."""
_MAX_LINES = 2
"""Maximum number of lines of one notice."""
_WIDE = 104
"""Minimum terminal width at which latencies and addresses are shown."""
_LONGEST = len("255.255.255.255")
"""Maximum length of a host name in the table."""
_HEAD = ("server", "state", "role", "term", "last index", "commit", "lag", "seen")
_RIGHT = frozenset((3, 4, 5, 6, 7))
_STYLES = {"leader": "bold green", "candidate": "bold yellow", "unknown": "dim"}
_ABSENCES = {"down": "down", "gone": "gone", "hung": "hung", "cut_off": "cut off", "unresponsive": "silent"}
"""Labels for the kinds of server outage, short enough for the state column."""
_ESTIMATED_HEAD = ("server", "state", "role", "seen", "address")
_MAX_FINDINGS = 2


def age(seconds: float) -> str:
    """Format an age, such as 43 ms or 1.2 s."""
    if seconds < 1:
        return f"{max(seconds, 0) * 1e3:.0f} ms"
    return f"{seconds:.1f} s" if seconds < 100 else duration(seconds)


def label_of(row: ServerRow) -> str:
    """Return a server's name for the table, marked if its id is unknown."""
    return row.name if row.id_known else f"{shortened(row.name, _LONGEST)} id ?"


def name_of(cluster: ClusterPicture | None, server: ServerName) -> str:
    rows = () if cluster is None else cluster.servers
    return next((row.name for row in rows if row.id == server), visible(str(server)))


def header(picture: Picture, clock: Clock, paused: str, width: int) -> Text:
    """Return the header line: traffic, sources and capture time."""
    state = paused or ("ENDED" if picture.ended else "live")
    names = " ".join(source.name for source in picture.sources)
    time = "no packets yet"
    if picture.now_ns:
        zone = clock.day(picture.now_ns).split(" ", 2)[2]
        time = f"{clock.time(picture.now_ns, 1)} {zone}"
    amounts = f"{picture.packets:,} packets"
    if not picture.ended and picture.packet_rate is not None and picture.byte_rate is not None:
        amounts += f", {rate(picture.packet_rate)}/s, {size(round(picture.byte_rate))}/s"
    right = f"{time}  {state} "
    left = cut(f" {amounts}  {names}", width - len(right) - 1)
    colour = (
        " red" if picture.ended else " yellow" if paused else ""
    )  # so that a stale display is not mistaken for the current state
    text = Text(left.ljust(width - len(right)) + right, style=f"reverse{colour}")
    text.stylize("bold", width - len(right))
    return text


def cluster_label(cluster: ClusterPicture | None, count: int) -> str:
    """Return a label such as "cluster 1 of 2: "; empty if there is only one cluster."""
    return f"cluster {cluster.number + 1} of {count}: " if cluster is not None and count > 1 else ""


def title(cluster: ClusterPicture | None, count: int, now_ns: int, width: int) -> Text:
    """Return the cluster's title: its leader, then quorum and commit rate if they fit."""
    if cluster is None:
        return Text("no Raft messages yet", style="bold")
    text = _leader(cluster, cluster_label(cluster, count), now_ns)
    entries = "" if cluster.rates.entries is None else f"; {rate(cluster.rates.entries)} entries/s"
    for part in (*_members(cluster), entries):
        if len(text) + len(part) <= width:
            text.append(part, style="not bold default")
    return text


def _leader(cluster: ClusterPicture, label: str, now_ns: int) -> Text:
    leader_span = cluster.leader_spans[-1]
    since = age((now_ns - leader_span.begin_ns) / 1e9)
    midway = "at least " if len(cluster.leader_spans) == 1 else ""
    if cluster.leader is None and not leader_span.is_unknown:
        return Text(f"{label}no leader for {midway}{since}", style="bold red")
    if cluster.leader is None:
        known = "not known yet" if midway else f"unknown for {since}"
        return Text(f"{label}leader {known}", style="bold yellow")
    term = " (estimated)" if cluster.estimated else f", term {leader_span.term}"
    text = Text(f"{label}leader {name_of(cluster, cluster.leader)}{term}", style="bold green")
    return text.append(f" for {midway}{since}", style="not bold default")


def _members(cluster: ClusterPicture) -> Iterator[str]:
    """Yield the number of voters that are up, and the fault tolerance, provided that the capture shows all voters."""
    condition = cluster.condition
    if condition is None or condition.members is None or condition.state == "unknown" or condition.members.unseen:
        return
    members = condition.members
    yield f"; {members.up} of {counted(len(members.voters), 'voter' if members.is_known else 'server')} up"
    if members.may_fail is not None and members.surplus_voters < 0:
        yield ", quorum lost"
    elif members.may_fail is not None and condition.leader is not None:
        yield f", fault tolerance {members.may_fail}"


def state(cluster: ClusterPicture | None, *, has_room: bool) -> list[tuple[str, str]]:
    """Return the cluster's verdict and, if there is room, its open findings, each with its style."""
    if cluster is None or cluster.condition is None:
        return []
    style = "bold red" if cluster.condition.state == "no_leader" else "bold yellow"
    findings = cluster.findings[:_MAX_FINDINGS] if has_room or cluster.estimated else ()
    return [(cluster.verdict, style), *((f"{level}: {text}", SEVERITY_COLOURS[level]) for level, text in findings)]


def trend(cluster: ClusterPicture | None, style: Style, width: int) -> str:
    """Return a sparkline of the messages per second, followed by the commit latency."""
    if cluster is None or cluster.estimated:
        return ""
    rates = cluster.rates
    label, end = "messages/s ", ""
    bounds = zip(("p50", "p99"), rates.commit_seconds or (), strict=False)
    if known := [f"{name} > {duration(seconds)}" for name, seconds in bounds if seconds]:
        end = f" commit {' '.join(known)}"
    room = min(width - len(label) - len(end) - 6, 60)
    bars = rates.trend[-room:]
    if not bars:
        return label + "-" + end
    return f"{label}{style.sparkline(bars).rjust(room)} {rate(bars[-1]):>5}{end}"


def tls_hint(picture: Picture, width: int) -> list[Text]:
    """Return a hint if there is TLS traffic that may contain Raft."""
    detail = wrapped(about_tls(picture.tls_ports), width, "", "") if picture.tls_ports else []
    return [Text(line, style="yellow") for line in detail]


def servers(cluster: ClusterPicture, now_ns: int, width: int, limit: int) -> list[Text]:
    """Return the server table, with at most `limit` rows."""
    shown = sorted(cluster.servers, key=lambda row: row.last_message_ns is None)
    first, *lines = _estimated_table(shown, now_ns, width) if cluster.estimated else _table(shown, now_ns, width)
    text = [Text(first[1:], style="dim")]
    for row, line in zip(shown, lines, strict=True):
        text.append(Text(line[1:], style="red" if row.absence else _STYLES.get(row.state, "")))
    if len(shown) > limit:
        text[limit:] = [
            Text(f" and {counted(len(shown) - limit + 1, 'more server')}: enlarge the terminal to see them")
        ]
    return text


def _table(servers: Sequence[ServerRow], now_ns: int, width: int) -> list[str]:
    wide = width >= _WIDE
    head = (*_HEAD, "ack p50", "ack p99", "address") if wide else _HEAD
    right = _RIGHT | {8, 9} if wide else _RIGHT
    is_configured = any(row.role is not None for row in servers)
    rows = [_row(row, now_ns, is_configured, wide) for row in servers]
    return table(head, rows, Style(), right, width=width, flexible=len(head) - 1 if wide else 0)


def _estimated_table(servers: Sequence[ServerRow], now_ns: int, width: int) -> list[str]:
    rows = [[row.name, _state(row), row.role or "?", _last_seen(row, now_ns), row.address] for row in servers]
    return table(_ESTIMATED_HEAD, rows, Style(), frozenset([3]), width=width, flexible=len(_ESTIMATED_HEAD) - 1)


def _state(row: ServerRow) -> str:
    word = row.state if row.absence is None else _ABSENCES[row.absence]
    return (word.upper() if word in ("leader", "candidate") else word).ljust(len("candidate"))


def _last_seen(row: ServerRow, now_ns: int) -> str:
    return ("?" if row.last_message_ns is None else age((now_ns - row.last_message_ns) / 1e9)).rjust(7)


def _row(row: ServerRow, now_ns: int, is_configured: bool, wide: bool) -> list[str]:
    """Return a server's cells. `is_configured` means that a configuration is known; it may omit the server."""
    no_role = "none" if is_configured and row.id_known else "?"
    cells = [
        label_of(row),
        _state(row),
        no_role if row.role is None else row.role,
        _number(row.term).rjust(5),
        _number(row.last_index).rjust(9),
        _number(row.commit).rjust(9),
        ("-" if row.state == "leader" else _number(row.behind)).rjust(6),
        _last_seen(row, now_ns),
    ]
    if wide:
        cells += ["-", "-"] if row.ack_seconds is None else list(map(duration, row.ack_seconds))
        cells.append(row.address)
    return cells


def _number(value: int | None) -> str:
    return "?" if value is None else str(value)


def unknowns(cluster: ClusterPicture | None) -> str:
    """Return a notice that explains what is still unknown about a cluster and why; empty if everything is known."""
    if cluster is None:
        return ""
    if cluster.estimated:
        return "estimated: Raft messages are encrypted; use --process or --tls-keys for details"
    parts = []
    hosts = [row.name for row in cluster.servers if not row.id_known]
    if hosts:
        subject = "all ids" if len(hosts) == len(cluster.servers) else f"id of {', '.join(hosts)}"
        parts.append(f"{subject} (no handshake seen)")
    if all(row.role is None for row in cluster.servers):
        parts.append("roles (no configuration seen)")
    silent = [
        row.name for row in cluster.servers if row.term is None and row.role != "spare"
    ]  # spares get no Raft traffic
    if silent:
        parts.append(f"state of {', '.join(silent)} (no messages seen)")
    return f"not known yet: {'; '.join(parts)}" if parts else ""


def problems(picture: Picture, cluster: ClusterPicture | None) -> str:
    """Return a notice about capture problems, audit findings, and other clusters that have no leader."""
    parts = [
        f"cluster {other.number + 1} has no leader"
        for other in picture.clusters
        if other != cluster and other.condition is not None and other.condition.state == "no_leader"
    ]
    if picture.late_seconds >= _MIN_LAG_SECONDS:
        parts.append(f"the analysis is {duration(picture.late_seconds)} behind")
    dropped = [source for source in picture.sources if source.dropped]
    if dropped:
        detail = ", ".join(f"{source.dropped:,} on {source.name}" for source in dropped)
        parts.append(f"dropped packets: {detail}")
    if picture.gaps:
        parts.append(counted(picture.gaps, "gap"))
    if picture.findings:
        parts.append(f"{counted(picture.findings, 'audit finding')}")
    if dropped or picture.gaps or picture.findings:
        parts.append(f"last {duration(max(round((picture.now_ns - picture.problem_ns) / 1e9), 1))} ago")
    return f"! {'; '.join(parts)}" if parts else ""


def progress(message: IncomingMessage, ends: Ends | None, cluster: ClusterPicture | None, width: int) -> Text:
    """Return the progress bar of a large message."""
    who = "" if ends is None else f" {name_of(cluster, ends.sender)} > {name_of(cluster, ends.receiver)}"
    share = min(message.received / message.size, 1.0) if message.size else 1.0
    detail = f" {share:4.0%} of {size(message.size)}"
    if message.rate:
        detail += f", {size(round(message.rate))}/s"
    start = f"{message.name}{who} "
    room = max(width - len(start) - len(detail) - 2, 4)
    done = round(share * room)
    return Text(f"{start}[{'#' * done}{'.' * (room - done)}]{detail}", style="cyan")


def notices(lines: Sequence[tuple[str, str]], width: int) -> list[Text]:
    """Wrap styled notices to at most two lines each."""
    found = []
    for sentence, style in lines:
        parts = wrapped(sentence, width, "", "  ") if sentence else []
        found += [Text(part, style=style) for part in parts[: _MAX_LINES - 1]]
        rest = " ".join(map(str.strip, parts[_MAX_LINES - 1 :]))
        found += [Text(cut(f"  {rest}", width), style=style)] if rest else []
    return found
