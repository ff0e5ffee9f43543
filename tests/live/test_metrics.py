"""The metrics that Prometheus scrapes during real captures match the servers' logs."""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.api import audit, events
from raft_dissect.audit import RULES
from raft_dissect.capture.interfaces import SourceStatistics
from raft_dissect.dissection import Dissection
from raft_dissect.events import KINDS, ClusterEvent
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import MetricsView
from raft_dissect.live.metrics.counts import EventCounts
from raft_dissect.live.metrics.known import GONE_NS, MAX_CLUSTERS, MAX_SERVERS
from raft_dissect.live.metrics.table import BUCKETS
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build.clients import LOCKED
from tests.support.build.relocated import begun_at, moved
from tests.support.build.transformations import numbered, tcp_of
from tests.support.drive.command import run
from tests.support.drive.scrapes import (
    ANYWHERE,
    FILES,
    Scrape,
    Scraper,
    Series,
    cluster,
    of_file,
    scraped,
    server,
    snapshot,
)
from tests.support.effort import EVERY
from tests.support.paths import PCAPS, SITUATIONS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Message

MIDWAY = "s1-mid-cowsql-0.22.1.mid.pcap"
SECOND = 1_000_000_000


@pytest.fixture
def view() -> Iterator[MetricsView]:
    with MetricsView(ANYWHERE) as metrics:
        yield metrics


# Agreement with the servers' logs


@pytest.mark.parametrize("file", FILES)
def test_elections_and_leaders_are_those_that_the_servers_logged(file: str) -> None:
    truth, found = captures.truth(captures.run_of(file)), of_file(file)
    asked = Counter("pre_vote" if prevote else "vote" for _, _, prevote in asked_for_votes(truth))
    assert found.get("raft_dissect_elections_total", cluster="1") == {(kind,): asked[kind] for kind in VOTES}
    led = sum(map(len, truth["leaders_by_term"].values()))
    assert found.one("raft_dissect_leaderships_total", cluster="1") == led
    assert found.one("raft_dissect_elections_ended_total", cluster="1", kind="vote", outcome="won") == led
    assert found.one("raft_dissect_cluster_term", cluster="1") == truth["max_term"]


VOTES = ("vote", "pre_vote")


def asked_for_votes(truth: dict[str, Any]) -> set[tuple[int, int, int]]:
    return {(item["node"], item["term"], item["prevote"]) for item in truth["request_votes_sent"]}


@pytest.mark.parametrize("file", ["s4-64k-canon-0.18.1.pcap", "s3-cowsql-0.22.1.pcap"])
def test_rejections_are_those_that_the_servers_logged(file: str) -> None:
    truth, found = captures.truth(captures.run_of(file)), of_file(file)
    assert found.sum("raft_dissect_rejections_total", kind="append_entries") == truth["n_rejections_sent"]
    refused = sum(not item["granted"] for item in truth["vote_results_sent"])
    assert found.sum("raft_dissect_rejections_total", kind="request_vote") == refused


@pytest.mark.parametrize("file", FILES)
def test_messages_are_those_on_the_wire(file: str) -> None:
    wire, found = captures.truth(captures.run_of(file))["wire"][file], of_file(file)
    sent = {
        (message, receiver, sender): number
        for direction, messages in wire["messages_per_direction"].items()
        for sender, receiver in [direction.split("->")]
        for message, number in messages.items()
    }
    assert found.get("raft_dissect_messages_total", cluster="1") == sent
    assert found.one("raft_dissect_packets_total") == len(captures.packets(file))


def test_snapshots_are_those_that_the_servers_logged() -> None:
    run = "s4-64k-canon-0.18.1"
    received, found = captures.truth(run)["install_snapshot_received"], of_file(f"{run}.pcap")
    assert found.one("raft_dissect_snapshots_total") == len(received)
    assert found.one("raft_dissect_snapshot_bytes_total") == sum(record["data"] for record in received)
    outcomes = found.get("raft_dissect_snapshots_ended_total", cluster="1")
    assert outcomes == {
        (item,): item == "installed" for item in ("installed", "already_had", "refused", "cut", "unanswered")
    }


