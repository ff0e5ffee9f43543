"""An Incus cluster (cowsql) from a Debian 13 chroot, which the environment variable RAFT_DISSECT_INCUS_ROOT names.

mmdebstrap --variant=apt --include=incus-base,incus-client,iproute2,procps,hostname trixie FOLDER
"""

from __future__ import annotations

import os
from pathlib import Path

from tests.support.rig.lxd import LxdCluster

ROOT_VARIABLE = "RAFT_DISSECT_INCUS_ROOT"
_ENTER = """\
root=$1 lab=$2 host=$3; shift 3
hostname node$host
mount --bind "$root" "$root"
mount --bind "$lab" "$root/mnt"
mount -t proc proc "$root/proc"
mount --rbind /sys "$root/sys"
mount --rbind /dev "$root/dev"
mount -t tmpfs run "$root/run"
exec env -i PATH=/usr/sbin:/usr/bin:/usr/libexec/incus HOME=/mnt INCUS_DIR=/mnt/$host chroot "$root" "$@"
"""
"""Runs a command in the chroot. The mounts are in a private namespace, and end with the command."""


def missing_for_incus() -> str:
    """Why Incus cannot run here; empty when it can."""
    root = os.environ.get(ROOT_VARIABLE)
    return "" if root and Path(root, "usr/bin/incus").exists() else f"{ROOT_VARIABLE} names no chroot with Incus"


class IncusCluster(LxdCluster):
    """Incus is a fork of LXD with the same API, so only the commands differ."""

    def _install(self) -> None:
        """The programs are in the chroot."""

    def _daemon_command(self, host: int) -> list[str]:
        return [*self._in_chroot(host), "incusd", "--group", "root", "--logfile", f"/mnt/{host}.log"]

    def _client_command(self, host: int) -> list[str]:
        return [*self._in_chroot(host), "incus"]

    def _init_command(self, host: int) -> list[str]:
        return [*self._client_command(host), "admin", "init"]

    def _in_chroot(self, host: int) -> list[str]:
        enter = ["sh", "-ec", _ENTER, "-", os.environ[ROOT_VARIABLE], str(self._folder), str(host)]
        return [*self.network.command(host), "unshare", "--mount", "--uts", *enter]
