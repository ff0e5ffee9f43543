"""The parts of the full-screen view that are text: what is captured, a cluster's servers, what is not known yet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rich.text import Text

from raft_dissect.cluster.state.server_states import SILENT_NS
from raft_dissect.report.rates import rate
from raft_dissect.report.text.terminal import Style, cut, shortened, table, wrapped
from raft_dissect.report.words import about_tls
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.state.quorum import Quorum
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
_STYLES = {"leader": "bold green", "candidate": "bold yellow", "silent": "yellow", "unknown": "dim"}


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
    reign = cluster.reigns[-1]
    since = age((now_ns - reign.begin_ns) / 1e9)
    if cluster.leader is None:
        ever = any(reign.leader is not None for reign in cluster.reigns)
        told = f"nobody is heard to lead for {since}" if ever else "leader not known yet"
        text = Text(f"{which(cluster, count)}{told}", style="bold red")
    else:
        midway = "at least " if len(cluster.reigns) == 1 else ""
        text = Text(
            f"{which(cluster, count)}leader {name_of(cluster, cluster.leader)}, term {reign.term}", style="bold green"
        )
        text.append(f" for {midway}{since}", style="not bold default")
    entries = "" if cluster.rates.entries is None else f", {rate(cluster.rates.entries)} entries/s"
    for part in (f"  {_heard(cluster, now_ns)}", _spare(cluster.members), entries):
        if len(text) + len(part) <= width:
            text.append(part, style="not bold default")
    return text


def _heard(cluster: ClusterPicture, now_ns: int) -> str:
    """Of how many servers something is heard: of the voters, who decide, where it is known who they are."""
    voters = [row for row in cluster.servers if row.role == "voter"]
    asked = voters or cluster.servers
    heard = sum(_is_heard(row, now_ns) for row in asked)
    return f"{heard} of {counted(len(asked), 'voter' if voters else 'server')} heard"


def _spare(members: Quorum | None) -> str:
    """How many more voters may fail before the cluster stops."""
    if members is None or members.may_fail is None:
        return ""
    return ", too few to lead" if members.spare < 0 else f", {members.may_fail or 'none'} to spare"


def trend(cluster: ClusterPicture | None, style: Style, width: int) -> str:
    """Messages per second of the last seconds, as many as fit, with latencies where there is room."""
    if cluster is None:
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
    wide = width >= _WIDE
    head = (*_HEAD, "ack p50", "ack p99", "address") if wide else _HEAD
    right = _RIGHT | {8, 9} if wide else _RIGHT
    shown = sorted(cluster.servers, key=lambda row: row.heard_ns is None)
    is_configured = any(row.role is not None for row in shown)
    rows = [_row(row, now_ns, is_configured, wide) for row in shown]
    first, *lines = table(head, rows, Style(), right, width=width, flexible=len(head) - 1 if wide else 0)
    text = [Text(first[1:], style="dim")]
    for row, line in zip(shown, lines, strict=True):
        text.append(Text(line[1:], style=_STYLES.get(_part(row, now_ns), "")))
    if len(rows) > most:
        text[most:] = [Text(f" and {counted(len(rows) - most + 1, 'more server')}: a higher terminal shows them")]
    return text


def _part(row: ServerRow, now_ns: int) -> str:
    """What a server is; one that was heard before and is not any more is silent, unless it is a spare, as they are."""
    was_heard = row.heard_ns is not None and row.role != "spare" and not _is_heard(row, now_ns)
    return "silent" if row.state == "unknown" and was_heard else row.state


def _is_heard(row: ServerRow, now_ns: int) -> bool:
    return row.heard_ns is not None and now_ns - row.heard_ns <= SILENT_NS


def _row(row: ServerRow, now_ns: int, is_configured: bool, wide: bool) -> list[str]:
    """The cells of a server; `is_configured` says whether a configuration is known, in which it may not stand."""
    part = _part(row, now_ns)
    no_role = "none" if is_configured and row.id_known else "?"
    cells = [
        called(row),
        part.upper() if part in ("leader", "candidate") else part.ljust(len("candidate")),
        no_role if row.role is None else row.role,
        _number(row.term).rjust(5),
        _number(row.last_index).rjust(9),
        _number(row.commit).rjust(9),
        ("-" if row.state == "leader" else _number(row.behind)).rjust(6),
        ("?" if row.heard_ns is None else age((now_ns - row.heard_ns) / 1e9)).rjust(7),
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
        f"nobody is heard to lead cluster {one.number + 1}"
        for one in picture.clusters
        if one.leader is None and one != cluster and len(one.reigns) > 1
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
