"""The parts of the full-screen view that are text: what is captured, a cluster's servers, what is not known yet."""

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
    from raft_dissect.live.screen.picture import ClusterPicture, Coming, Ends, Picture, ServerRow
    from raft_dissect.report.times import Clock

_LATE = 1.0
"""Seconds from which on the analysis is said to be late."""
_MOST_LINES = 2
"""Lines of one sentence."""
_WIDE = 104
"""Columns from which on there is room for latencies and addresses."""
_LONGEST = len("255.255.255.255")
"""Characters of a host's name in the table."""
_HEAD = ("server", "state", "role", "term", "last index", "commit", "lag", "heard")
_RIGHT = frozenset((3, 4, 5, 6, 7))
_STYLES = {"leader": "bold green", "candidate": "bold yellow", "unknown": "dim"}
_ABSENCES = {"down": "down", "gone": "gone", "hung": "hung", "cut_off": "cut off", "unresponsive": "silent"}
"""Short enough for the column of states."""
_ESTIMATED_HEAD = ("server", "state", "role", "heard", "address")
_MOST_FINDINGS = 2


def age(seconds: float) -> str:
    """How long ago something was, such as 43 ms or 1.2 s."""
    if seconds < 1:
        return f"{max(seconds, 0) * 1e3:.0f} ms"
    return f"{seconds:.1f} s" if seconds < 100 else duration(seconds)


def called(row: ServerRow) -> str:
    """How a server is called in the table."""
    return row.name if row.id_known else f"{shortened(row.name, _LONGEST)} id ?"


def name_of(cluster: ClusterPicture | None, server: ServerName) -> str:
    rows = () if cluster is None else cluster.servers
    return next((row.name for row in rows if row.id == server), visible(str(server)))


def header(picture: Picture, clock: Clock, paused: str, width: int) -> Text:
    """What is captured, and what time it is there."""
    state = paused or ("ENDED" if picture.ended else "live")
    names = " ".join(source.name for source in picture.sources)
    time = "no packet yet"
    if picture.now_ns:
        zone = clock.day(picture.now_ns).split(" ", 2)[2]
        time = f"{clock.time(picture.now_ns, 1)} {zone}"
    amounts = f"{picture.packets:,} packets"
    if not picture.ended and picture.packet_rate is not None and picture.byte_rate is not None:
        amounts += f", {rate(picture.packet_rate)}/s, {size(round(picture.byte_rate))}/s"
    right = f"{time}  {state} "
    left = cut(f" {amounts}  {names}", width - len(right) - 1)
    colour = " red" if picture.ended else " yellow" if paused else ""  # or the past looks like the present
    text = Text(left.ljust(width - len(right)) + right, style=f"reverse{colour}")
    text.stylize("bold", width - len(right))
    return text


def which(cluster: ClusterPicture | None, count: int) -> str:
    """Which of several clusters it is; nothing where there is one."""
    return f"cluster {cluster.number + 1} of {count}: " if cluster is not None and count > 1 else ""


def title(cluster: ClusterPicture | None, count: int, now_ns: int, width: int) -> Text:
    """Which cluster it is, and who leads it; then what there is room for."""
    if cluster is None:
        return Text("no Raft message yet", style="bold")
    text = _leader(cluster, which(cluster, count), now_ns)
    entries = "" if cluster.rates.entries is None else f", {rate(cluster.rates.entries)} entries/s"
    for part in (*_members(cluster), entries):
        if len(text) + len(part) <= width:
            text.append(part, style="not bold default")
    return text


def _leader(cluster: ClusterPicture, label: str, now_ns: int) -> Text:
    reign = cluster.reigns[-1]
    since = age((now_ns - reign.begin_ns) / 1e9)
    midway = "at least " if len(cluster.reigns) == 1 else ""
    if cluster.leader is None and not reign.is_unknown:
        return Text(f"{label}no leader for {midway}{since}", style="bold red")
    if cluster.leader is None:
        known = "not known yet" if midway else f"unknown for {since}"
        return Text(f"{label}leader {known}", style="bold yellow")
    term = " (estimated)" if cluster.estimated else f", term {reign.term}"
    text = Text(f"{label}leader {name_of(cluster, cluster.leader)}{term}", style="bold green")
    return text.append(f" for {midway}{since}", style="not bold default")


