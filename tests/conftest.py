"""Suite-wide settings: test selection, distribution over workers, and no skips in CI."""

from __future__ import annotations

import gc
import os
import signal
from itertools import compress
from typing import TYPE_CHECKING

import pytest
from hypothesis import HealthCheck, settings

from tests.support.captures import RUNS
from tests.support.drive.browser import Browser
from tests.support.effort import EVERY
from tests.support.seeding import seed_randomness
from tests.support.tiers import SlowListWriter, quick_tier, slow_tests

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

settings.register_profile("sample", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("every", deadline=None, max_examples=3000, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("every" if EVERY else "sample")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="omit slow tests, and all but the first variants of the rest")
    parser.addoption("--update-slow", action="store_true", help="update tests/slow.txt; requires an idle machine")


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    """Start one more worker than there are cores, because the tests of clusters, terminals and the browser mostly wait.

    None leaves the choice to xdist.
    """
    if config.getoption("quick") or "PYTEST_XDIST_AUTO_NUM_WORKERS" in os.environ:
        return None
    return (os.cpu_count() or 1) + 1


def pytest_configure(config: pytest.Config) -> None:
    """Give subprocesses a normal environment.

    A shell that runs the suite in the background makes them ignore SIGINT. Without cached bytecode, each would spend
    most of its time compiling. Internal errors show their traceback.
    """
    os.environ["RAFT_DISSECT_TRACEBACK"] = "1"
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if config.getoption("update_slow") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(SlowListWriter())


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    """One browser for all tests, because it takes seconds to start."""
    opened = Browser()
    yield opened
    opened.close()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select the tests of the requested tier, and group the tests of a capture on one worker.

    Each capture is then read and analysed once, and cached by `tests/support/captures.py`. Browser tests share a worker
    for the same reason.
    """
    if not EVERY:
        _keep(config, items, [not item.get_closest_marker("thorough") for item in items])
    if config.getoption("quick"):
        _keep(config, items, quick_tier([item.nodeid for item in items], slow_tests()))
    for item in items:
        group = "browser" if "browser" in getattr(item, "fixturenames", ()) else _run_of(item)
        if group is not None:
            item.add_marker(pytest.mark.xdist_group(group))


def _keep(config: pytest.Config, items: list[pytest.Item], chosen: list[bool]) -> None:
    config.hook.pytest_deselected(items=[item for item, is_chosen in zip(items, chosen, strict=True) if not is_chosen])
    items[:] = compress(items, chosen)


def _run_of(item: pytest.Item) -> str | None:
    """The run whose capture a test reads, if it is a parameter of the test."""
    callspec = getattr(item, "callspec", None)
    words = [value for value in callspec.params.values() if isinstance(value, str)] if callspec else []
    return next((run for word in words for run in RUNS if word.startswith(run)), None)


def pytest_collection_finish() -> None:
    """Exclude the collected tests from garbage collection: there are many, and they are never freed."""
    gc.freeze()


@pytest.fixture(autouse=True)
def _seeded() -> Iterator[None]:
    """Give each test the same inputs in every run. The thorough tier draws new ones."""
    with pytest.MonkeyPatch.context() as patch:
        if not EVERY:
            seed_randomness(patch)
        yield


@pytest.fixture(autouse=True)
def _freeze_survivors() -> Iterator[None]:
    """Exclude cached captures from later garbage collections: `report` runs a full one, which would scan them all."""
    yield
    gc.collect()
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Turn a skip into a failure when the environment says that this is CI."""
    report = yield
    if report.skipped and not hasattr(report, "wasxfail") and os.environ.get("CI"):
        report.outcome = "failed"
        report.longrepr = f"{item.nodeid} was skipped ({call.excinfo}), but CI could run it"
    return report
