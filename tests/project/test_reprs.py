"""Every result of the public API has a short `repr` that names its class, and shows no private value."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

import pytest

import raft_dissect
from raft_dissect import Dissection, Engine, RaftSession, api
from raft_dissect.capture import open_capture
from tests.support.build import canary_clients, canary_packets
from tests.support.build.canaries import Canaries
from tests.support.build.capture_files import pcap
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

LONGEST = 400
WORKING_STATE = ("raft_dissect.observed.", "raft_dissect.streams.turns")
"""Modules of the analysis whose objects can be reached from a result, but are no results."""
PRIVATE_ON_REQUEST = ("first_rows", "parameters", "fields")
"""Attributes that are documented to hold the values of a statement."""


def results(file: Path) -> list[object]:
    dissection = Dissection(file, clients=True, keep_payload=True)
    with open_capture([str(file)]) as capture:
        packets = list(capture)[:20]
    return [
        *(function(file) for function in (api.analyze, api.health, api.events, api.audit, api.databases)),
        list(api.statements(file, keep_rows=5)),
        api.records(file, "findings"),
        [dissection, list(dissection), dissection.take_clients(), next(Dissection(file).batches()), packets],
    ]


def reachable(root: object) -> Iterator[object]:
    """The package's objects that public attributes lead to."""
    seen, waiting = {}, [root]
    while waiting:
        item = waiting.pop()
        module = type(item).__module__
        if id(item) in seen or module.startswith(WORKING_STATE):
            continue
        seen[id(item)] = item
        if module.startswith("raft_dissect") and not isinstance(item, str):
            yield item
            names = (name for name in dir(item) if name[0] != "_" and name not in PRIVATE_ON_REQUEST)
            waiting += (getattr(item, name, None) for name in names)
        elif isinstance(item, (list, tuple, Mapping)):
            waiting += item.values() if isinstance(item, Mapping) else item


def assert_short(root: object) -> None:
    texts = {type(item): text for item in reachable(root) if len(text := repr(item)) > LONGEST or " at 0x" in text}
    assert {kind: text[:LONGEST] for kind, text in texts.items()} == {}


@pytest.mark.parametrize(
    "file",
    [SITUATIONS / "lxd-leader-killed.pcapng.xz", SITUATIONS / "tls-unplugged.pcap", PCAPS / "s5-canon-0.18.1.pcap"],
    ids=lambda file: file.name,
)
def test_results_are_short(file: Path) -> None:
    assert_short(results(file))


def test_objects_without_a_capture_are_short() -> None:
    assert_short([Engine(), RaftSession(9001), api.data_directories(TEST_DATA / "disk" / "cases.tar.xz")])


@pytest.mark.parametrize("kind", ["everywhere", *canary_clients.FINDINGS])
def test_no_private_value_is_shown(kind: str, tmp_path: Path) -> None:
    secret, file = Canaries(0), tmp_path / "capture"
    sql = f"DELETE FROM t WHERE w = '{secret.text('literal')}'"
    is_everywhere = kind == "everywhere"
    file.write_bytes(
        canary_packets.pcapng(secret) if is_everywhere else pcap(*canary_clients.troubled(kind, sql, secret))
    )
    text = "\n".join(map(repr, reachable(results(file))))
    assert "<Statement " in text
    assert secret.found(text.encode(), "value") == []
    assert not any("DELETE" in line for line in text.splitlines() if line.startswith("<Statement "))


def test_a_message_shows_what_wireshark_shows_for_its_frame() -> None:
    message = next(raft_dissect.messages(PCAPS / "s1-canon-0.18.1.pcap"))
    assert repr(message) == (
        "<Message name='RequestVote' term=2 frame=13 source=10.77.77.3:39794 destination=10.77.77.1:9001>"
    )
