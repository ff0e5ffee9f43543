"""Seeded random secrets are put wherever one can go, and appear in no anonymized capture and no output."""

from __future__ import annotations

import asyncio
import io
import random
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

import pytest

from raft_dissect import Dissection, analyze, records
from raft_dissect.commands.exits import DAMAGED, MISSING, USAGE
from raft_dissect.live.lines import JsonLines, TextLines
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import MetricsView
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from tests.support.build import canary_clients, canary_packets, canary_sql
from tests.support.build.canaries import Canaries
from tests.support.build.capture_files import pcap, read
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, record, record_file, stored_bytes
from tests.support.drive.scrapes import ANYWHERE, Scrape
from tests.support.drive.screens import shown
from tests.support.effort import EVERY
from tests.support.rig import DqliteCluster
from tests.support.rig.dqlite_client import DqliteError
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.values import Packet

COMMANDS = (
    "report --full --html {0}/report.html --trace {0}/trace.json --csv {0}/csv",
    "report --json",
    "health",
    "health --json",
    "health --nagios",
    "health --each --csv",
    "health --each --json",
    "audit --sarif {0}/audit.sarif --junit {0}/audit.xml --trace {0}/states.json",
    "audit --json",
    "audit --each",
    "audit --each --json",
    "events",
    "events --json",
    "events --csv",
    "messages",
    "messages --json --hash",
    "messages --csv",
    "ladder --all",
    "ladder --mermaid",
    "databases",
    "databases --json",
    "sql",
    "sql --json",
    "sql --csv",
    "sql --top",
    "sql --top --json",
)
"""Every command that reads a capture, with every format that it writes; `{0}` is a folder."""
DAMAGES = ("late start", "loss", "reordering", "snaplen")
IN_HEADERS = {
    *("multicast MAC", "destination options", "VXLAN header", "Geneve VNI", "Geneve option", "GRE checksum and key"),
    *("MD5 signature", "Fast Open cookie", "timestamps of a wrong length", "after the end of options"),
    *("TLS random", "server name", "reserved field", "unknown flags"),
}
"""Places in the headers of the network, of TLS and of Raft, which hold no content, and which the recorder keeps."""
SEEDS = range(8 if EVERY else 1)


class Planted(NamedTuple):
    file: Path
    secret: Canaries
    seed: int


def record_real_nodes(file: Path, secret: Canaries) -> None:
    """Two nodes replicate the statements, and a third joins late enough to need a snapshot."""
    with DqliteCluster(threshold=8, trailing=8) as cluster, cluster.network.capture(file):
        leader = cluster.start(2)
        database = secret.name("database name")
        with cluster.connect(leader) as client:
            client.open(database)
            for sql, parameters in canary_sql.writes(secret):
                client.execute(sql, *parameters)
            for sql, parameters in canary_sql.queries(secret):
                client.query(sql, *parameters)
            for sql, parameters in canary_sql.failures(secret):
                with suppress(DqliteError):
                    client.execute(sql, *parameters)
            client.nodes()
            client.dump(database)
        wait_for("a snapshot", lambda: any((cluster.folder / str(leader) / "data").glob("snapshot-*.meta")))
        cluster.add(3)
        for host in (1, 2, 3):
            secret.address("node", cluster.network.ip(host))


