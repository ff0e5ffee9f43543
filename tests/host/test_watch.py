"""The pause between two inspections of the host."""

import os
import signal
import subprocess
from functools import partial
from itertools import count
from types import SimpleNamespace

from raft_dissect.host import watch
from raft_dissect.host.process import SlowAppends
from raft_dissect.values.host import HostFacts, ServerProcess


def test_the_pause_ends_with_the_stall_that_proves_a_slow_disk(monkeypatch):
    """Each letter is the call that is in progress, and the samples are 500 ms apart."""
    samples, ticks = iter("aaa-bbb---"), count()
    monkeypatch.setattr(watch, "appending", lambda _: [(call, "") for call in next(samples).strip("-")])
    monkeypatch.setattr(watch, "time", SimpleNamespace(monotonic=lambda: next(ticks) / 4))
    monkeypatch.setattr(watch, "_SAMPLE_SECONDS", 0)
    appends = SlowAppends()
    has_news = partial(watch._has_news, appends, 0, None)
    assert watch._wait_and_sample(appends, SimpleNamespace(pid=1), [], 60, has_news) == []
    assert appends.milliseconds == (1000, 500)


def test_a_server_that_is_suspended_during_the_probes_is_reported_with_them():
    facts = HostFacts((), process=ServerProcess(0))
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        server = SimpleNamespace(pid=process.pid)
        before = watch._after_probes(facts, server)
        process.send_signal(signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        after = watch._after_probes(facts, server)
        process.kill()
    assert (before.is_paused, after.is_paused) == (False, True)


def test_the_pause_ends_as_soon_as_the_server_is_suspended():
    """A server that is stopped for a quarter of the time would otherwise be running at most inspections."""
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as server:
        has_news = partial(watch._has_news, SlowAppends(), 0, server)
        before = has_news()
        server.send_signal(signal.SIGSTOP)
        os.waitpid(server.pid, os.WUNTRACED)
        during = has_news()
        server.kill()
    assert (before, during, has_news()) == (False, True, False)
