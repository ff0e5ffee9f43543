"""The quick tier omits only slow tests and further variants, and still covers every package."""

import re

from tests.support.paths import ROOT
from tests.support.tiers import quick_tier, slow_tests


def test_the_quick_tier_has_two_variants_of_each_test_that_is_not_slow():
    ids = ["a.py::test_x[1]", "a.py::test_x[2]@group", "a.py::test_x[3]", "a.py::test_y@group", "b.py::test_y"]
    assert quick_tier(ids, slow={"a.py::test_y"}) == [True, True, False, False, True]


def test_every_package_is_imported_by_a_file_with_a_quick_test():
    slow, imported = slow_tests(), set()
    for file in (ROOT / "tests").rglob("test_*.py"):
        text = file.read_text()
        if {f"{file.relative_to(ROOT)}::{name}" for name in re.findall(r"^def (test_\w+)", text, re.MULTILINE)} - slow:
            imported.update(re.findall(r"^from raft_dissect\.(\w+)", text, re.MULTILINE))
    packages = {path.parent.name for path in (ROOT / "raft_dissect").glob("[a-z]*/__init__.py")}
    assert packages - imported == set()
