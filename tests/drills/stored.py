"""Diagnose one stored view, for tests that expect more than the judge does."""

from pathlib import Path
from tempfile import TemporaryDirectory

from tests.drills.commands import diagnose, resolving
from tests.drills.truth import Truth
from tests.drills.views import extract
from tests.support.paths import TEST_DATA
lazy from tests.drills.scene import Output


def diagnosed(seed: int | str, name: str) -> Output:
    """The output for a view such as `at2.wire.late`, with the member list that its operator had."""
    (folder,) = (TEST_DATA / "drills").glob(f"{seed}-*")
    truth = Truth.load(folder)
    (view,) = (view for view in truth.views if view.name == name)
    options = ["--members", str(folder / view.member_list)] if view.member_list else []
    hosts = {member.dns_name: member.host for member in truth.members if member.dns_name}
    with TemporaryDirectory() as scratch, resolving(hosts):
        return diagnose(extract(folder, view, Path(scratch))[0], options)
