"""The pause between two inspections of the host."""

from itertools import count
from types import SimpleNamespace

from raft_dissect.host import watch
from raft_dissect.host.process import SlowAppends


def test_the_pause_ends_with_the_stall_that_proves_a_slow_disk(monkeypatch):
    """Each letter is the call that is in progress, and the samples are 500 ms apart."""
    samples, ticks = iter("aaa-bbb---"), count()
    monkeypatch.setattr(watch, "appending", lambda _: [(call, "") for call in next(samples).strip("-")])
    monkeypatch.setattr(watch, "time", SimpleNamespace(monotonic=lambda: next(ticks) / 4))
    monkeypatch.setattr(watch, "_SAMPLE_SECONDS", 0)
    appends = SlowAppends()
    assert watch._wait_and_sample(appends, SimpleNamespace(pid=1), [], 60, enough=2) == []
    assert appends.milliseconds == (1000, 500)
