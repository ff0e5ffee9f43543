"""The cached report of each real run, together with the servers' logs from that run."""

from __future__ import annotations

from functools import cache, cached_property
from typing import TYPE_CHECKING, Any

from raft_dissect.dissection import Dissection
from raft_dissect.results.builder import ReportBuilder
from raft_dissect.values import Message
from tests.support.captures import RUNS, block, run_of, truth
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report import Report
    from raft_dissect.values import Packet, Place
    from raft_dissect.values.batches import PacketBlock

COMPLETE = sorted(
    run for run in RUNS if (PCAPS / f"{run}.pcap").exists() and not run.startswith("tls") and "snaplen" not in run
)
"""Runs whose main capture is complete, untruncated and unencrypted."""

Log = dict[str, Any]


class Run:
    """A capture, the report of it, and what its servers logged with server numbers replaced by Raft ids."""

    def __init__(self, name: str, files: tuple[str, ...]) -> None:
        self.name = name
        self.truth = truth(name)
        nodes = {int(number): int(number) for number in self.truth["nodes"]}
        self.ids = {int(number): id_ for number, id_ in self.truth.get("raft_ids", nodes).items()}
        dissection = Dissection([str(PCAPS / file) for file in files])
        builder = ReportBuilder()
        self.messages: list[Message] = []
        for batch in dissection.batches():
            builder.feed(batch)
            self.messages += [event for event in batch if isinstance(event, Message)]
        self.report: Report = builder.report(dissection)

    @property
    def facts(self) -> ClusterFacts:
        (facts,) = self.report.clusters
        return facts

    def logged(self, key: str) -> list[Log]:
        """Records of the log with `id`, the Raft id of the server that logged them."""
        return [{**record, "server": self.ids[record["node"]]} for record in self.truth.get(key, [])]

    @cached_property
    def leaders(self) -> dict[tuple[int, ServerName], float]:
        """When each (term, server) began to lead."""
        return {
            (int(term), self.ids[record["node"]]): record["t"]
            for term, records in self.truth["leaders_by_term"].items()
            for record in records
        }

    @cached_property
    def terms(self) -> set[tuple[ServerName, int]]:
        """Every (server, term) that a server was in."""
        starts = [record for record in self.logged("state_changes") if record["why"] == "start"]
        logged = {(record["server"], record["term"]) for record in (*starts, *self.logged("term_changes"))}
        return logged | {(server, term) for term, server in self.leaders}

    @cached_property
    def carried(self) -> dict[tuple[ServerName, int], Place]:
        """The first packet in which each server sends each term, excluding pre-votes."""
        first: dict[tuple[ServerName, int], Place] = {}
        for message in self.messages:
            assert message.stream.handshake is not None
            if not message.fields.get("pre_vote"):
                key = (message.stream.handshake.id, message.fields["term"])
                first[key] = min(message.place, first.get(key, message.place))
        return first

    def at(self, host: str, port: int) -> ServerName | None:
        """The server that packets to a host and port reach."""
        nodes = self.truth["nodes"]
        hosts = self.truth.get("ips") or {number: address.rpartition(":")[0] for number, address in nodes.items()}
        there = [number for number, own in hosts.items() if own == host]
        if len(there) > 1:
            there = [number for number in there if nodes[number].endswith(f":{port}")]
        return self.ids[int(there[0])] if there else None

    def ends(self) -> list[tuple[float, ServerName]]:
        """When servers were killed, aborted or exited."""
        killed = [e for e in self.truth["orchestrator_events"] if e["what"] in ("kill", "node_exited_early")]
        return [(e["t"], self.ids[e["node"]]) for e in killed] + [(e["t"], e["server"]) for e in self.logged("exits")]


@cache
def load(*files: str) -> Run:
    """The run to which these files belong, with the report for these files."""
    return Run(run_of(files[0]), files)


def facts_of(file: str) -> ClusterFacts:
    """The facts of the only cluster in a capture."""
    return load(file).facts


class InBlocks:
    """Packets in blocks, as from a capture file, which is three times as fast as one by one."""

    def __init__(self, packets: Sequence[Packet]) -> None:
        self._packets = packets

    def blocks(self) -> Iterator[PacketBlock]:
        for begin in range(0, len(self._packets), 1000):
            yield block(self._packets[begin : begin + 1000])

    def close(self) -> None:
        pass
