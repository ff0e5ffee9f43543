"""The SQL page of the full-screen view: expensive statements, lock holders and missing data."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Any

from raft_dissect.clients.locks import Conflict, Holder
from raft_dissect.live.screen.clients_page import client_lines
from raft_dissect.live.screen.picture import ClientsPicture
from raft_dissect.report.times import Clock
from raft_dissect.values import Endpoint, Place, Stream
from tests.support import captures
from tests.support.build.clients import CLIENTS, LOCKED, LOST, LXD
from tests.support.build.transformations import by_time
from tests.support.drive.screens import Shown, shown, within

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from raft_dissect.values import Packet

SECOND = 1_000_000_000


def run_screen_test(check: Callable[[Shown], Coroutine[Any, Any, None]], *source: Any) -> None:
    async def run() -> None:
        async with shown(*source) as view:
            await view.press("s")
            await check(view)

    asyncio.run(run())


def drawn(clients: ClientsPicture, now_ns: int = 0) -> str:
    return "\n".join(line.plain for line in client_lines(clients, now_ns, Clock(), 80, 22))


def test_statements_and_lock_holders_fit_the_smallest_terminal() -> None:
    """One client inserts 21 rows, the last in a transaction that blocks the other's UPDATE for 15.3 ms.

    According to tshark, that is the time from the INSERT in packet 244 to the response to its COMMIT.
    """

    async def check(view: Shown) -> None:
        lines = [" ".join(line.split()) for line in view.lines]
        assert len(lines) == 24
        assert lines[1].startswith("-- 26 statements, 124 ms in total, 1 failed")
        assert re.fullmatch(r"21 107 ms .* 0 0 21 85 KiB INSERT INTO t VALUES \(\?\)", lines[3])
        assert "-- 1 statement found the database locked" in view.text
        assert "20:44:30 1 test.db 10.77.0.254:40826 15.3 ms INSERT INTO t VALUES (?)" in lines
        await view.press("escape")
        assert "messages:" in view.text

    run_screen_test(check, LOCKED)


def test_no_value_is_shown() -> None:
    async def check(view: Shown) -> None:
        await view.press("enter")
        assert "UPDATE t SET a=coalesce(a,?)" in view.text
        assert "CANARY" not in view.text

    run_screen_test(check, str(CLIENTS / "double-quotes.pcap.xz"))


def test_a_lock_wait_is_shown_with_its_holder() -> None:
    async def check(view: Shown) -> None:
        text = " ".join(view.text.split())
        assert "1.53 s waiting for the write lock" in text
        assert "127.0.0.99:52857 1.53 s INSERT INTO t" in text

    run_screen_test(check, str(CLIENTS / "waits-for-lock.pcap.xz"))


def test_long_statements_are_shown_in_full_on_request() -> None:
    whole = "SELECT node_id, cluster_groups.name FROM nodes_cluster_groups JOIN cluster_groups"

    async def check(view: Shown) -> None:
        assert "SELECT ... FROM nodes_cluster" in view.text
        assert re.search(r"and \d+ others with less total time", view.text)
        await view.press("enter")
        assert whole in " ".join(view.text.split())

    run_screen_test(check, LXD)


def test_the_counts_can_be_reset() -> None:
    """The capture has 297 statements in 23 seconds."""
    packets = captures.packets(LXD)

    async def check(view: Shown) -> None:
        before = int(view.lines[1].split()[1])
        await view.press("r")
        await view.end()
        await asyncio.sleep(0.5)
        found = re.match(r"-- (\d+) statements, .* since 08:3", view.lines[1])
        assert found is not None
        assert 0 < int(found[1]) <= 297 - before

    run_screen_test(check, packets, within(packets, 15))


def elsewhere(file: str, start_ns: int) -> list[Packet]:
    """A capture on another network and at another time."""
    packets = captures.packets(file)
    return [
        packet._replace(
            data=packet.data.replace(bytes([10, 77, 0]), bytes([10, 78, 0])).replace(b"10.77.0.", b"10.78.0."),
            time_ns=packet.time_ns - packets[0].time_ns + start_ns,
        )
        for packet in packets
    ]


def test_clusters_have_pages_of_their_own() -> None:
    """In one cluster a client moves to a new leader after a partition; both servers count for that cluster."""
    packets = captures.packets(LOCKED)
    both = by_time([*packets, *elsewhere(LOST, packets[0].time_ns)])

    async def check(view: Shown) -> None:
        first = view.text
        await view.press("c")
        await asyncio.sleep(0.5)
        lost, locked = sorted((first, view.text), key=lambda text: "UPDATE t" in text)
        assert re.search(r"-- cluster \d of 2: 3 statements, 569 ms in total, 1 failed", lost)
        assert "CREATE TABLE t (name TEXT)" in lost
        assert "found the database locked" not in lost
        assert re.search(r"-- cluster \d of 2: 26 statements, 124 ms in total, 1 failed", locked)
        assert "(name TEXT)" not in locked
        assert "not shown" not in first + view.text

    run_screen_test(check, both)


def test_statements_of_no_known_cluster_are_counted_beside_the_others() -> None:
    """LXD alone has no Raft in its capture, and 297 statements."""
    packets = captures.packets(LOCKED)
    start_ns = packets[0].time_ns
    both = by_time([*packets, *elsewhere(LOST, start_ns), *elsewhere(LXD, start_ns)])

    async def check(view: Shown) -> None:
        assert re.search(r"cluster 1 of 2: \d+ statements", view.text)
        assert "297 statements sent to servers of an unknown cluster" in view.text

    run_screen_test(check, both)


def test_an_empty_page_explains_why() -> None:
    text = " ".join(drawn(ClientsPicture(gaps=2)).split())
    assert text.startswith("2 gaps in client traffic: statements may be missing No SQL statements")
    assert "capture on its host" in text
    assert drawn(ClientsPicture(since_ns=3 * SECOND)) == "No statements since 00:00:03"


def test_an_uncertain_lock_holder_is_marked() -> None:
    client = Stream(0, Endpoint("10.0.0.1", 4000), Endpoint("10.0.0.2", 9000))
    holder = Holder(client, Place(SECOND, 1), None, None, "UPDATE t SET a = ?", None)
    conflicts = Conflict(holder, "db", Place(2 * SECOND, 2), 3), Conflict(None, None, Place(SECOND, 1), 1)
    lines = drawn(ClientsPicture(statements=9, conflicts=conflicts), 4 * SECOND).splitlines()
    known, unknown = (" ".join(line.split()) for line in lines[-2:])
    assert known == "00:00:02 3 db 10.0.0.1:4000 ? 3 s so far UPDATE t SET a = ?"
    assert unknown == "00:00:01 1 ? not seen ? ?"
