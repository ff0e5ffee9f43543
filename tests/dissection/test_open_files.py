"""Open binary files are sources, with the same results as their paths."""

from __future__ import annotations

import gzip
import io
import lzma
from typing import TYPE_CHECKING, Any

import pytest

import raft_dissect
from raft_dissect import CaptureError, Diagnostic, Dissection, api, messages
from tests.support.captures import content
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Callable

FILE = PCAPS / "s1-canon-0.18.1.pcap"
SKEWED = [SITUATIONS / "clocks-differ.a.pcap", SITUATIONS / "clocks-differ.b-3s-ahead.pcap"]


class OnlyRead:
    """Returns few bytes at a time, like a socket."""

    def __init__(self, data: bytes) -> None:
        self._file = io.BytesIO(data)

    def read(self, size: int = -1) -> bytes:
        return self._file.read(min(size, 3000))


def after_a_prefix(data: bytes) -> io.BytesIO:
    file = io.BytesIO(b"prefix" + data)
    file.seek(6)
    return file


KINDS: dict[str, Callable[[bytes], Any]] = {
    "BytesIO": io.BytesIO,
    "not at its start": after_a_prefix,
    "not seekable": OnlyRead,
    "compressed": lambda data: io.BytesIO(lzma.compress(data, preset=0)),
    "compressed and not seekable": lambda data: OnlyRead(gzip.compress(data, 1)),
    "decompressing": lambda data: gzip.GzipFile(fileobj=io.BytesIO(gzip.compress(data, 1))),
    "decompressing and not seekable": lambda data: gzip.GzipFile(fileobj=OnlyRead(gzip.compress(data, 1))),
}


def read(source: Any) -> list[object]:
    return [(message.place, content(message)) for message in messages(source)]


@pytest.mark.parametrize("opened", KINDS.values(), ids=list(KINDS))
def test_any_binary_file_gives_the_messages_of_its_path(opened: Callable[[bytes], Any]) -> None:
    assert read(opened(FILE.read_bytes())) == read(FILE) != []
    assert read([opened(FILE.read_bytes()), SKEWED[0]]) == read([FILE, SKEWED[0]])


def test_the_file_is_named_and_left_open() -> None:
    with FILE.open("rb") as file:
        assert raft_dissect.analyze(file).capture.files == (str(FILE),)
        assert not file.closed


def test_clock_skew_between_open_files_is_corrected() -> None:
    assert read([io.BytesIO(path.read_bytes()) for path in SKEWED]) == read(SKEWED)


@pytest.mark.parametrize(
    "function",
    [
        api.health,
        api.events,
        api.databases,
        api.audit,
        lambda source: api.assert_audit_passes(source).messages,
        lambda source: [statement.sql for statement in api.statements(source)],
        lambda source: [row["frame"] for row in api.records(source, "messages")],
    ],
)
def test_every_function_takes_an_open_file(function: Callable[[Any], object]) -> None:
    path = TEST_DATA / "clients" / "locked.pcap"
    assert function(OnlyRead(path.read_bytes())) == function(path)


def test_data_directories_are_read_from_open_archives() -> None:
    path = TEST_DATA / "disk" / "cases.tar.xz"
    states = [directory.state for directory in api.data_directories(path).directories]
    both = api.data_directories(OnlyRead(path.read_bytes()), io.BytesIO(path.read_bytes()))
    assert [directory.state for directory in both.directories] == states * 2


def test_a_truncated_compressed_file_is_read_up_to_its_end() -> None:
    compressed = gzip.compress(FILE.read_bytes(), 1)
    events = list(Dissection(gzip.GzipFile(fileobj=io.BytesIO(compressed[:-100]))))
    assert len(events) > 300
    assert "file_damaged" in [event.kind for event in events if isinstance(event, Diagnostic)]


def test_a_text_file_is_rejected_with_advice() -> None:
    with FILE.open() as file, pytest.raises(TypeError, match=r"s1-canon-0.18.1.pcap is open in text mode.*'rb'"):
        messages(file)
    with pytest.raises(TypeError, match="text mode"):
        messages([io.StringIO()])


def test_bytes_are_rejected_with_advice() -> None:
    with pytest.raises(TypeError, match="BytesIO"):
        messages(FILE.read_bytes())


def test_a_file_that_cannot_be_read_is_a_capture_error() -> None:
    with FILE.open("rb") as file:
        file.read()
        with pytest.raises(CaptureError, match=r"seek\(0\)"):
            messages(file)
    with pytest.raises(CaptureError, match="closed file"):
        messages(file)
