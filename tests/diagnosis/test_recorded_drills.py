"""Faults on real clusters, as seen from one member: the cause is named, and nothing false is reported."""

import pytest

from tests.drills.judging import judge_view
from tests.drills.truth import Truth
from tests.support.paths import TEST_DATA

TRUTHS = {folder: Truth.load(folder) for folder in sorted((TEST_DATA / "drills").iterdir())}
VIEWS = {f"{folder.name}.{view.name}": (folder, view) for folder, truth in TRUTHS.items() for view in truth.views}


@pytest.mark.parametrize("name", VIEWS)
def test_report_health_and_events_agree_with_the_injected_fault(name):
    folder, view = VIEWS[name]
    _, failure = judge_view(folder, TRUTHS[folder], view)
    assert failure == ""
