"""The full-screen view on real captures: its content and its keys."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.capture.interfaces import SourceStatistics
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build.capture_files import read
from tests.support.build.relocated import begun_at, moved
from tests.support.build.transformations import by_time
from tests.support.drive.screens import Shown, shown, within
from tests.support.effort import EVERY
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

KILLS = "s2-cowsql-0.22.1.pcap"
MIDWAY = "s1-mid-cowsql-0.22.1.mid.pcap"
SNAPSHOT = "s4-64k-canon-0.18.1.pcap"
SECOND = 1_000_000_000
STEADY = "s1-canon-0.18.1.pcap"
SIZES = [(80, 24), (120, 40)] if EVERY else [(80, 24)]


def run_screen_test(
    file: str, check: Callable[[Shown], Coroutine[Any, Any, None]], seconds: float | None = None, **options: Any
) -> None:
    """Display a capture, in full or for its first seconds, and run the checks in `check`."""
    packets = captures.packets(file)

    async def run() -> None:
        source = (file,) if seconds is None else (packets, within(packets, seconds))
        async with shown(*source, **options) as view:
            await check(view)

    asyncio.run(run())


def row(view: Shown, server: str) -> list[str]:
    """The cells of a server in the table."""
    (line,) = (line for line in view.panel("servers") if line.split()[0] == server)
    return line.split()


@pytest.mark.parametrize("size", SIZES)
def test_each_server_has_its_state_at_the_end_as_it_logged_it(size: tuple[int, int]) -> None:
    truth = captures.truth("s2-cowsql-0.22.1")
    ends = {exit_["node"]: exit_ for exit_ in truth["exits"]}
    (leader,) = truth["leaders_by_term"][str(truth["max_term"])]

    async def check(view: Shown) -> None:
        assert f"leader {leader['node']}, term {truth['max_term']}" in view.panel("cluster")[0]
        for server in (1, 2, 3):
            _, state, _, term, last, commit, lag, *_ = row(view, str(server))
            leads = server == leader["node"]
            assert (state, lag) == (("LEADER", "-") if leads else ("follower", "0"))
            assert (int(term), int(last)) == (truth["max_term"], ends[server]["last_index"])
            assert (
                int(commit) == 279
            )  # the last commit index that the leader announced; the final entry was acknowledged later
        assert "ENDED" in view.lines[0]

    run_screen_test(KILLS, check, size=size)


def test_the_timeline_shows_the_logged_leaders_in_order() -> None:
    leaders = [
        (item["node"], term)
        for term, found in captures.truth("s2-cowsql-0.22.1")["leaders_by_term"].items()
        for item in found
    ]

    async def check(view: Shown) -> None:
        line = view.panel("leaders")[0]
        assert [(int(a), b) for a, b in re.findall(r"\[=*(\d) (?:term |t)(\d+)=*\]", line)] == leaders
        assert "." in line  # no leader after each kill
        # The line spans 30 s, of which 18.3 s were captured, so its first cells are blank.
        assert line.startswith(" " * 40)
        await view.press("plus", "plus")
        assert "10 s ago" in view.panel("leaders")[1]

    run_screen_test(KILLS, check, size=(120, 40))


def test_a_server_that_is_down_does_not_count_as_up() -> None:
    """Server 1 is killed 2.1 s after the capture begins, and is back after 4.1 s."""

    async def check(view: Shown) -> None:
        _, state, _, _, _, _, lag, received, unit = row(view, "1")
        assert (state, unit) == ("unknown", "s")
        assert 1.5 < float(received) < 2
        assert int(lag) > 0
        assert [row(view, server)[1] for server in "23"] == ["LEADER", "follower"]
        await view.end()
        assert "2 of 3 voters up, fault tolerance 0" in view.panel("cluster")[0]

    run_screen_test("lo-cowsql-0.22.1.pcap", check, 4.05)


def test_a_server_that_was_removed_has_no_role() -> None:
    """Server 4 was removed, then server 1, and at last the leader 3 itself."""

    async def check(view: Shown) -> None:
        assert {server: row(view, server)[2] for server in "12345"} == {
            **dict.fromkeys("134", "none"),
            **dict.fromkeys("25", "voter"),
        }

    run_screen_test("s6-canon-0.18.1.pcap", check)


def test_the_time_without_a_leader_is_shown() -> None:
    """Server 1 is stopped first, and the leader's last message is 9.08 s into the capture."""
    packets = captures.packets("lo-cowsql-0.22.1.pcap")
    known = packets[: within(packets, 9.2)]
    non_raft = known[-1]._replace(data=bytes(60), time_ns=packets[0].time_ns + 13 * SECOND)

    async def run() -> None:
        async with shown([*known, non_raft]) as view:
            assert view.panel("cluster")[0].startswith("no leader for 3.9 s")
            assert [row(view, server)[1] for server in "123"] == ["down", "unknown", "unknown"]

    asyncio.run(run())


