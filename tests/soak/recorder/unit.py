"""Check the systemd unit without a running systemd. Requires root.

    python -m tests.soak.recorder.unit

`systemd-analyze verify` must accept it silently, and a recorder with only its capabilities must read a real server.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from raft_dissect.recorder.unit import CAPABILITIES
from tests.support.rig import recorder
from tests.support.rig.private_proc import seeing_only

_AWKWARD = ("--dir", "/srv/100% $raft", "--on-incident", "/bin/echo 'a \"b\"' \\\\", "--metrics", ":9100")


def main() -> int:
    with TemporaryDirectory() as scratch:
        unit = Path(scratch, "raft-dissect.service")
        for options in (_AWKWARD, ()):
            unit.write_bytes(subprocess.check_output([*recorder.PROGRAM, "record", "unit", *options]))
            verified = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, check=False)
            assert (verified.returncode, verified.stdout + verified.stderr) == (0, ""), verified
        print("systemd-analyze verify accepts the unit")
        rating = subprocess.check_output(["systemd-analyze", "security", "--offline=true", unit], text=True)
        print(rating.splitlines()[-1])
    with recorder.encrypted_cluster() as cluster, TemporaryDirectory() as folder:
        bounds = ",".join(["-all", *(f"+{name.removeprefix('CAP_').lower()}" for name in CAPABILITIES)])
        command = [*seeing_only(cluster.servers[1].pid), "setpriv", "--no-new-privs", f"--bounding-set={bounds}"]
        command += [*recorder.PROGRAM, "record", "--dir", folder, "--for", "3"]
        subprocess.run(["install", "-d", "-m", "0755", "-o", "daemon", folder], check=True)  # another program's
        log = subprocess.run(command, capture_output=True, text=True, check=False).stderr
        assert "reading its process and its packets" in log, log
        print(f"with the unit's capabilities it recorded {recorder.dumped_packets(Path(folder))} packets")
    return 0


if __name__ == "__main__":
    sys.exit(main())