def test_final_server_states_match_the_logs() -> None:
    run = "s5-canon-0.18.1"
    found = of_file(f"{run}.pcap")
    (last, *_) = captures.truth(run)["leaders_by_term"]["6"]
    for exit_ in captures.truth(run)["exits"]:
        name = str(exit_["node"])
        assert found.one("raft_dissect_server_term", server=name) == 6
        assert found.one("raft_dissect_server_last_index", server=name) == exit_["last_index"]
        leads = exit_["node"] == last["node"]
        if not leads:  # the leader's last commit is not announced to the followers
            assert found.one("raft_dissect_server_commit_index", server=name) == exit_["commit"]
        shown = {
            state
            for (state,), value in found.get("raft_dissect_server_state", server=name, cluster="1").items()
            if value
        }
        assert shown == {"leader" if leads else "follower"}


def test_a_server_that_is_down_lags_behind_the_present_leader() -> None:
    """Server 1 is killed with 303 entries; a later leader's log ends at 360."""
    found = of_file("lo-cowsql-0.22.1.pcap")
    assert [exit_["last_index"] for exit_ in captures.truth("lo-cowsql-0.22.1")["exits"]] == [360, 360]
    assert found.get("raft_dissect_server_lag_entries", cluster="1") == {("1",): 360 - 303, ("2",): 0}


@pytest.mark.parametrize(
    ("name", "voters", "up", "may_fail"),
    [("commit-time-healthy", 3, 3, 1), ("handover", 3, 2, 0), ("quorum-lost-known-voters", 3, 1, 0)],
)
def test_voters_up_and_fault_tolerance_follow_the_failures(name: str, voters: int, up: int, may_fail: int) -> None:
    found = scraped(SITUATIONS / f"{name}.pcap")
    shown = [found.one(f"raft_dissect_cluster_{each}") for each in ("voters", "voters_up", "may_fail")]
    assert shown == [voters, up, may_fail]


def test_voters_that_the_capture_does_not_show_are_not_counted() -> None:
    """The capture is from a follower, which does not see the other follower."""
    found = scraped(SITUATIONS / "cable-pulled.pcap")
    assert found.get("raft_dissect_cluster_has_leader") == {("1",): 1}
    assert not found.get("raft_dissect_cluster_may_fail")


def test_an_unseen_server_has_no_state_without_a_leader() -> None:
    """Server 4 is in the configuration but sends nothing; later the others stop as well."""
    packets = [
        packet for packet in captures.packets("s6-canon-0.18.1.pcap") if bytes([10, 77, 77, 4]) not in packet.data[:40]
    ]
    known = packets[: next(at for at, item in enumerate(packets) if item.time_ns - packets[0].time_ns > 2 * SECOND)]
    non_raft = known[-1]._replace(data=bytes(60), time_ns=known[-1].time_ns + 5 * SECOND)
    found = scraped(numbered([*known, non_raft]))
    assert not any(found.get("raft_dissect_cluster_has_leader").values())
    assert found.one("raft_dissect_server_info", server="4", role="spare") == 1
    states = found.get("raft_dissect_server_state", cluster="1")
    assert {item for item, value in states.items() if value} == {(server, "unknown") for server in "1234"}


@pytest.mark.parametrize("file", FILES)
def test_findings_and_events_are_those_of_the_commands(file: str) -> None:
    found = of_file(file)
    judged = Counter((finding.rule.id, finding.verdict) for finding in audit(PCAPS / file).findings)
    assert +Counter(found.get("raft_dissect_audit_findings_total")) == judged
    events = Counter(event.kind for event in emitted(file))
    assert found.get("raft_dissect_events_total") == {(kind,): events[kind] for kind in KINDS}


def test_disabled_rules_have_no_series() -> None:
    found = scraped(captures.packets("noise-canon-0.18.1.pcap")[:100], rules_off=["EL-01"])
    rules = {rule for rule, _ in found.get("raft_dissect_audit_findings_total")}
    assert rules == {rule.id for rule in RULES} - {"EL-01"}


# Times


def requests_and_answers(file: str) -> dict[tuple[str, str], list[tuple[Message, Message]]]:
    """The response times by leader and follower host, assuming that every AppendEntries is answered in order."""
    requests: dict[tuple[str, str], list[Message]] = {}
    answers: dict[tuple[str, str], list[Message]] = {}
    for message in captures.run_file(file).messages:
        ends = message.stream.source.host, message.stream.destination.host
        if message.type == table.APPEND_ENTRIES:
            requests.setdefault(ends, []).append(message)
        elif message.type == table.APPEND_ENTRIES_RESULT:
            answers.setdefault((ends[1], ends[0]), []).append(message)
    return {ends: list(zip(found, answers[ends], strict=True)) for ends, found in requests.items()}