@pytest.fixture(
    scope="module",
    params=[
        pytest.param((source, seed), id=f"{source}-{seed}", marks=[pytest.mark.xdist_group(source), *marks])
        for source, marks in (("constructed", []), ("real", [needs_clusters()]))
        for seed in SEEDS
    ],
)
def planted(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Planted:
    source, seed = request.param
    file, secret = tmp_path_factory.mktemp("canaries") / "capture", Canaries(seed)
    if source == "real":
        record_real_nodes(file, secret)
    else:
        file.write_bytes(canary_packets.pcapng(secret))
    return Planted(file, secret, seed)


def anonymized(file: Path, folder: Path) -> Path:
    out = folder / "anonymized.pcapng"
    out.unlink(missing_ok=True)
    done = run("anonymize", str(file), str(out))
    assert (done.code, done.err) == (0, "")
    return out


def leaks(secret: Canaries, file: Path, folder: Path) -> list[str]:
    """Random pseudonyms can spell a secret of four bytes by chance, but not in two runs."""
    first = secret.found(anonymized(file, folder).read_bytes())
    return first and [place for place in secret.found(anonymized(file, folder).read_bytes()) if place in first]


def test_the_search_finds_every_secret_in_the_original(planted: Planted) -> None:
    assert planted.secret.found(planted.file.read_bytes()) == [canary.place for canary in planted.secret.planted]


def test_no_secret_or_address_is_in_the_anonymized_file(planted: Planted, tmp_path: Path) -> None:
    assert leaks(planted.secret, planted.file, tmp_path) == []
    out = tmp_path / "anonymized.pcapng"
    # An empty file would pass as well.
    assert "InstallSnapshot" in run("messages", str(out)).out
    assert "WITHOUT" in run("sql", "--values", "--json", str(out)).out
    assert run("databases", "--extract", str(tmp_path / "extracted"), str(out)).code == 0


def test_no_secret_is_in_entries_beyond_the_sample(
    planted: Planted, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In a long capture, most entries take the fast path instead of being parsed as pages."""
    monkeypatch.setattr("raft_dissect.anonymous.streams.SAMPLES", 0)
    assert leaks(planted.secret, planted.file, tmp_path) == []


def damaged(planted: Planted, damage: str) -> list[Packet]:
    chance = random.Random(planted.seed)
    packets = [packet for packet in read(planted.file) if getattr(packet, "link_type", None) == 1]
    if damage == "late start":
        packets = packets[chance.randrange(len(packets) // 2) :]
    elif damage == "loss":
        packets = [packet for packet in packets if chance.random() > 0.2]
    elif damage == "reordering":
        packets.sort(key=lambda packet: packet.frame + chance.uniform(0, 6))
    else:
        packets = [packet._replace(data=packet.data[: chance.randrange(40, 200)]) for packet in packets]
    return packets


@pytest.mark.parametrize("damage", DAMAGES)
def test_no_secret_is_left_when_framing_is_lost(planted: Planted, damage: str, tmp_path: Path) -> None:
    """Bytes from the middle of a message must not be mistaken for fields that are kept."""
    file = tmp_path / "damaged.pcap"
    file.write_bytes(pcap(*damaged(planted, damage)))
    assert leaks(planted.secret, file, tmp_path) == []


def test_no_value_is_in_the_recorders_ring_by_default(planted: Planted, tmp_path: Path) -> None:
    record_file(planted.file, tmp_path / "default")
    assert set(planted.secret.found(stored_bytes(tmp_path / "default"), "value")) <= IN_HEADERS
    record_file(planted.file, tmp_path / "content", content=True)
    assert set(planted.secret.found(stored_bytes(tmp_path / "content"), "value")) - IN_HEADERS


@pytest.mark.parametrize("damage", DAMAGES)
def test_no_value_is_in_the_ring_when_framing_is_lost(planted: Planted, damage: str, tmp_path: Path) -> None:
    record(damaged(planted, damage), tmp_path)
    assert set(planted.secret.found(stored_bytes(tmp_path), "value")) <= IN_HEADERS


@pytest.mark.parametrize("kind", canary_clients.FINDINGS)
def test_a_bundle_about_clients_has_their_finding_and_no_value(kind: str, tmp_path: Path) -> None:
    secret = Canaries(0)
    packets = canary_clients.troubled(kind, f"DELETE FROM t WHERE w = '{secret.text('literal')}'", secret)
    record(packets, tmp_path / "recorder")
    assert manifests(tmp_path / "recorder")[0]["first_finding"]["kind"] == kind
    assert secret.found(stored_bytes(tmp_path / "recorder"), "value") == []
    run("record", "dump", "--dir", str(tmp_path / "recorder"), "--output", str(tmp_path / "dump.pcapng"))
    (tmp_path / "whole.pcap").write_bytes(pcap(*packets))
    whole, dumped = (
        [finding.text for finding in analyze(tmp_path / name).findings] for name in ("whole.pcap", "dump.pcapng")
    )
    assert dumped == whole


def outputs_of(file: Path, folder: Path) -> dict[str, bytes]:
    """What each command prints, and each file that it writes into an empty folder."""
    outputs = {}
    for command in COMMANDS:
        done = run(*(word.format(folder) for word in command.split()), str(file))
        has_run = done.out if "--nagios" in command else done.code not in (USAGE, DAMAGED, MISSING)
        assert has_run, (command, done.err)
        outputs[command] = (done.out + done.err).encode()
    return outputs | {written.name: written.read_bytes() for written in folder.rglob("*") if written.is_file()}


def values_in(outputs: dict[str, bytes], secret: Canaries) -> dict[str, list[str]]:
    return {name: places for name, data in outputs.items() if (places := secret.found(data, "value"))}


def test_no_output_has_a_value_by_default(planted: Planted, tmp_path: Path) -> None:
    assert values_in(outputs_of(planted.file, tmp_path), planted.secret) == {}
    assert planted.secret.found(run("sql", "--values", str(planted.file)).out.encode(), "value")


@pytest.mark.parametrize("kind", canary_clients.FINDINGS)
def test_client_findings_have_no_value_in_any_format(kind: str, tmp_path: Path) -> None:
    secret, file = Canaries(0), tmp_path / "capture"
    sql = f"DELETE FROM t WHERE v IN (SELECT v FROM t WHERE w = '{secret.text('literal')}')"
    file.write_bytes(pcap(*canary_clients.troubled(kind, sql, secret)))
    (tmp_path / "out").mkdir()
    outputs = outputs_of(file, tmp_path / "out")
    assert kind.encode() in outputs["report --json"]
    assert values_in(outputs, secret) == {}


@pytest.mark.parametrize("seed", SEEDS)
def test_findings_quote_statements_without_their_values(seed: int) -> None:
    """A finding quotes only one statement, of which only the start is kept."""
    secret = Canaries(seed)
    statements = [sql for sql, _ in (*canary_sql.writes(secret), *canary_sql.failures(secret))]
    statements += [f"UPDATE t SET v = {quote}{secret.text('cut off') * 400}{quote}" for quote in "'\""]
    reports = (analyze(canary_clients.troubled("writes_failing", sql, secret)) for sql in statements)
    texts = [found.text + found.advice for report in reports for found in report.findings if "latest was" in found.text]
    assert len(texts) > len(statements) / 2
    assert secret.found("\n".join(texts).encode(), "value") == []


def test_no_value_is_in_the_records_of_the_python_api(planted: Planted) -> None:
    """The tables of the report are those of `--parquet`, which makes all of them in one pass."""
    tables = {name: list(records(planted.file, name)) for name in ("messages", "events", "statements", "findings")}
    assert tables["statements"]
    assert planted.secret.found(repr(tables).encode(), "value") == []


def test_no_value_is_in_a_parquet_file(planted: Planted, tmp_path: Path) -> None:
    parquet = pytest.importorskip("pyarrow.parquet")
    for command in ("report", "events", "messages", "sql"):
        assert run(command, "--parquet", str(tmp_path / command), str(planted.file)).code == 0
    plain = io.BytesIO()
    for file in tmp_path.rglob("*.parquet"):
        parquet.write_table(parquet.read_table(file), plain, compression="none")
    assert b"WITHOUT ROWID" in plain.getvalue()
    assert planted.secret.found(plain.getvalue(), "value") == []


def test_no_value_is_in_the_lines_or_metrics_of_live(planted: Planted, capsys: pytest.CaptureFixture[str]) -> None:
    dissection = Dissection([str(planted.file)], digest_data=True, clients=True, watch_sealed=True)
    with MetricsView(ANYWHERE) as metrics:
        Loop(dissection, [TextLines(Clock(), Style(), None), JsonLines(Clock(), ["eth0"]), metrics]).run()
        scrape = Scrape(metrics)
    lines = capsys.readouterr().out
    assert '"leader"' in lines
    assert scrape.sum("raft_dissect_statements_total")
    assert planted.secret.found((lines + scrape.text).encode(), "value") == []


def test_no_value_is_on_any_page_of_the_full_screen(planted: Planted, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft_dissect.live.screen.clients_page._SECONDS", 3600)  # a key redraws without the timer

    async def pages() -> str:
        async with shown(read(planted.file), size=(250, 300)) as view:
            await view.press("h")
            found = [view.text, *view.detail_pages()]
            await view.press("s", "enter")
            for _ in range(3):  # the statements belong to one of several clusters
                found.append(view.text)
                await view.press("c")
            return "\n".join(found)

    text = asyncio.run(pages())
    assert "WITHOUT ROWID" in text
    assert "conf_length" in text
    assert planted.secret.found(text.encode(), "value") == []
