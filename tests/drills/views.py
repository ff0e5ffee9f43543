"""Extract the capture of a view from a recording."""

from __future__ import annotations

import gzip
import lzma
import random
import struct
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from tests.drills.truth import Truth, View

_FILE_HEADER = 24
_RECORD = struct.Struct("<IIII")
_VISIT_SECONDS = 8, 35
_MERGED_FILES = 2, 3


def random_arrivals(truth: Truth, seed: int) -> list[View]:
    """A short tcpdump view at each member, from a random moment on. No member list was saved at that moment."""
    chance, views = random.Random(f"{seed} {truth.seed}"), []
    for whole in (view for view in truth.views if (view.source, view.window) == ("wire", "whole")):
        seconds = min(chance.uniform(*_VISIT_SECONDS), whole.end - whole.begin)
        begin = chance.uniform(whole.begin, whole.end - seconds)
        views.append(replace(whole, window=f"arrival{seed}", begin=begin, end=begin + seconds, member_list=""))
    return views


def merged_visits(truth: Truth, seed: int) -> list[tuple[View, ...]]:
    """Random arrivals at two or three members, whose files the operator passes together; the last to end comes last."""
    chance, views = random.Random(f"merged {seed} {truth.seed}"), random_arrivals(truth, seed)
    drawn = (chance.sample(views, count) for count in _MERGED_FILES if count <= len(views))
    return [tuple(sorted(group, key=lambda view: view.end)) for group in drawn]


def extract(recording: Path, view: View, folder: Path) -> tuple[Path, float | None]:
    """Write a view's capture into a folder. Returns its path and, for tcpdump, the time of its last packet."""
    codec = lzma if view.file.endswith(".xz") else gzip
    capture, last_packet = codec.decompress((recording / view.file).read_bytes()), None
    if view.source == "wire":
        capture, last_packet = _cut(capture, view.begin, view.end)
    path = folder / f"{recording.name}.{view.name}.{'pcap' if view.source == 'wire' else 'pcapng'}"
    path.write_bytes(capture)
    return path, last_packet


def _cut(capture: bytes, begin: float, end: float) -> tuple[bytes, float | None]:
    """The packets of an interval, from a little-endian pcap file with microseconds."""
    kept, offset, last_packet = [capture[:_FILE_HEADER]], _FILE_HEADER, None
    while offset < len(capture):
        seconds, microseconds, length, _ = _RECORD.unpack_from(capture, offset)
        following, moment = offset + _RECORD.size + length, seconds + microseconds / 1e6
        if begin <= moment <= end:
            kept.append(capture[offset:following])
            last_packet = moment
        offset = following
    return b"".join(kept), last_packet
