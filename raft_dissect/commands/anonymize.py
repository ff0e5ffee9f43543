"""The `anonymize` command: writes a capture that is safe to share."""

from __future__ import annotations

import os
from itertools import chain
from typing import TYPE_CHECKING

from raft_dissect.capture import open_capture
from raft_dissect.capture.source import STANDARD_INPUT
from raft_dissect.commands.exits import DAMAGED, FINE, complain, usage
from raft_dissect.commands.outputs import write_private
from raft_dissect.report.words import other_connections
from raft_dissect.streams.wrappers import is_wrapped
from raft_dissect.util.units import counted
from raft_dissect.values import CaptureProblem, Packet
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence

    from raft_dissect.commands.arguments import Commands
    from raft_dissect.values.capture_time import Item

_DESCRIPTION = """\
Write a copy of a capture that is safe to share. Addresses and names get pseudonyms, and all content is removed.
Times, lengths, ports, terms, indexes and server ids are kept, so the diagnosis stays the same."""
_READ = ("raft", "dqlite_client", "empty")
"""Connections whose messages are kept."""
_PCAP, _PCAPNG = ".pcap", ".pcapng"
_PCAP_END_NS = (1 << 32) * 1_000_000_000
"""The first time that a pcap file cannot hold, in the year 2106."""


def add(commands: Commands) -> None:
    command = commands.add_parser(
        "anonymize", help="write an anonymized capture that is safe to share", description=_DESCRIPTION
    )
    command.set_defaults(run=run)
    command.add_argument("files", metavar="IN", nargs="+", help="capture files; several become one capture")
    command.add_argument("out", metavar="OUT", help="the file to write, .pcapng or .pcap; never overwritten")


def run(options: argparse.Namespace) -> int:
    from raft_dissect.anonymous import Anonymizer  # start-up counts: each command imports what it needs
    from raft_dissect.capture.packet_files import pcap_file, pcapng_file

    _check(options)
    anonymizer = Anonymizer()
    problems: list[CaptureProblem] = []
    links = set()
    packets = 0
    for packet in _packets(options.files, problems):
        _check_time(packet, options.out)
        anonymizer.look(packet)
        links.add(packet.link_type)
        packets += 1
    streams = anonymizer.finish()
    rewritten = anonymizer.rewritten(_packets(options.files, []))
    if options.out.endswith(_PCAP):
        if len(links) > 1:
            usage("packets of several link types need a .pcapng file")
        write_private(options.out, pcap_file(rewritten, next(iter(links), 1)))
    else:
        write_private(options.out, pcapng_file(rewritten))
    others = {kind: number for kind, number in streams.items() if kind not in _READ}
    print(f"{options.out}: {counted(packets, 'packet')} without names and contents")
    if others:
        print(f"only lengths are kept of other traffic{other_connections(others)}")
    for problem in problems:
        complain(
            f"{options.files[problem.file]}: after frame {problem.frame}, at byte {problem.offset}: {problem.detail}"
        )
    return DAMAGED if problems else FINE


def _check(options: argparse.Namespace) -> None:
    """Refuse what cannot work before the capture is read."""
    if STANDARD_INPUT in options.files:
        usage("IN is read twice, so it must be a file")
    if not options.out.endswith((_PCAP, _PCAPNG)):
        usage(f"the name of OUT must end in {_PCAPNG} or {_PCAP}, which is the format")
    os.stat(os.path.dirname(options.out) or os.curdir)
    if os.path.lexists(options.out):
        usage(f"{options.out} already exists, and is not overwritten")


def _check_time(packet: Packet, out: str) -> None:
    if packet.time_ns < 0:
        usage(f"packet {packet.frame} has a time before 1970, which cannot be written")
    if packet.time_ns >= _PCAP_END_NS and out.endswith(_PCAP):
        usage(f"packet {packet.frame} has a time after 2106, which {_PCAP} cannot hold; use {_PCAPNG}")


def _packets(files: Sequence[str], problems: list[CaptureProblem]) -> Iterator[Packet]:
    """All packets, numbered from 1, without link types and tunnels that only tshark knows."""
    with open_capture(files) as capture:
        number = 0
        for item in _unwrapped(capture.blocks()):
            if isinstance(item, CaptureProblem):
                problems.append(item)
            elif isinstance(item, (Packet, PacketBlock)):
                for packet in (item,) if isinstance(item, Packet) else item:
                    number += 1
                    yield packet._replace(frame=number, file=0)


def _unwrapped(items: Iterator[Item]) -> Iterator[Item]:
    """The same items, unwrapped by tshark where the first packets show that they need it.

    Raises UnavailableError where it is not installed: nothing would be left of them.
    """
    from raft_dissect.capture.tshark.unwrapping import Unwrapping  # few captures need it

    first = next(items, None)
    if first is None:
        return
    unwrapping = Unwrapping() if isinstance(first, PacketBlock) and is_wrapped(first) else None
    try:
        for item in chain((first,), items):
            yield from (item,) if unwrapping is None else unwrapping.feed(item)
    finally:
        if unwrapping is not None:
            unwrapping.stop()
