"""The systemd unit that `record unit` prints."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

USER = "raft-dissect"
CAPABILITIES = (
    "CAP_NET_RAW",  # to capture packets
    *("CAP_BPF", "CAP_PERFMON", "CAP_SYS_RESOURCE"),  # for the eBPF program and its ring buffer
    *("CAP_SYS_PTRACE", "CAP_DAC_READ_SEARCH", "CAP_SYS_ADMIN"),  # the server's sockets, files and network namespace
    *("CAP_CHOWN", "CAP_DAC_OVERRIDE"),  # to create the user's folders in a directory of another owner
    *("CAP_SETUID", "CAP_SETGID"),  # to drop all of these privileges
)
_UNIT = """\
# Save this as /etc/systemd/system/raft-dissect.service, then run:
{useradd}#   systemctl enable --now raft-dissect

[Unit]
Description=Flight recorder for the Raft traffic of dqlite
After=network.target
RequiresMountsFor={mounted}
StartLimitIntervalSec=0

[Service]
Type=exec
# An existing directory keeps its owner and mode; the recorder creates its own folders in it.
ExecStartPre=+/bin/sh -c {create} sh {user} {folder}
{environment}ExecStart={command}
Restart=always
RestartSec=10
KillMode=mixed
TimeoutStopSec=30
MemoryMax=1G
TasksMax=64
OOMScoreAdjust=500
LimitCORE=0
UMask=0077

# It starts as root, opens the capture, and continues as {user} without any capability.
CapabilityBoundingSet={capabilities}
NoNewPrivileges=yes
ProtectSystem=strict
ReadWritePaths={writable}
ProtectHome=read-only
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
LockPersonality=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
RestrictNamespaces=net
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK AF_PACKET
SystemCallArchitectures=native
SystemCallFilter=@system-service bpf
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
"""
_PLAIN = re.compile(r"[\w@+=:,./-]+", re.ASCII)


def unit_text(command: Sequence[str], folder: str, user: str, python_path: str | None = None) -> str:
    """Return a unit that runs a command line as a service with write access to only one folder.

    `python_path` is the folder that contains this package, if Python does not find it by default.
    """
    return _UNIT.format(
        useradd=f"#   useradd --system --shell /usr/sbin/nologin {USER}\n" if user == USER else "",
        user=_argument(user),
        folder=_argument(folder),
        create=_argument('test -e "$2" || install -d -m 0700 -o "$1" "$2"'),
        environment="" if python_path is None else f"Environment={_quoted(f'PYTHONPATH={python_path}')}\n",
        mounted=_quoted(folder),
        writable=_quoted(f"-{folder}"),
        command=" ".join(map(_argument, command)),
        capabilities=" ".join(CAPABILITIES),
    )


def _argument(word: str) -> str:
    """Quote a command-line argument, and escape it so that systemd does not expand variables."""
    return _quoted(word).replace("$", "$$")


def _quoted(word: str) -> str:
    """Quote a word as systemd.syntax(7) requires, and escape specifiers."""
    if _PLAIN.fullmatch(word):
        return word
    escaped = re.sub(r'[\\"]', r"\\\g<0>", word).replace("%", "%%")
    return '"' + re.sub(r"[\x00-\x1f\x7f]", lambda found: f"\\x{ord(found[0]):02x}", escaped) + '"'
