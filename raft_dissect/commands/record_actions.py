"""`record list` and `record dump`, neither of which needs a running recorder."""

from __future__ import annotations

import json
import os
import zlib
from contextlib import ExitStack, contextmanager
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import CaptureError
from raft_dissect.commands.exits import DAMAGED, FINE, complain, usage
from raft_dissect.commands.outputs import write_private
from raft_dissect.recorder.bundles import bundles_in
from raft_dissect.recorder.chunks import decompressed
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.dump import open_ring
from raft_dissect.recorder.listing import listing, listing_lines
from raft_dissect.recorder.manifest import time_in_name, time_text
from raft_dissect.recorder.ring import read_segments

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Iterator

    from raft_dissect.recorder.dump import Stretch

_PLAIN, _COMPRESSED = ".pcapng", ".pcapng.gz"


def print_list(options: argparse.Namespace) -> int:
    with _recording(options.dir) as directory:
        found = listing(directory)
    print(json.dumps(found, indent=2) if options.json else "\n".join(listing_lines(found)))
    return FINE


def dump(options: argparse.Namespace) -> int:
    """Write the ring's latest gap-free period to the output file, and earlier periods to numbered files."""
    if options.output is not None and not options.output.endswith((_PLAIN, _COMPRESSED)):
        usage(f"--output must end in {_PLAIN} or {_COMPRESSED}")
    with ExitStack() as stack:
        with _recording(options.dir) as directory:
            stretches, unreadable = stack.enter_context(open_ring(directory, options.last))
        if not stretches:
            return complain(f"{directory.path}: the ring is empty")
        paths = _dump_paths(options.output or f"raft-{time_in_name(stretches[0].end_ns)}{_COMPRESSED}", len(stretches))
        for path, stretch in zip(paths, stretches, strict=True):
            _write_stretch(stretch, path, anonymize=options.anonymize)
            note = "" if stretch is stretches[0] else ", before a gap in the recording"
            print(f"{path}: {time_text(stretch.extent.first_ns)} to {time_text(stretch.extent.last_ns)}{note}")
    damaged = sorted([*unreadable, *(segment for stretch in stretches for segment in stretch.damaged)])
    for segment in damaged:
        complain(f"{segment.path}: damaged; the rest of this file was left out")
    return DAMAGED if damaged else FINE


@contextmanager
def _recording(path: str) -> Iterator[Directory]:
    """Yield the directory of a recording. Raises CaptureError if there is none, or if it cannot be read."""
    directory = Directory(path)
    directory.check_format()
    try:
        if not (directory.has_format() or read_segments(directory) or any(map(bundles_in, directory.folders))):
            raise CaptureError(str(directory.path), "nothing was recorded here; name the directory with --dir")
        yield directory
    except OSError as error:
        problem = "permission denied; run this with sudo" if isinstance(error, PermissionError) else error.strerror
        raise CaptureError(str(directory.path), str(problem)) from error


def _dump_paths(first: str, count: int) -> list[str]:
    stem, suffix, compression = first.rpartition(_PLAIN)
    paths = [first, *(f"{stem}-{number}{suffix}{compression}" for number in range(1, count))]
    os.stat(os.path.dirname(first) or os.curdir)
    for path in filter(os.path.lexists, paths):
        usage(f"{path} already exists, and is not overwritten")
    return paths


def _write_stretch(stretch: Stretch, path: str, *, anonymize: bool) -> None:
    is_compressed, owner = path.endswith(_COMPRESSED), _sudo_user()
    if not anonymize:
        chunks = stretch.chunks()
        pieces = chunks if is_compressed else (piece for chunk in chunks for piece in decompressed(chunk))
        write_private(path, pieces, owner)
        return
    from raft_dissect.commands.anonymize import anonymized_pcapng

    with TemporaryDirectory() as scratch:  # the anonymizer reads its input twice
        original = os.path.join(scratch, f"ring{_COMPRESSED}")
        write_private(original, stretch.chunks())
        anonymous = anonymized_pcapng([original])
        write_private(path, _compressed(anonymous) if is_compressed else anonymous, owner)


def _sudo_user() -> tuple[int, int] | None:
    """Return the ids of the sudo user and their group, who should own the output; None without sudo."""
    user, group = os.environ.get("SUDO_UID", ""), os.environ.get("SUDO_GID", "")
    return (int(user), int(group)) if user.isdecimal() and group.isdecimal() and os.geteuid() == 0 else None


def _compressed(pieces: Iterable[bytes]) -> Iterator[bytes]:
    compressor = zlib.compressobj(wbits=zlib.MAX_WBITS | 16)
    yield from map(compressor.compress, pieces)
    yield compressor.flush()
