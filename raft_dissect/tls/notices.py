"""Notices for the user about TLS connections that could not be decrypted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from raft_dissect.tls.decryption import Decryption


def remarks(decryption: Decryption) -> list[str]:
    """Return one message for each reason why connections were not decrypted."""
    counts = decryption.counts
    lines = []
    if decryption.without_tshark is not None:
        count = counted(counts["without_tshark"], "TLS connection")
        lines.append(
            f"the capture holds secrets for {count}, but tshark is needed: {decryption.without_tshark.problem}"
        )
    if no_secret_matches(decryption):
        lines.append(
            f"no secret matches any of the {counted(counts['without_secret'], 'TLS connection')}: "
            "the key log belongs to other connections, or was started too late"
        )
    elif counts["without_secret"]:
        count = counted(counts["without_secret"], "TLS connection")
        lines.append(f"{count} could not be decrypted: no matching secret")
    if counts["failed"]:
        lines.append(f"{counted(counts['failed'], 'TLS connection')} could not be decrypted: {decryption.failure}")
    if counts["begun_midway"]:
        count = counted(counts["begun_midway"], "TLS connection")
        lines.append(f"{count} could not be decrypted: the handshake is not in the capture")
    return lines


def no_secret_matches(decryption: Decryption) -> bool:
    """Whether the capture has TLS, but no secret matches any of its connections."""
    counts = decryption.counts
    opened = counts["decrypted"] or counts["failed"] or counts["without_tshark"]
    return bool(counts["without_secret"]) and not opened