def near(bounds: tuple[float, ...], counts: list[float], exact: list[float]) -> bool:
    """Whether the bucket counts match the exact values, with a tolerance of 2 %."""
    return all(
        sum(item <= 0.98 * bound for item in exact) <= count <= sum(0.98 * item <= bound for item in exact)
        for bound, count in zip(bounds, counts, strict=True)
    )


def buckets(found: Scrape, name: str, **labels: str) -> list[float]:
    """The bucket counts in order, without +Inf."""
    by_bound = {float(bound): count for (bound,), count in found.get(f"{name}_bucket", **labels).items()}
    assert by_bound.pop(float("inf")) == found.one(f"{name}_count", **labels)
    return [by_bound[bound] for bound in BUCKETS]


def test_response_times_match_the_packets() -> None:
    file, name = "noise-canon-0.18.1.pcap", "raft_dissect_acknowledge_seconds"
    found = of_file(file)
    pairs = requests_and_answers(file)
    assert set(pairs) == {("10.77.77.3", "10.77.77.1"), ("10.77.77.3", "10.77.77.2")}
    for (_, follower), answered in pairs.items():
        labels = {"cluster": "1", "leader": "3", "follower": follower[-1]}
        exact = [(answer.first.time_ns - request.place.time_ns) / 1e9 for request, answer in answered]
        assert found.one(f"{name}_count", **labels) == len(exact)
        assert near(BUCKETS, buckets(found, name, **labels), exact)
        assert found.one(f"{name}_sum", **labels) == pytest.approx(sum(exact), rel=0.02)


def test_every_answered_request_is_in_the_histogram() -> None:
    received = captures.truth("s5-canon-0.18.1")["message_totals"]["AppendEntriesResult"]["received"]
    found = of_file("s5-canon-0.18.1.pcap")
    assert found.sum("raft_dissect_acknowledge_seconds_count") == received


def test_every_entry_that_is_committed_is_in_the_histogram() -> None:
    """The first entry is the bootstrap configuration, and the last one is sent but never committed."""
    file = "noise-canon-0.18.1.pcap"
    indexes = {
        message.fields["prev_log_index"] + 1 + number
        for message in captures.run_file(file).messages
        if message.type == table.APPEND_ENTRIES
        for number in range(len(message.entries))
    }
    assert indexes == set(range(2, 54))
    found = of_file(file)
    assert found.get("raft_dissect_commit_seconds_count") == {("1", "3"): len(indexes) - 1}


def last_requests(file: str) -> dict[str, int]:
    """When each follower was last sent AppendEntries, by its id, which is the last digit of its address."""
    return {
        message.stream.destination.host[-1]: message.place.time_ns
        for message in captures.run_file(file).messages
        if message.type == table.APPEND_ENTRIES
    }


def test_heartbeat_ages_of_a_file_stop_at_its_end() -> None:
    file = "noise-canon-0.18.1.pcap"
    found = of_file(file)
    end_ns, sent = captures.packets(file)[-1].time_ns, last_requests(file)
    ages = {(follower,): (end_ns - time_ns) / 1e9 for follower, time_ns in sent.items()}
    ages["3",] = (end_ns - max(sent.values())) / 1e9
    assert found.get("raft_dissect_server_heartbeat_age_seconds", cluster="1") == pytest.approx(ages)
    assert found.one("raft_dissect_late_seconds") == 0


def test_heartbeat_ages_grow_while_an_interface_is_idle() -> None:
    file = "noise-canon-0.18.1.pcap"
    end_ns = captures.packets(file)[-1].time_ns
    found = scraped(PCAPS / file, clock=lambda: end_ns + 5 * SECOND)
    sent = last_requests(file)
    age = (end_ns + 5 * SECOND - sent["1"]) / 1e9
    assert found.one("raft_dissect_server_heartbeat_age_seconds", server="1") == pytest.approx(age)
    assert found.one("raft_dissect_server_seen_age_seconds", server="1") > 5
    assert found.one("raft_dissect_late_seconds") == pytest.approx(5)
    assert found.one("raft_dissect_last_update_timestamp_seconds") == pytest.approx(end_ns / 1e9)


# While the loop runs


@lru_cache
def scrapes(file: str) -> list[Scrape]:
    """The metrics at every 600 ms of a capture."""
    with MetricsView(ANYWHERE) as view:
        scraper = Scraper(view, every=6)
        Loop(Dissection(PCAPS / file), [view, scraper]).run()
    assert len(scraper.scrapes) > 10
    return scraper.scrapes


