"""The verdict on the output for one view."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from tests.drills.evidence import evident_faults, shows_health
from tests.drills.falsehoods import falsehoods
from tests.drills.naming import misses
from tests.drills.truth import HEALTH_SOURCES

if TYPE_CHECKING:
    from tests.drills.scene import Output, Scene


class Verdict(NamedTuple):
    holds_evidence: bool
    missed: list[str]
    false: list[str]

    @property
    def is_named(self) -> bool:
        return self.holds_evidence and not self.missed

    @property
    def blames_healthy(self) -> bool:
        """Whether a false statement is about a server without a fault, or warns of a cluster without one."""
        return any(reason.endswith(("(healthy)", "in a healthy cluster")) for reason in self.false)


def judge(scene: Scene, output: Output) -> Verdict:
    """Without a fault, the cause counts as named if `health` says that the cluster is healthy."""
    false = falsehoods(scene, output)
    if scene.view.source in HEALTH_SOURCES:  # it stops after a few seconds, sooner than the rules for evidence assume
        return Verdict(holds_evidence=False, missed=[], false=false)
    if not scene.faults:
        is_evident = shows_health(scene)
        return Verdict(is_evident, ["healthy"] if is_evident and output.health.get("state") != "healthy" else [], false)
    evident = evident_faults(scene)
    return Verdict(bool(evident), list(misses(scene, evident, output)) if evident else [], false)