def _members(cluster: ClusterPicture) -> Iterator[str]:
    """How many voters are up, and how many more may fail; nothing unless the capture shows all of them."""
    condition = cluster.condition
    if condition is None or condition.members is None or condition.state == "unknown" or condition.members.unseen:
        return
    members = condition.members
    yield f"  {members.up} of {counted(len(members.voters), 'voter' if members.is_known else 'server')} up"
    if members.may_fail is not None and members.spare < 0:
        yield ", too few to lead"
    elif members.may_fail is not None and condition.leader is not None:
        yield f", {members.may_fail or 'none'} to spare"


def state(cluster: ClusterPicture | None, *, has_room: bool) -> list[tuple[str, str]]:
    """What is wrong with a cluster, and with room for them the findings that still last; each with its style."""
    if cluster is None or cluster.condition is None:
        return []
    style = "bold red" if cluster.condition.state == "no_leader" else "bold yellow"
    findings = cluster.findings[:_MOST_FINDINGS] if has_room or cluster.estimated else ()
    return [(cluster.verdict, style), *((f"{level}: {text}", SEVERITY_COLOURS[level]) for level, text in findings)]


def trend(cluster: ClusterPicture | None, style: Style, width: int) -> str:
    """Messages per second of the last seconds, as many as fit, with latencies where there is room."""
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


def sealed(picture: Picture, width: int) -> list[Text]:
    """What hides Raft where none was found, as far as it is known."""
    told = wrapped(about_tls(picture.tls_ports), width, "", "") if picture.tls_ports else []
    return [Text(line, style="yellow") for line in told]


def servers(cluster: ClusterPicture, now_ns: int, width: int, most: int) -> list[Text]:
    """The table of the servers, with no more than so many lines below its head."""
    shown = sorted(cluster.servers, key=lambda row: row.heard_ns is None)
    first, *lines = _estimated_table(shown, now_ns, width) if cluster.estimated else _table(shown, now_ns, width)
    text = [Text(first[1:], style="dim")]
    for row, line in zip(shown, lines, strict=True):
        text.append(Text(line[1:], style="red" if row.absence else _STYLES.get(row.state, "")))
    if len(shown) > most:
        text[most:] = [Text(f" and {counted(len(shown) - most + 1, 'more server')}: a higher terminal shows them")]
    return text


def _table(servers: Sequence[ServerRow], now_ns: int, width: int) -> list[str]:
    wide = width >= _WIDE
    head = (*_HEAD, "ack p50", "ack p99", "address") if wide else _HEAD
    right = _RIGHT | {8, 9} if wide else _RIGHT
    is_configured = any(row.role is not None for row in servers)
    rows = [_row(row, now_ns, is_configured, wide) for row in servers]
    return table(head, rows, Style(), right, width=width, flexible=len(head) - 1 if wide else 0)


def _estimated_table(servers: Sequence[ServerRow], now_ns: int, width: int) -> list[str]:
    rows = [[row.name, _state(row), row.role or "?", _heard(row, now_ns), row.address] for row in servers]
    return table(_ESTIMATED_HEAD, rows, Style(), frozenset([3]), width=width, flexible=len(_ESTIMATED_HEAD) - 1)


def _state(row: ServerRow) -> str:
    word = row.state if row.absence is None else _ABSENCES[row.absence]
    return (word.upper() if word in ("leader", "candidate") else word).ljust(len("candidate"))


def _heard(row: ServerRow, now_ns: int) -> str:
    return ("?" if row.heard_ns is None else age((now_ns - row.heard_ns) / 1e9)).rjust(7)