def test_connections_older_than_the_capture_show_servers_by_their_hosts_until_ids_are_known() -> None:
    async def check(view: Shown) -> None:
        for host in ("10.77.77.1", "10.77.77.2", "10.77.77.3"):
            assert row(view, host)[1:3] == ["id", "?"]
        assert row(view, "10.77.77.1")[3] == "LEADER"
        notice = "\n".join(view.panel("notices"))
        assert "not known yet: all ids (no handshake seen); roles (no configuration seen)" in notice
        await view.end()  # the leader is killed and returns: handshakes and votes reveal the ids
        assert row(view, "2")[1] == "LEADER"
        assert "ids" not in "\n".join(view.panel("notices"))
        assert "1 term 2" in view.panel("leaders")[0]  # known only after it was killed
        assert "10.77" not in "\n".join(view.panel("servers") + view.panel("ladder"))

    run_screen_test(MIDWAY, check, 1.5)


def test_history_survives_when_a_configuration_identifies_the_servers() -> None:
    """All connections are older than the capture; two seconds later a server is added."""
    packets = captures.packets("s6-canon-0.18.1.pcap")
    begun = packets[0].time_ns + 3 * SECOND
    known = [packet for packet in packets if begun <= packet.time_ns < begun + 3 * SECOND]

    async def run() -> None:
        async with shown(known, size=(120, 40)) as view:
            assert all(":9001" in line for line in view.panel("servers")[1:])
            assert "first seen" in view.of("events").line(0).plain
            led = re.search(r"leader 3, term 2 for at least ([\d.]+) s", view.panel("cluster")[0])
            assert led
            assert float(led[1]) > 1.5

    asyncio.run(run())


@pytest.mark.parametrize("size", SIZES)
def test_the_ladder_has_the_last_messages_with_arrows_between_their_servers(size: tuple[int, int]) -> None:
    messages = captures.run_file(STEADY).messages
    ids = {"10.77.77.1": 0, "10.77.77.2": 1, "10.77.77.3": 2}

    async def check(view: Shown) -> None:
        await view.press("h")  # heartbeats as well
        lines = view.panel("ladder")[2:]
        assert len(lines) == view.of("ladder").size.height - 2
        for line, message in zip(reversed(lines), reversed(messages), strict=False):
            name = message.name
            assert f" {name}" in line
            stream = message.stream
            sender, receiver = ids[stream.source.host], ids[stream.destination.host]
            drawn = line[len("HH:MM:SS.mmm +nnnn ") : line.index(f" {name}")]
            assert (">" in drawn) == (sender < receiver)
            assert drawn.count("|") == (3 if abs(sender - receiver) == 1 else 2)

    run_screen_test(STEADY, check, size=size)


def test_both_ends_of_a_message_are_named_when_there_are_too_many_servers_to_draw() -> None:
    """The five servers are known only by host, because their connections predate the capture."""
    packets = captures.packets("s1-5n-cowsql-0.22.1.pcap")
    known = [packet for packet in packets if packet.time_ns >= packets[0].time_ns + SECOND]

    async def run() -> None:
        async with shown(known, within(known, 3)) as view:
            lines = view.panel("ladder")[2:]
            assert lines
            assert all(re.search(r"77\.\d > \S+77\.\d AppendEntries", line) for line in lines)

    asyncio.run(run())


def test_idle_heartbeats_are_hidden_and_counted() -> None:
    total = len(captures.run_file(STEADY).messages)

    async def check(view: Shown) -> None:
        ladder = view.of("ladder")
        lines = [ladder.line(position).plain for position in range(len(ladder.serials))]
        left = [int(found[1]) for found in (re.match(r"\S+ +\+(\d+) ", line) for line in lines) if found]
        # Every message from the first line to the last one is a line, or is counted.
        assert ladder.serials[-1] - ladder.serials[0] + 1 == len(lines) + sum(left)
        assert ladder.serials[-1] < total
        output = [line for line in lines if "AppendEntries prev" in line]
        await view.press("h")
        assert "messages: all" in view.panel("ladder")[0]
        lines = [ladder.line(position).plain for position in range(len(ladder.serials))]
        assert len([line for line in lines if "AppendEntries prev" in line]) > len(output)

    run_screen_test(STEADY, check)


