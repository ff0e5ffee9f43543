"""Write captures into a ring, and compare the findings of its dump with those of the original.

python -m tests.soak.recorder.redaction tests/data/situations/*.pcap*
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from raft_dissect import analyze
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.ring import Ring
from raft_dissect.recorder.writer import RingWriter
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Packet
from tests.support.drive.recording import Replayed, items_of


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="+", type=Path, metavar="FILE")
    files, different = parser.parse_args().files, 0
    for file in files:
        with TemporaryDirectory() as scratch:
            original, redacted = _findings(file), _findings(_through_ring(file, Path(scratch)))
        if original != redacted:
            different += 1
            print(file, *(f"  - {text}" for text in original if text not in redacted), sep="\n")
            print(*(f"  + {text}" for text in redacted if text not in original), sep="\n", flush=True)
    print(f"{len(files) - different} of {len(files)} captures have the same findings, word for word")
    return int(different > 0)


def _findings(file: Path) -> list[str]:
    return [f"{finding.severity} {finding.kind}: {finding.text}" for finding in analyze(file).findings]


def _through_ring(file: Path, folder: Path) -> Path:
    items, directory = list(items_of(file)), Directory(folder)
    capture = Replayed(items, has_process=any(type(item) is not Packet for item in items))
    with directory.locked():
        ring = Ring(directory, NEVER_NS, 1 << 30)
        writer = RingWriter(capture, ring, print, content=False)
        for _ in writer.blocks():
            pass
        writer.close()
        (folder / "dump").write_bytes(b"".join(segment.path.read_bytes() for segment in ring.current_run()))
        ring.close()
    return folder / "dump"


if __name__ == "__main__":
    sys.exit(main())
