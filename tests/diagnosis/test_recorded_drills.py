"""Faults on real clusters, as seen from one member: the cause is named, and nothing false is reported."""

import pytest

from tests.drills.judging import judge_view
from tests.drills.truth import Truth
from tests.support.paths import TEST_DATA

TRUTHS = {folder: Truth.load(folder) for folder in sorted((TEST_DATA / "drills").iterdir())}
VIEWS = {f"{folder.name}.{view.name}": (folder, view) for folder, truth in TRUTHS.items() for view in truth.views}
BLAMES_PEERS = {
    "3004-go-tls-3-address-changed-follower.at1.process.late",
    "5118-go-tls-3-address-changed-follower.at3.wire.late",
}
known_failure = pytest.mark.xfail(reason="at a member with a new address, healthy peers are reported as unresponsive")


@pytest.mark.parametrize("name", [pytest.param(n, marks=[known_failure] if n in BLAMES_PEERS else []) for n in VIEWS])
def test_report_health_and_events_agree_with_the_injected_fault(name):
    folder, view = VIEWS[name]
    _, failure = judge_view(folder, TRUTHS[folder], view)
    assert failure == ""
