"""Identify files that are not readable captures, and suggest the command that converts them."""

from __future__ import annotations

import re
from pathlib import PurePath
from shlex import quote
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture import pcap_records, pcapng_blocks
from raft_dissect.capture.records import LARGEST_RECORD
from raft_dissect.capture.recovery import ENOUGH_RECORDS, Search

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.recovery import Rules

_SHOWN = 4
_TEXT_SIZE = 24
"""The number of bytes examined to recognize a text file."""
_REACH = 1000
"""Consecutive records must span this many bytes to identify a capture whose start is missing."""
_STEPS = 10_000
_INTERFACES = 8
_TAR_MAGIC_AT = 257

_CONVERT = "convert it with Wireshark's editcap: editcap -F pcapng {old} {new}"
_AGAIN = "transfer it again in binary mode"
_BY_POWERSHELL = (
    "UTF-16 text, probably a capture that PowerShell's > has destroyed; write the capture with tcpdump -w FILE, "
    "and copy that file"
)


class _Kind(NamedTuple):
    pattern: re.Pattern[bytes]
    """Matches the first bytes of the file."""
    what: str
    advice: str | None
    """The remedy. `{old}` is the file's name, and `{new}` a name for the converted capture."""


def _kind(pattern: bytes, what: str, advice: str | None = _CONVERT) -> _Kind:
    return _Kind(re.compile(pattern, re.DOTALL), what, advice)


_MAGICS = rb"(?:d4 ?c3 ?b2 ?a1|4d ?3c ?b2 ?a1|a1 ?b2 ?c3 ?d4|a1 ?b2 ?3c ?4d|0a ?0d ?0d ?0a)"
_DUMP = rb"\s*0{3,8} +(?!" + _MAGICS + rb")"
_FROM_TEXT = "convert it with Wireshark's text2pcap: "
_KINDS = (
    _kind(rb"snoop\0\0\0", "a Solaris snoop capture"),
    _kind(rb"\xa1\xb2\xcd\x34|\x34\xcd\xb2\xa1", "a modified pcap capture"),
    _kind(rb"RTSS|GMBU", "a Microsoft Network Monitor capture"),
    _kind(rb"TRSNIFF data|XCP\0", "a Sniffer capture"),
    _kind(rb"ObserverPktBuffe", "a Viavi Observer capture"),
    _kind(rb"\x05VNF", "a Visual Networks capture"),
    _kind(rb"\n\r\n", "a pcapng capture damaged by a transfer in text mode", _AGAIN),
    _kind(rb"\r\n\r\r\r\n", "a pcapng capture damaged by a transfer in text mode", _AGAIN),
    _kind(rb"PK\x03\x04", "a ZIP archive", "unpack it, and pass the captures inside: unzip {old}"),
    _kind(rb"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "unpack it, and pass the captures inside: 7z x {old}"),
    _kind(
        rb".{%d}ustar" % _TAR_MAGIC_AT,
        "a tar archive",
        "pass a data directory's archive to `raft-dissect disk`, or unpack the captures inside: tar xf {old}",
    ),
    _kind(rb"\x1f\x9d", "compressed by compress", "unpack it: uncompress {old}"),
    _kind(rb"\xff\xfe|\xfe\xff", _BY_POWERSHELL, None),
    _kind(
        rb"\s*(?i:<!doctype|<html)", "a web page, not a capture; the download may have failed or required a login", None
    ),
    _kind(rb"1MOyoQ|TTyyoQ|obLD1|obI8T|Cg0NC", "a capture in base64", "decode it: base64 -d {old} > {new}"),
    _kind(rb"0{8}: " + _MAGICS, "a hex dump of a capture", "convert it back: xxd -r {old} {new}"),
    _kind(_MAGICS, "a hex dump of a capture", "convert it back: xxd -r -p {old} {new}"),
    _kind(_DUMP + rb"(?:[0-9a-fA-F]{2} ){16} +\S", "a hex dump of packets", _FROM_TEXT + "text2pcap -a {old} {new}"),
    _kind(_DUMP + rb"(?:[0-9a-fA-F]{2} ){4}", "a hex dump of packets", _FROM_TEXT + "text2pcap {old} {new}"),
)
"""The file types that are commonly mistaken for a capture."""


def describe_unknown(head: bytes, path: str) -> str:
    """Return one line that identifies the non-capture file at `path` from `head`, and suggests a remedy."""
    for kind in _KINDS:
        if kind.pattern.match(head):
            return f"it is {kind.what}{_advised(kind.advice, path)}"
    if _is_text(head[:_TEXT_SIZE]):
        # Do not quote the text: a file that was named by mistake may contain secrets.
        return "it is text, not a capture; tcpdump -w FILE writes a capture"
    if len(head) < _SHOWN:
        return f"it has {len(head)} bytes, too few for a capture; copy or record it again"
    if _is_part(head):
        return "it is a later part of a capture that was split; join all parts in order: cat PART1 PART2 > WHOLE"
    return (
        f"it is not a pcap or pcapng capture (it begins {head[:_SHOWN].hex(' ')}); if Wireshark opens it, "
        f"convert it: {for_shell('editcap -F pcapng {old} {new}', path)}"
    )


def _advised(advice: str | None, path: str) -> str:
    return "" if advice is None else f"; {for_shell(advice, path)}"


def for_shell(advice: str, path: str) -> str:
    """Fill `{old}` and `{new}` in `advice` with the shell-quoted names of the file and of its converted copy."""
    old = "FILE" if path == "-" else path
    new = PurePath(old).with_suffix(".pcapng")
    if str(new) == old:
        new = new.with_stem(f"{new.stem}-new")
    return advice.format(old=quote(old), new=quote(str(new)))


def _is_text(start: bytes) -> bool:
    return len(start) >= _SHOWN and all(32 <= byte < 127 or byte in b"\t\n\r" for byte in start)


def _is_part(head: bytes) -> bool:
    """Whether the data contains capture records but no file header."""
    return any(
        Search(rules, 0, _REACH, fewest=ENOUGH_RECORDS, steps=_STEPS).run(head, 0, at_end=True) for rules in _rules()
    )


def _rules() -> Iterator[Rules]:
    for order in "<>":
        records = pcap_records.RecordFormat(order, 1, LARGEST_RECORD, lengths_may_be_swapped=False)
        yield pcap_records.search_rules(records, None)
        yield pcapng_blocks.search_rules(pcapng_blocks.LAYOUTS[order], [object()] * _INTERFACES)
