"""`record list`, `record dump` and `record unit`, none of which needs a running recorder."""

from __future__ import annotations

import json
import os
import shlex
import sys
import zlib
from datetime import timezone
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from raft_dissect.commands.exits import DAMAGED, FINE, complain, usage
from raft_dissect.commands.outputs import write_private
from raft_dissect.recorder.chunks import decompressed
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.dump import open_stretches
from raft_dissect.recorder.listing import listing, listing_lines
from raft_dissect.recorder.manifest import time_in_name, time_text
from raft_dissect.recorder.unit import USER, unit_text
from raft_dissect.util.installation import is_zipapp
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Iterator

    from raft_dissect.recorder.dump import Stretch

_PLAIN, _COMPRESSED = ".pcapng", ".pcapng.gz"


def print_list(options: argparse.Namespace) -> int:
    directory = Directory(options.dir)
    directory.check_format()
    found = listing(directory)
    print(json.dumps(found, indent=2) if options.json else "\n".join(listing_lines(found)))
    return FINE


def dump(options: argparse.Namespace) -> int:
    """Write the ring's latest gap-free period to the output file, and earlier periods to numbered files."""
    if options.output is not None and not options.output.endswith((_PLAIN, _COMPRESSED)):
        usage(f"--output must end in {_PLAIN} or {_COMPRESSED}")
    directory = Directory(options.dir)
    directory.check_format()
    with open_stretches(directory, options.last) as stretches:
        if not stretches:
            return complain(f"{directory.path}: the ring is empty")
        paths = _dump_paths(options.output or f"raft-{time_in_name(stretches[0].end_ns)}{_COMPRESSED}", len(stretches))
        for path, stretch in zip(paths, stretches, strict=True):
            _write_stretch(stretch, path, anonymize=options.anonymize)
            note = "" if stretch is stretches[0] else ", before a gap in the recording"
            print(f"{path}: {time_text(stretch.extent.first_ns)} to {time_text(stretch.extent.last_ns)}{note}")
    damaged = [segment.path for stretch in stretches for segment in stretch.damaged]
    for segment in damaged:
        complain(f"{segment}: damaged; the rest of this file was left out")
    return DAMAGED if damaged else FINE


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


def print_unit(options: argparse.Namespace) -> int:
    if options.pid is not None or options.seconds is not None:
        usage("--pid and --for do not apply to a service; select the server with --port or --process")
    folder, user = os.path.abspath(options.dir), options.user or USER
    program = [os.path.abspath(sys.argv[0])] if is_zipapp() else ["-m", "raft_dissect"]
    command = [sys.executable, *program, "record", "--dir", folder, "--user", user, *_service_options(options)]
    print(unit_text(command, folder, user), end="")
    return FINE


def _service_options(options: argparse.Namespace) -> Iterator[str]:
    """Convert the parsed options back into command-line arguments."""
    size = options.max_size
    values = {
        "--interface": options.interface or (),
        "--process": options.process or (),
        "--port": [options.port and ",".join(map(str, options.port))],
        "--layout": [options.layout],
        "--tz": [None if options.tz is timezone.utc else str(options.tz).removeprefix("UTC")],
        "--name": [f"{server}={name}" for server, name in options.name],
        "--members": [options.members and os.path.abspath(options.members)],
        "--metrics": [options.metrics],
        "--keep": [f"{options.keep // SECOND_NS}s"],
        "--max-size": [size if size % (1 << 20) else f"{size >> 20}M"],
        "--max-incidents": [options.max_incidents],
        "--on-incident": [options.on_incident and shlex.join(options.on_incident)],
    }
    yield from (f"{option}={value}" for option, given in values.items() for value in given if value)
    yield from (f"--{flag}" for flag in ("clients", "content") if getattr(options, flag))