@pytest.mark.parametrize("file", [MIDWAY, *(["s2-cowsql-0.22.1.pcap", "s4-64k-canon-0.9.0.pcap"] if EVERY else [])])
def test_counters_never_decrease(file: str) -> None:
    before: dict[Series, float] = {}
    for scrape in scrapes(file):
        counters = {
            (sample.name, frozenset(sample.labels.items())): sample.value
            for family in scrape.families.values()
            if family.type in ("counter", "histogram")
            for sample in family.samples
        }
        assert all(value >= before.get(series, 0) for series, value in counters.items())
        before |= counters


def test_the_first_election_shows_as_an_increase(view: MetricsView) -> None:
    """Prometheus sees no increase in a counter that starts at 1."""
    view.tick(snapshot(cluster(server(1))))
    found = Scrape(view)
    for name in ("elections", "elections_ended", "leaderships", "rejections", "snapshots", "snapshots_ended"):
        values = found.get(f"raft_dissect_{name}_total")
        assert values
        assert not any(values.values())


def test_a_server_is_shown_by_its_host_until_its_id_is_known() -> None:
    names = [{name for _, name in scrape.get("raft_dissect_server_term")} for scrape in scrapes(MIDWAY)]
    assert {"10.77.77.1", "10.77.77.2", "10.77.77.3"} in names
    assert names[-1] == {"1", "2", "3"}


def test_the_endpoint_serves_before_the_first_packet(view: MetricsView) -> None:
    found = Scrape(view)
    assert found.one("raft_dissect_capturing") == 1
    assert found.one("raft_dissect_packets_total") == 0
    assert not found.get("raft_dissect_last_update_timestamp_seconds")


def test_the_capturing_gauge_drops_to_zero_at_the_end(view: MetricsView) -> None:
    view.tick(snapshot())
    assert Scrape(view).one("raft_dissect_capturing") == 1
    view.finish(snapshot())
    assert Scrape(view).one("raft_dissect_capturing") == 0


# Limits


def test_two_clusters_with_the_same_ids_are_distinguished() -> None:
    one, other = captures.packets("lo-cowsql-0.22.1.pcap"), captures.packets("s4-64k-canon-0.18.1.pcap")
    later = begun_at(moved(other, ("10.77.77.", "10.88.88.")), one[-1].time_ns + SECOND)
    found = scraped(numbered([*one, *later]))
    first, second = (captures.truth(run) for run in ("lo-cowsql-0.22.1", "s4-64k-canon-0.18.1"))
    assert found.get("raft_dissect_elections_total", kind="vote") == {
        (number,): sum(not prevote for _, _, prevote in asked_for_votes(truth))
        for number, truth in (("1", first), ("2", second))
    }
    assert found.get("raft_dissect_cluster_term") == {("1",): first["max_term"], ("2",): second["max_term"]}
    assert found.one("raft_dissect_clusters") == 2


def test_servers_that_have_left_are_dropped_after_ten_minutes() -> None:
    one, other = captures.packets("noise-canon-0.18.1.pcap"), captures.packets("s4-64k-canon-0.18.1.pcap")
    later = begun_at(moved(other, ("10.77.77.", "10.88.88.")), one[-1].time_ns + GONE_NS)
    found = scraped(numbered([*one, *later]))
    assert set(found.get("raft_dissect_server_term")) == {("2", "1"), ("2", "2"), ("2", "3")}
    assert not found.get("raft_dissect_messages_total", cluster="1")
    assert not found.get("raft_dissect_acknowledge_seconds_count", cluster="1")
    assert not found.get("raft_dissect_commit_seconds_count", cluster="1")
    assert found.one("raft_dissect_cluster_servers", cluster="1") == 3


def test_a_server_of_the_configuration_is_never_dropped(view: MetricsView) -> None:
    gone = server(1, role="voter", seen_ns=1, term=2)
    view.tick(snapshot(cluster(gone, server(2, seen_ns=1, term=2)), now_ns=2 * GONE_NS))
    assert Scrape(view).get("raft_dissect_server_term") == {("1", "1"): 2}


