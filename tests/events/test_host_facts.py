"""The events that follow from the inspections in a capture."""

import pytest

from raft_dissect.capture.encoding import pcapng_file
from tests.support.build.hosts import FOLLOWING, RUNNING, host, inspected
from tests.support.drive.command import run


@pytest.fixture
def events(tmp_path):
    def read(*items):
        path = tmp_path / "host.pcapng"
        path.write_bytes(b"".join(pcapng_file(items, 1)))
        return run("events", "--json", str(path)).records

    return read


def begun(records):
    return [event["kind"] for event in records if event["event"] == "finding_begun"]


@pytest.mark.parametrize(
    ("facts", "packets", "kind"),
    [(host(2, free_bytes=0), FOLLOWING, "storage_unwritable"), (host(2, process=None), (), "not_running")],
)
def test_a_fault_that_only_the_host_shows_is_an_event(events, facts, packets, kind):
    assert begun(events(inspected(facts), *packets, inspected(facts, 10))) == [kind]


def test_what_one_inspection_saw_at_the_start_is_not_prolonged(events):
    starting = host(2, process=RUNNING._replace(is_listening=False))
    assert begun(events(inspected(starting), *FOLLOWING)) == []


def test_a_sole_voter_is_not_estimated_from_encrypted_traffic(events):
    alone = host(1, ("voter",))
    assert events(inspected(alone), inspected(alone, 10)) == []
