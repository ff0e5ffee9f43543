"""The public functions, as a script uses them."""

from __future__ import annotations

import pickle
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import pytest

import raft_dissect
from tests.support.build.capture_files import run_python
from tests.support.captures import packets, truth
from tests.support.paths import PCAPS, ROOT, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Callable

FILE = "s5-canon-0.18.1.pcap"
NODES = sorted(PCAPS.glob("s1-5n-cowsql-0.22.1.node*.pcap"))


def on_the_wire(file: str) -> int:
    """How many messages an independent decoder found."""
    return sum(truth(file.split(".pcap")[0].split(".node")[0])["wire"][file]["messages"].values())


@pytest.mark.parametrize("form", [str, lambda path: path, lambda path: [path], lambda path: iter([str(path)])])
def test_a_source_can_be_any_kind_of_path(form: Callable[[Any], Any]) -> None:
    assert sum(1 for _ in raft_dissect.messages(form(PCAPS / FILE))) == on_the_wire(FILE)


def test_several_paths_are_one_capture() -> None:
    found = sum(1 for _ in raft_dissect.messages(iter(NODES)))
    assert found == on_the_wire("s1-5n-cowsql-0.22.1.pcap")


def test_a_source_can_be_packets() -> None:
    assert sum(1 for _ in raft_dissect.messages(iter(packets(FILE)))) == on_the_wire(FILE)
    assert [leader.term for leader in raft_dissect.analyze(packets(FILE)).clusters[0].leaders] == [2, 3, 4, 5, 6]


@pytest.mark.parametrize(
    ("source", "options"),
    [([], {}), (PCAPS / FILE, {"ports": [99999]}), (PCAPS / FILE, {"layout": "c-0.8"})],
    ids=["nothing", "no port", "no layout"],
)
def test_invalid_arguments_are_refused(source: Any, options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=r"no capture|99999|c-0\.8"):
        raft_dissect.messages(source, **options)
    with pytest.raises(ValueError, match=r"no capture|99999|c-0\.8"):
        raft_dissect.analyze(source, **options)


def test_a_missing_file_is_a_capture_error() -> None:
    with pytest.raises(raft_dissect.CaptureError, match="no such file"):
        raft_dissect.analyze("missing.pcap")


def test_a_dissection_runs_once() -> None:
    dissection = raft_dissect.Dissection(PCAPS / FILE)
    assert sum(isinstance(event, raft_dissect.Message) for event in dissection) == on_the_wire(FILE)
    with pytest.raises(RuntimeError, match="once"):
        list(dissection)


def test_public_names_import_and_only_raft_session_needs_scapy() -> None:
    script = (
        "import sys, raft_dissect\n"
        "for name in raft_dissect.__all__:\n"
        "    if name != 'RaftSession':\n"
        "        getattr(raft_dissect, name)\n"
        "print('scapy' in sys.modules)\n"
    )
    run = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, cwd=ROOT, check=False)
    assert (run.stdout, run.stderr) == ("False\n", "")


def test_the_api_module_is_available_without_importing_it() -> None:
    script = "import raft_dissect; print(raft_dissect.api.audit.__name__, raft_dissect.api.events.__name__)"
    run = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, cwd=ROOT, check=False)
    assert (run.stdout, run.stderr) == ("audit events\n", "")


def test_events_name_the_leaders_that_the_servers_logged() -> None:
    leaders = {
        event.fact.term: event.fact.leader for event in raft_dissect.api.events(PCAPS / FILE) if event.kind == "leader"
    }
    assert leaders == {int(term): led[0]["node"] for term, led in truth(FILE[:-5])["leaders_by_term"].items()}


def test_health_gives_the_state_at_the_end() -> None:
    healthy = raft_dissect.health(PCAPS / "s1-canon-0.18.1.pcap")
    assert (healthy.state, healthy.clusters[0].leader, healthy.clusters[0].term) == ("healthy", 3, 2)
    assert raft_dissect.health(SITUATIONS / "quorum-lost-known-voters.pcap").state == "no_leader"
    assert raft_dissect.health(PCAPS / FILE, ports=[1]).state == "unknown"


def spelled_out(value: object) -> object:
    """Streams and messages do not compare equal to their copies, so their `repr` stands in for them."""
    return (type(value), *map(spelled_out, value)) if isinstance(value, tuple) else repr(value)


@pytest.mark.parametrize("name", ["analyze", "health", "events", "audit", "databases"])
@pytest.mark.parametrize("file", ["s1-snaplen96-canon-0.18.1.pcap", "dq1-dqlite-1.18.6.pcap"])
def test_results_can_be_pickled(name: str, file: str) -> None:
    result = getattr(raft_dissect.api, name)(PCAPS / file)
    copied = pickle.loads(pickle.dumps(result))
    assert spelled_out(copied) == spelled_out(result)


def test_messages_and_statements_can_be_pickled() -> None:
    file = TEST_DATA / "clients" / "locked.pcap"
    messages, statements = list(raft_dissect.messages(file)), list(raft_dissect.statements(file))
    copied_messages, copied_statements = pickle.loads(pickle.dumps((messages, statements)))
    assert [(message.fields, message.stream.source) for message in copied_messages] == [
        (message.fields, message.stream.source) for message in messages
    ]
    assert [(statement.sql, statement.seconds) for statement in copied_statements] == [
        (statement.sql, statement.seconds) for statement in statements
    ]


@pytest.mark.parametrize("name", ["audit", "events"])
def test_the_subpackages_that_are_named_like_functions_can_be_called(name: str) -> None:
    """In a new interpreter, both before and after the subpackage is imported."""
    script = f"""
import sys, raft_dissect
first = raft_dissect.{name}(sys.argv[1], ports=[9001])
import raft_dissect.{name}
print(first == raft_dissect.{name}(sys.argv[1], ports=[9001]) == raft_dissect.api.{name}(sys.argv[1], ports=[9001]))
"""
    assert run_python(script, str(PCAPS / "s1-canon-0.18.1.pcap")).strip() == "True"