def _row(row: ServerRow, now_ns: int, is_configured: bool, wide: bool) -> list[str]:
    """The cells of a server; `is_configured` says whether a configuration is known, in which it may not stand."""
    no_role = "none" if is_configured and row.id_known else "?"
    cells = [
        called(row),
        _state(row),
        no_role if row.role is None else row.role,
        _number(row.term).rjust(5),
        _number(row.last_index).rjust(9),
        _number(row.commit).rjust(9),
        ("-" if row.state == "leader" else _number(row.behind)).rjust(6),
        _heard(row, now_ns),
    ]
    if wide:
        cells += ["-", "-"] if row.ack_seconds is None else list(map(duration, row.ack_seconds))
        cells.append(row.address)
    return cells


def _number(value: int | None) -> str:
    return "?" if value is None else str(value)


def unknown(cluster: ClusterPicture | None) -> str:
    """What is not known yet of a cluster, and what would say it; empty when everything is known."""
    if cluster is None:
        return ""
    if cluster.estimated:
        return "estimated: no Raft message can be read; use --process or --tls-keys for details"
    parts = []
    hosts = [row.name for row in cluster.servers if not row.id_known]
    if hosts:
        whose = "all ids" if len(hosts) == len(cluster.servers) else f"id of {', '.join(hosts)}"
        parts.append(f"{whose} (no handshake seen)")
    if all(row.role is None for row in cluster.servers):
        parts.append("roles (no configuration seen)")
    silent = [row.name for row in cluster.servers if row.term is None and row.role != "spare"]  # nobody speaks to them
    if silent:
        parts.append(f"state of {', '.join(silent)} (nothing heard)")
    return f"not known yet: {'; '.join(parts)}" if parts else ""


def troubles(picture: Picture, cluster: ClusterPicture | None) -> str:
    """What makes the picture worse than it could be, and clusters without a leader that are not the one shown."""
    parts = [
        f"cluster {one.number + 1} has no leader"
        for one in picture.clusters
        if one != cluster and one.condition is not None and one.condition.state == "no_leader"
    ]
    if picture.late_seconds >= _LATE:
        parts.append(f"the analysis is {duration(picture.late_seconds)} late")
    dropped = [source for source in picture.sources if source.dropped]
    if dropped:
        told = ", ".join(f"{source.dropped:,} on {source.name}" for source in dropped)
        parts.append(f"packets dropped by the kernel: {told}")
    if picture.gaps:
        parts.append(counted(picture.gaps, "gap"))
    if picture.findings:
        parts.append(f"{counted(picture.findings, 'finding')} of the audit")
    if dropped or picture.gaps or picture.findings:
        parts.append(f"last {duration(max(round((picture.now_ns - picture.troubled_ns) / 1e9), 1))} ago")
    return f"! {'; '.join(parts)}" if parts else ""


def coming(one: Coming, ends: Ends | None, cluster: ClusterPicture | None, width: int) -> Text:
    """How much of a large message has come, with a bar."""
    who = "" if ends is None else f" {name_of(cluster, ends.sender)} > {name_of(cluster, ends.receiver)}"
    share = min(one.received / one.size, 1.0) if one.size else 1.0
    told = f" {share:4.0%} of {size(one.size)}"
    if one.rate:
        told += f", {size(round(one.rate))}/s"
    start = f"{one.name}{who} "
    room = max(width - len(start) - len(told) - 2, 4)
    done = round(share * room)
    return Text(f"{start}[{'#' * done}{'.' * (room - done)}]{told}", style="cyan")


def notices(lines: Sequence[tuple[str, str]], width: int) -> list[Text]:
    """Sentences, each in its style, none longer than two lines."""
    found = []
    for sentence, style in lines:
        parts = wrapped(sentence, width, "", "  ") if sentence else []
        found += [Text(part, style=style) for part in parts[: _MOST_LINES - 1]]
        rest = " ".join(map(str.strip, parts[_MOST_LINES - 1 :]))
        found += [Text(cut(f"  {rest}", width), style=style)] if rest else []
    return found
