"""Promises of the manual: probes leave a cluster unchanged and cause no finding, and the recipe for ssh works."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.soak.hosts.lab import Result
from tests.support.paths import ROOT
from tests.support.rig.stored import stored_term

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.soak.hosts.lab import Lab

_ROUNDS = 1000
_PROBES = """
import sys
sys.path.insert(0, sys.argv[1])
from raft_dissect.host.probes import Api, probe
from raft_dissect.values import Member
members = [Member(address, "voter") for address in sys.argv[4:]]
rounds = (probe(members, api=Api() if sys.argv[2] == "1" else None) for _ in range(int(sys.argv[3])))
print(sum(found.outcome == "responded" for each in rounds for found in each))
"""
_VARYING_FILES = 10
"""The connections of the cluster's own clients come and go."""
_SERVE = """\
mount --rbind /tmp /mnt
mount -t tmpfs tmp /tmp
for shared in {shared}; do mkdir -p /tmp/$shared; mount --bind /mnt/$shared /tmp/$shared; done
mount -t tmpfs run /run
mkdir /run/sshd
mount --bind {folder}/passwd /etc/passwd
mount --bind {folder}/shadow /etc/shadow
exec {sshd} -i -f {folder}/sshd_config
"""


@contextmanager
def _recorder(lab: Lab, host: int) -> Iterator[Path]:
    """Yield the directory of a recorder that runs at a member."""
    directory = lab.folder / f"recorder{host}"
    command = [*lab.at(host), *lab.program, "record", "--dir", str(directory)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as recorder:
        try:
            clock.require("the recorder", lambda: any(directory.glob("ring/*.gz")), 60)
            yield directory
            if recorder.poll() is not None:
                raise OSError(f"the recorder at member {host} has exited")
        finally:
            recorder.terminate()


def _probe(lab: Lab, host: int, rounds: int) -> int:
    """Probe all members from one of them, and return the number of responses."""
    addresses = [lab.network.endpoint(member, lab.cluster.port) for member in lab.members]
    arguments = [lab.program[-1], str(int(lab.is_lxd)), str(rounds), *addresses]
    command = [*lab.network.command(host), sys.executable, "-c", _PROBES, *arguments]
    return int(subprocess.run(command, capture_output=True, check=True, timeout=600).stdout)


def failing_probes(lab: Lab) -> None:
    """The followers need no connection to each other. One rejects the other's probes, and then misses its ARP too."""
    first, second, third = lab.members
    with _recorder(lab, first) as at_leader, _recorder(lab, second) as at_prober:
        lab.network.firewall(third, "-s", lab.network.ip(second), "-p", "tcp", "--syn", "-j", "REJECT")
        responses = 0
        for _ in range(5):
            responses += _probe(lab, second, 1)
            clock.sleep(2)
        for host in (second, third):
            lab.situation.run(0, "bridge", "link", "set", "dev", lab.network.port(host), "isolated", "on")
        lab.situation.run(second, "ip", "neighbour", "flush", "to", lab.network.ip(third))
        responses += _probe(lab, second, 3)
        clock.sleep(8)
    for directory in (at_leader, at_prober):
        command = [*lab.program, "report", "--json", *map(str, sorted(directory.glob("ring/*.gz")))]
        findings = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)["findings"]
        found = [finding["text"] for finding in findings if finding["severity"] != "note"]
        found += [path.parent.name for path in directory.rglob("manifest.json")]
        verdict = "FALSE" if found else "ok" if responses == 2 * 8 else "ERROR"
        lab.results.append(Result(directory.name, verdict, f"{responses} responses; {found or 'no finding'}"))


def thousand_probes(lab: Lab) -> None:
    """The second member probes all, while a recorder runs at the leader."""
    first, second, _ = lab.members

    def state() -> tuple[object, list[int], list[int]]:
        terms = [stored_term(lab.data(host)) for host in lab.members]
        return lab.roles()[1:], terms, [len(os.listdir(f"/proc/{lab.cluster.process(h)}/fd")) for h in lab.members]

    with _recorder(lab, first) as directory:
        before, logged = state(), len(lab.cluster.output(first))
        responses = _probe(lab, second, _ROUNDS)
        clock.sleep(5)
        after = state()
    incidents = [path.name for path in directory.rglob("manifest.json")]
    lines = Counter(re.sub(r"\d+", "N", line) for line in lab.cluster.output(first)[logged:].splitlines())
    has_leak = any(new - old > _VARYING_FILES for old, new in zip(before[2], after[2], strict=True))
    is_unchanged = responses == 3 * _ROUNDS and before[:2] == after[:2] and not (incidents or has_leak)
    output = (
        f"{responses} responses; roles, terms and open files {before} -> {after}; {len(incidents)} incidents; "
        f"the leader logged {lines.most_common(2) or 'nothing'}"
    )
    lab.results.append(Result(f"{_ROUNDS} probes of each member", "ok" if is_unchanged else "FALSE", output))


def ssh_recipe(lab: Lab) -> None:
    """Run the recipe of the troubleshooting guide. Each sshd runs on a pipe, with a /tmp of its own for files."""
    sshd, folder = shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin"), lab.folder
    if sshd is None:
        raise OSError("sshd is not installed (Debian: openssh-server)")
    (folder / "bin").mkdir()
    for name, text in (("sudo", 'exec "$@"'), ("raft-dissect", f'exec {shlex.join(lab.program)} "$@"')):
        (folder / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / "bin" / name).chmod(0o755)
    for key in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
    proxies = (f"Host node{host}\n ProxyCommand sh {folder}/enter{host}\n" for host in lab.members)
    needed = (folder, lab.cluster.folder, ROOT, Path(lab.program[-1]).parent)
    shared = [str(path.relative_to("/tmp")) for path in needed if Path("/tmp") in path.parents]
    files = {
        "passwd": f"{Path('/etc/passwd').read_text()}sshd:x:990:65534::/run/sshd:/usr/sbin/nologin\n",
        "shadow": "root:*:1::::::\n",
        "sshd_config": f"HostKey {folder}/host\nAuthorizedKeysFile {folder}/user.pub\nStrictModes no\nUsePAM no\n"
        f"SetEnv PATH={folder}/bin:/usr/bin:/bin\n",
        "serve": _SERVE.format(folder=folder, sshd=sshd, shared=shlex.join(shared)),
        "config": f"{''.join(proxies)}Host *\n IdentityFile {folder}/user\n IdentitiesOnly yes\n LogLevel ERROR\n"
        " StrictHostKeyChecking no\n UserKnownHostsFile /dev/null\n",
    }
    files |= {
        f"enter{host}": shlex.join(["exec", *lab.at(host), "sh", "-e", f"{folder}/serve"]) for host in lab.members
    }
    for name, text in files.items():
        (folder / name).write_text(text)
    victim = lab.members[2]
    lab.inflict("hang", victim)
    recipe = re.search(r"```sh\n(for host.*?)```", (ROOT / "docs/troubleshooting.md").read_text(), re.DOTALL)[1]
    script = f'PATH={folder}/bin:$PATH; ssh() {{ command ssh -F {folder}/config "$@"; }}\n{recipe}'
    command = [*lab.network.command(0), "bash", "-c", script]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    report = " ".join(done.stdout.split())
    is_named = re.search(rf"Leader: server \S+\.{lab.members[0]} .*Server \S+\.{victim} is paused", report)
    verdict = "ok" if is_named and all(f"node{host}.pcapng" in report for host in lab.members) else "MISSED"
    lab.results.append(Result("the recipe", verdict, report[:300] or done.stderr))