def test_a_message_is_shown_field_by_field() -> None:
    snapshot = next(
        message for message in captures.run_file(SNAPSHOT).messages if message.type == table.INSTALL_SNAPSHOT
    )

    async def check(view: Shown) -> None:
        await view.press("f")
        await view.write("type=InstallSnapshot")
        assert "filter: type=InstallSnapshot" in view.panel("ladder")[0]
        assert len(view.panel("ladder")) == 3
        await view.press("enter")
        page = re.sub(r" +", " ", view.text)
        assert f"frame.number == {snapshot.place.frame}" in page
        for name in ("last_index", "last_term", "conf_index"):
            assert f"8 {name} {snapshot.fields[name]} " in page
        await view.press("pagedown")
        assert "1 10.77.77.1:9001 voter" in view.text
        assert "65,536 bytes" in view.text
        await view.press("escape")
        assert view.lines[1].startswith("leader")

    run_screen_test(SNAPSHOT, check)


def test_a_filter_selects_messages_and_events_by_server_term_and_text() -> None:
    async def check(view: Shown) -> None:
        await view.press("slash")
        await view.write("server=1 term=6")
        events, messages = view.panel("events")[1:], view.panel("ladder")[2:]
        assert events
        assert messages
        assert all("server 1" in line.lower() and re.search(r"term (5 to )?6", line) for line in events)
        assert all(re.search(r"\|-|<-", line) for line in messages)  # server 1 is at the left end
        await view.press("f")
        await view.write("x")  # appended to the previous filter
        assert view.panel("ladder")[2:] == []
        await view.press("f", "ctrl+u")
        await view.write("term=x")
        assert "term= requires a number" in view.text
        await view.press("escape")
        await view.press("f", "ctrl+u", "enter")
        assert len(view.panel("ladder")) > 5

    run_screen_test(KILLS, check, size=(200, 40))


def test_a_filter_error_stays_until_it_is_corrected() -> None:
    async def check(view: Shown) -> None:
        await view.press("f", *"term", "equals_sign", *"six", "enter")
        await view.end()
        assert "term= requires a number" in view.lines[-1]
        await view.press(*["backspace"] * 3, "6", "enter")
        assert "filter: term=6" in view.panel("ladder")[0]
        assert "term= requires a number" not in view.text

    run_screen_test(STEADY, check, 2)


def test_pausing_freezes_the_display_while_packets_are_still_processed() -> None:
    async def check(view: Shown) -> None:
        await view.press("p")
        before = view.lines[1:]
        await view.end()
        await view.press("h", "h")
        assert view.lines[1:] == before
        assert "PAUSED for" in view.lines[0]
        await view.press("p")
        assert "ENDED" in view.lines[0]
        assert "leader 3, term 2" in view.lines[1]

    run_screen_test(STEADY, check, 2)


def test_the_view_stays_open_after_the_capture_ends() -> None:
    async def check(view: Shown) -> None:
        assert "live" in view.lines[0]
        await view.end()
        assert "ENDED" in view.lines[0]
        assert "the capture has ended: q quits" in view.lines[-1]
        assert view.app.is_running
        await view.press("q")
        assert not view.app.is_running

    run_screen_test(STEADY, check, 2)


def test_ctrl_c_exits_the_view_while_packets_arrive() -> None:
    async def check(view: Shown) -> None:
        await view.press("ctrl+c")
        assert not view.app.is_running

    run_screen_test(STEADY, check, 2)


def test_clusters_with_the_same_ids_are_shown_one_at_a_time() -> None:
    first = list(captures.packets(SNAPSHOT))
    second = begun_at(moved(captures.packets("s5-canon-0.18.1.pcap"), ("10.77.77.", "10.88.88.")), first[0].time_ns)

    async def run() -> None:
        async with shown(by_time([*first, *second]), size=(120, 40)) as view:
            terms = set()
            for number in (1, 2):
                assert f"cluster {number} of 2: " in view.panel("cluster")[0]
                servers = "\n".join(view.panel("servers"))
                assert ("10.77." in servers) != ("10.88." in servers)
                # Both ended with an undisputed leader.
                assert "CANDIDATE" not in servers
                terms |= {int(row(view, server)[3]) for server in "123"}
                reported = [line for line in view.panel("events")[1:] if "cluster" in line]
                assert reported
                assert all(f"cluster {number}: " in line for line in reported)
                assert len(view.panel("ladder")) == view.of("ladder").size.height
                await view.press("c")
            assert "cluster 1 of 2: " in view.panel("cluster")[0]
            assert terms == {2, 6}

    asyncio.run(run())


