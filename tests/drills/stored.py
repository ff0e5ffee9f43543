"""Diagnose one stored view, for tests that expect more than the judge does."""

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.drills.commands import diagnose, resolving
from tests.drills.truth import Truth
from tests.drills.views import extract
from tests.support.paths import TEST_DATA
lazy from tests.drills.scene import Json, Output


@dataclass
class Diagnosed:
    """The output for a view such as `at2.wire.late`, with the member list that its operator had.

    Each command runs only when a test reads its output, because `events` takes longer than the others together.
    """

    seed: int | str
    name: str

    @property
    def findings(self) -> list[Json]:
        return self._report.findings

    @property
    def alarms(self) -> list[Json]:
        return self._report.alarms

    @cached_property
    def health(self) -> Json:
        return self._run("health").health

    @cached_property
    def events(self) -> list[Json]:
        return self._run("events").events

    @cached_property
    def _report(self) -> Output:
        return self._run("report")

    def _run(self, command: str) -> Output:
        (folder,) = (TEST_DATA / "drills").glob(f"{self.seed}-*")
        truth = Truth.load(folder)
        (view,) = (view for view in truth.views if view.name == self.name)
        options = ["--members", str(folder / view.member_list)] if view.member_list else []
        hosts = {member.dns_name: member.host for member in truth.members if member.dns_name}
        with TemporaryDirectory() as scratch, resolving(hosts):
            output = diagnose(extract(folder, view, Path(scratch))[0], options, [command])
        assert not output.crashes  # empty output would pass for the absence of a false statement
        return output
