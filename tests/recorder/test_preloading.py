"""`record` imports all that it needs before it drops privileges: Python's files may be unreadable afterwards."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

from tests.support.drive.command import environment
from tests.support.drive.recording import outages, record

if TYPE_CHECKING:
    from pathlib import Path

BUNDLING = """
import sys
from datetime import timezone
from pathlib import Path
from raft_dissect.commands import record_service
record_service.import_all(record_service._IMPORTED_LATER)
before = set(sys.modules)
from raft_dissect.recorder import bundles, reports, view
bundle = Path(sys.argv[1])
bundles.remove_reports(bundle)
(bundle / "members.json").write_bytes(view.members_file([view.Member("10.0.0.1:9001", "voter", 1)]))
reports.finish_bundle(bundle, 1 << 30, timezone.utc)
sys.exit(", ".join(sorted(set(sys.modules) - before)) or 0)
"""


def test_writing_a_bundle_imports_nothing(tmp_path: Path) -> None:
    """The standard library imports codecs and parsers on demand."""
    record(outages(16, (2, 5, 16)), tmp_path)
    (bundle,) = (tmp_path / "incidents").iterdir()
    command = [sys.executable, "-c", BUNDLING, bundle]
    done = subprocess.run(command, capture_output=True, text=True, env=environment(), check=False)
    assert (done.returncode, done.stderr) == (0, "")