def test_too_many_servers_and_clusters_are_counted_and_not_shown(view: MetricsView) -> None:
    unidentified = [server(f"10.1.1.1:{port} (sender)", seen_ns=port, term=1) for port in range(1, 2000)]
    members = [server(number, role="voter", term=1) for number in range(3)]
    known = [server(3, seen_ns=0, term=1)]
    more = [cluster(server(1), number=number) for number in range(1, 100)]
    view.tick(snapshot(cluster(*unidentified, *members, *known), *more, now_ns=2000))
    found = Scrape(view)
    names = {name for _, name in found.get("raft_dissect_server_term")}
    assert len(names) == MAX_SERVERS
    assert {"0", "1", "2", "3", "10.1.1.1:1999 (sender)"} <= names
    assert found.one("raft_dissect_cluster_servers", cluster="1") == 2003
    assert len(found.get("raft_dissect_cluster_servers")) == MAX_CLUSTERS
    assert found.one("raft_dissect_clusters") == 100


def test_counts_are_added_when_clusters_are_merged() -> None:
    """The first two of three clusters are merged, so the third becomes the second."""
    counts = EventCounts()
    apart = [cluster(server(number), number=number) for number in range(3)]
    counts.note(snapshot_begun(number) for number in range(3))
    counts.note([snapshot_begun(2)])
    counts.present(apart)
    counts.note([snapshot_begun(1)])
    found = counts.present([cluster(server(0), server(1), parts=(0, 1)), cluster(server(2), number=1, parts=(2,))])
    assert {number: times for (_, number, _), times in found.items()} == {0: 2, 1: 3}


@lru_cache
def emitted(file: str) -> list[ClusterEvent]:
    return list(events(PCAPS / file))


def snapshot_begun(number: int) -> ClusterEvent:
    (found,) = (event for event in emitted("s4-64k-canon-0.18.1.pcap") if event.kind == "snapshot_begun")
    return found._replace(cluster=number)


def test_text_from_the_wire_is_harmless(view: MetricsView) -> None:
    address = 'a"b\\\n\x1b[2J\u202e' + "x" * 1000
    view.tick(snapshot(cluster(server(1, address=address)), sources=(SourceStatistics('e"\n\x1b0', 1, 0),)))
    found = Scrape(view)
    (labels,) = found.get("raft_dissect_server_info", cluster="1")
    assert labels[0].startswith('a"b\\\\n\\x1b[2J\\u202e'), labels
    assert len(labels[0]) == 200
    assert found.one("raft_dissect_received_packets_total", interface='e"\\n\\x1b0') == 1


# The capture itself


def test_kernel_drops_are_counted_per_interface(view: MetricsView) -> None:
    sources = (SourceStatistics("eth0", 1000, 7), SourceStatistics("eth1", 20, 0))
    view.tick(snapshot(sources=sources, packets=1020, bytes=99))
    found = Scrape(view)
    assert found.get("raft_dissect_received_packets_total") == {("eth0",): 1000, ("eth1",): 20}
    assert found.get("raft_dissect_dropped_packets_total") == {("eth0",): 7, ("eth1",): 0}
    assert (found.one("raft_dissect_packets_total"), found.one("raft_dissect_packet_bytes_total")) == (1020, 99)


def test_a_packet_that_is_missing_is_a_gap() -> None:
    """One AppendEntries is taken out, in the middle of its stream."""
    file = "noise-canon-0.18.1.pcap"
    sent = [message for message in captures.run_file(file).messages if message.type == table.APPEND_ENTRIES]
    lost = sent[len(sent) // 2].place.frame
    there = captures.packets(file)
    segment = tcp_of(there[lost - 1])
    assert segment is not None
    found = scraped([packet for packet in there if packet.frame != lost])
    assert found.one("raft_dissect_gaps_total") == 1
    assert of_file(file).one("raft_dissect_gaps_total") == 0


def test_statements_of_clients_are_those_of_sql() -> None:
    """The capture has two clients, one of which found the database locked once."""
    with MetricsView(ANYWHERE) as metrics:
        Loop(Dissection(LOCKED, digest_data=True, clients=True), [metrics]).run()
        found = Scrape(metrics)
    records = run("sql", "--json", LOCKED).records
    assert found.one("raft_dissect_statements_total", outcome="done") == len(records) - 1
    assert found.one("raft_dissect_statements_total", outcome="locked") == 1
    assert found.one("raft_dissect_change_bytes_total") == sum(record["bytes"] or 0 for record in records)
    parts = ("execution", "followers", "leader")
    waited = sum(found.one("raft_dissect_change_wait_seconds_sum", part=part) for part in parts)
    assert waited == pytest.approx(sum(record["seconds"] for record in records if record["bytes"]), rel=0.01)
