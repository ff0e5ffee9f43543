"""The parts of the help that argparse cannot lay out: commands by task, exit codes and examples."""

from __future__ import annotations

import textwrap
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

TASKS = {
    "diagnose a cluster": ("health", "report", "disk", "explain"),
    "follow what happens": ("live", "record", "events"),
    "inspect the protocol": ("messages", "ladder", "audit"),
    "inspect SQL and data": ("sql", "databases"),
    "share and set up": ("anonymize", "wireshark", "completion"),
}
"""All commands, grouped by task."""

EXAMPLES: dict[str, dict[str, str]] = {
    "": {
        "check the cluster on one of its servers, even if it is encrypted": "sudo raft-dissect health",
        "diagnose a capture": "raft-dissect report raft.pcap",
        "show the options and examples of a command": "raft-dissect report --help",
    },
    "health": {
        "check the cluster from any member, and connect to the others": "sudo raft-dissect health --probe",
        "after a restart, wait up to two minutes until the cluster is healthy": "sudo raft-dissect health --wait 120",
        "check a capture": "raft-dissect health --json raft.pcap",
    },
    "report": {
        "diagnose a capture": "raft-dissect report raft.pcap",
        "merge two servers' captures, and show all tables": "raft-dissect report --full node1.pcap node2.pcap",
        "write an HTML page with a timeline": "raft-dissect report --html report.html raft.pcap",
    },
    "disk": {
        "find out why the server on this host does not start": "sudo raft-dissect disk",
        "find the member with the newest log": "raft-dissect disk node1.tar.gz node2.tar.gz node3.tar.gz",
    },
    "explain": {
        "show the troubleshooting steps for a finding": "raft-dissect explain no_leader",
        "describe an audit rule": "raft-dissect explain EL-02",
        "list the topics, findings and events": "raft-dissect explain",
    },
    "live": {
        "watch an encrypted cluster from inside a server": "sudo raft-dissect live --process auto",
        "watch an interface in full-screen mode": "sudo raft-dissect live -i eth0 --screen",
        "record for a minute": "sudo raft-dissect live -i eth0 --for 60 --write raft.pcapng",
    },
    "record": {
        "record the local server's traffic, and save each incident": "sudo raft-dissect record",
        "list the incidents": "sudo raft-dissect record list",
        "write the last five minutes as a capture to share": "sudo raft-dissect record dump --last 5m --anonymize",
    },
    "events": {
        "list the events of a capture": "raft-dissect events raft.pcap",
        "list one server's events as JSON": "raft-dissect events --server 2 --json raft.pcap",
    },
    "messages": {
        "list the vote requests of term 3": "raft-dissect messages --type RequestVote --term 3 raft.pcap",
        "list the messages between two servers": "raft-dissect messages --server 1 --peer 2 raft.pcap",
    },
    "ladder": {
        "draw the first two seconds": "raft-dissect ladder --to 2 raft.pcap",
        "write term 3 as a Mermaid diagram": "raft-dissect ladder --mermaid --term 3 raft.pcap",
    },
    "audit": {
        "check every rule": "raft-dissect audit raft.pcap",
        "check only the election rules, and list each one's result": "raft-dissect audit --only EL --full raft.pcap",
        "fail a CI job on warnings": "raft-dissect audit --fail-on warning --junit audit.xml raft.pcap",
    },
    "sql": {
        "show the statements that take the most time": "raft-dissect sql --top raft.pcap",
        "list every statement with its parameters": "raft-dissect sql --values raft.pcap",
    },
    "databases": {
        "list the replicated databases": "raft-dissect databases raft.pcap",
        "extract the databases as SQLite files": "raft-dissect databases --extract out raft.pcap",
    },
    "anonymize": {
        "anonymize a capture": "raft-dissect anonymize raft.pcap public.pcapng",
        "merge and anonymize two servers' captures": "raft-dissect anonymize node1.pcap node2.pcap public.pcapng",
    },
    "wireshark": {
        "install the dissector for your user": "raft-dissect wireshark install",
        "print the dissector's path, for tshark -X lua_script:FILE": "raft-dissect wireshark path",
    },
    "completion": {
        "print the script for bash": "raft-dissect completion bash",
        "print the script for zsh": "raft-dissect completion zsh",
    },
}
"""The example command lines of each command, keyed by caption. The key "" is the top-level help."""

_USAGE_OR_BUG = {0: "success", 2: "usage error", 70: "internal error"}
_READING = _USAGE_OR_BUG | {
    3: "a capture is unreadable or damaged; partial results are printed",
    4: "cannot write output, or a requirement is missing (tshark, TLS keys)",
}
_NO_PERMISSION = "cannot write output, or a requirement is missing (permission to capture)"
EXIT_CODES: dict[str, dict[int, str]] = {
    **dict.fromkeys(("report", "events", "messages", "ladder", "sql", "anonymize"), _READING),
    "databases": _READING | {4: "a database was not extracted, or a requirement is missing (tshark, TLS keys)"},
    "audit": _READING | {1: "a finding reached --fail-on (overrides 3), or --require-raft found no Raft traffic"},
    "health": _READING
    | {
        0: "healthy",
        4: _NO_PERMISSION,
        10: "degraded: a server is missing or lagging, or a fault is ongoing",
        11: "no leader; with --local, also a server that is not running",
        12: "unknown: the capture does not show the state",
    },
    "live": _USAGE_OR_BUG | {3: "no such interface or process, or cannot write the capture", 4: _NO_PERMISSION},
    "disk": _USAGE_OR_BUG
    | {
        0: "no damage found",
        1: "a directory is damaged, or the logs conflict",
        3: "DIR is unreadable, or has no Raft files",
        4: "cannot write output, or no permission to read DIR",
        12: "unknown: the server is running, or a file cannot be verified",
    },
    "explain": _USAGE_OR_BUG | {2: "usage error, or unknown NAME"},
    "wireshark": _USAGE_OR_BUG | {4: "tshark is missing or too old, or cannot install or load the dissector"},
}
"""The meaning of each exit code, by command."""


def commands_text(summaries: Mapping[str, str], width: int) -> str:
    """Return the commands with their summaries, grouped by task."""
    column = max(map(len, summaries))
    lines = []
    for task, names in TASKS.items():
        lines += ["", f"{task}:"]
        for name in names:
            label = f"  {name:<{column}}  "
            lines += textwrap.wrap(summaries[name], width, initial_indent=label, subsequent_indent=" " * len(label))
    return "\n".join(lines) + "\n"


def exit_codes_text(command: str, width: int) -> str:
    """Return the exit codes of a command as a list; empty if `EXIT_CODES` has none."""
    lines = [
        textwrap.fill(meaning, width, initial_indent=f"  {code:<2}  ", subsequent_indent=" " * 6)
        for code, meaning in sorted(EXIT_CODES.get(command, {}).items())
    ]
    return "\nexit codes:\n" + "\n".join(lines) + "\n" if lines else ""


def examples_text(command: str) -> str:
    """Return the examples of a command. They are never wrapped, so that they can be copied."""
    return "\nexamples:\n" + "".join(f"  # {purpose}\n  {line}\n" for purpose, line in EXAMPLES[command].items())