def test_a_cluster_without_a_leader_is_named_where_another_one_is_shown() -> None:
    first = captures.packets(SNAPSHOT)
    second = begun_at(read(SITUATIONS / "quorum-lost-known-voters.pcap"), first[0].time_ns + SECOND)

    async def run() -> None:
        packets = by_time([*first, *(packet for packet in second if packet.time_ns < first[-1].time_ns)])
        async with shown(packets, len(packets) - 1) as view:
            assert "cluster 1 of 2: leader" in view.panel("cluster")[0]
            assert "c cluster" in view.lines[-1]
            assert "! cluster 2 has no leader" in view.panel("notices")[0]
            await view.press("c")
            assert "cluster 2 of 2: no leader for " in view.panel("cluster")[0]
            assert "nobody" not in "".join(view.panel("notices"))

    asyncio.run(run())


def test_drops_and_gaps_are_shown() -> None:
    packets = list(captures.packets(SNAPSHOT))
    del packets[400:403]

    async def run() -> None:
        sources = [SourceStatistics("veth-a", 880, 0), SourceStatistics("veth-b", 900, 12)]
        async with shown(packets, sources=sources) as view:
            notice = "\n".join(view.panel("notices"))
            assert "dropped packets: 12 on veth-b" in notice
            assert "gap" in notice
            assert re.search(r"last \d s ago", notice)
            assert "veth-a veth-b" in view.lines[0]

    asyncio.run(run())


def test_a_snapshot_transfer_has_a_progress_bar() -> None:
    packets = captures.packets(SNAPSHOT)
    snapshot = next(
        message for message in captures.run_file(SNAPSHOT).messages if message.type == table.INSTALL_SNAPSHOT
    )
    between = [at for at, packet in enumerate(packets) if snapshot.first.frame < packet.frame <= snapshot.place.frame]
    half = list(packets[: between[len(between) // 2]])
    # A non-Raft packet a second later advances the time.
    late = packets[-1]._replace(data=bytes(60), time_ns=half[-1].time_ns + 1_000_000_000, frame=len(half) + 1)

    async def run() -> None:
        async with shown([*half, late, late], len(half) + 1) as view:
            (line,) = view.panel("incoming")
            assert re.match(r"InstallSnapshot 3 > 1 \[#+\.+\] +\d+% of 64 KiB", line)

    asyncio.run(run())


@pytest.mark.parametrize("file", ["s6-canon-0.18.1.pcap", *(["s7-canon-0.18.1-pv.pcap", MIDWAY] if EVERY else [])])
def test_everything_fits_into_80_columns_and_24_lines(file: str) -> None:
    async def check(view: Shown) -> None:
        lines = view.lines
        assert len(lines) == 24
        assert all(len(line) <= 80 for line in lines)
        assert lines[-1].startswith(" the capture has ended: q quits")
        text = view.text
        for server in view.panel("servers"):
            assert server.rstrip() in text
        assert len(view.panel("events")) >= 3
        assert len(view.panel("ladder")) >= 4
        for name in ("events", "ladder", "notices", "leaders", "servers"):
            widget = view.app.query_one(f"#{name}")
            assert widget.size.height >= len(view.panel(name))
            assert widget.region.bottom <= 23

    run_screen_test(file, check)


def test_encrypted_traffic_gets_a_hint() -> None:
    async def check(view: Shown) -> None:
        assert "(estimated)" in view.panel("cluster")[0]
        assert "use --process or --tls-keys" in view.text

    run_screen_test("tls13-cowsql-0.22.1.pcap", check, 3)


def test_a_terminal_that_becomes_too_small_says_what_is_needed() -> None:
    async def check(view: Shown) -> None:
        await view.pilot.resize_terminal(70, 20)
        await view.drawn()
        assert "needs 80x24, and this terminal has 70x20" in view.text
        await view.pilot.resize_terminal(80, 24)
        await view.drawn()
        assert view.lines[1].startswith("leader 2, term 8")

    run_screen_test(KILLS, check)


def test_lists_can_be_navigated_and_an_event_opened() -> None:
    async def check(view: Shown) -> None:
        await view.press("tab" if view.of("ladder").has_focus else "shift+tab")
        assert view.of("events").has_focus
        assert view.panel("events")[0].startswith(">>")
        await view.press("home", "down", "enter")
        first = view.of("events").line(1).plain
        assert first.split(" ", 1)[1].rstrip(">")[:40] in view.text.replace("\n", " ")
        assert "frame.number == " in view.text
        await view.press("escape", "escape")
        assert view.of("events").selected is None

    run_screen_test(KILLS, check)
