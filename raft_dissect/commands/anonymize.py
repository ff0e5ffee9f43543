"""The `anonymize` command: writes a capture that is safe to share."""

from __future__ import annotations

import os
from itertools import chain
from typing import TYPE_CHECKING

from raft_dissect.capture import open_capture
from raft_dissect.capture.source import is_pipe
from raft_dissect.commands.exits import DAMAGED, FINE, complain, usage
from raft_dissect.commands.outputs import write_private
from raft_dissect.report.words import other_connections
from raft_dissect.streams.wrappers import is_wrapped
from raft_dissect.util.units import counted
from raft_dissect.values import CaptureProblem, Packet, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence

    from raft_dissect.anonymous.rewriting import Item as Anonymized
    from raft_dissect.capture.running_time import Item
    from raft_dissect.commands.arguments import Commands

_DESCRIPTION = """\
Write a copy of a capture that is safe to share. Addresses and names get pseudonyms, and all content is removed.
Times, lengths, ports, terms, indexes and server ids are kept. The diagnosis stays the same, except where it
needs removed data, such as a certificate."""
_READ = ("raft", "dqlite_client", "empty")
"""The kinds of streams whose messages are preserved. For other streams, only the lengths are kept."""
_ETHERNET = 1
_PCAP, _PCAPNG = ".pcap", ".pcapng"
_PCAP_END_NS = (1 << 32) * 1_000_000_000
"""The earliest timestamp that the pcap format cannot represent, in the year 2106."""


def add(commands: Commands) -> None:
    command = commands.add_parser(
        "anonymize", help="write an anonymized capture that is safe to share", description=_DESCRIPTION
    )
    command.set_defaults(run=run)
    command.add_argument("files", metavar="IN", nargs="+", help="capture files; several are merged")
    command.add_argument("out", metavar="OUT", help="the file to write, .pcapng or .pcap; never overwritten")


def run(options: argparse.Namespace) -> int:
    from raft_dissect.anonymous import Anonymizer  # imported lazily: start-up time
    from raft_dissect.capture.encoding import pcap_file, pcapng_file

    _check(options)
    anonymizer, source = Anonymizer(), _Source(options.files)
    for item in source.items():
        _check_times(item, options.out)
        anonymizer.scan(item)
    streams = anonymizer.finish()
    rewritten = anonymizer.rewritten(_Source(options.files).items())
    link_type = min(source.link_types, default=_ETHERNET)
    if options.out.endswith(_PCAPNG):
        parts = pcapng_file(rewritten, link_type if source.has_records else None, source.ports)
    elif len(source.link_types) > 1:
        usage(f"packets with different link types require a {_PCAPNG} file")
    else:
        parts = pcap_file((item for item in rewritten if isinstance(item, (Packet, PacketBlock))), link_type)
    write_private(options.out, parts)
    print(f"{options.out}: {counted(source.packets, 'packet')} anonymized")
    if others := {kind: number for kind, number in streams.items() if kind not in _READ}:
        print(f"other traffic keeps only its lengths{other_connections(others)}")
    if source.has_records and options.out.endswith(_PCAP):
        complain(f"process events and time markers were omitted, because they require {_PCAPNG}")
    for problem in source.problems:
        complain(
            f"{options.files[problem.file]}: after frame {problem.frame}, at byte {problem.offset}: {problem.detail}"
        )
    return DAMAGED if source.problems else FINE


def anonymized_pcapng(files: Sequence[str]) -> Iterator[bytes]:
    """Anonymize an undamaged capture, and return the resulting pcapng file in chunks."""
    from raft_dissect.anonymous import Anonymizer  # as above
    from raft_dissect.capture.encoding import pcapng_file

    anonymizer, source = Anonymizer(), _Source(files)
    for item in source.items():
        anonymizer.scan(item)
    anonymizer.finish()
    link_type = min(source.link_types, default=_ETHERNET) if source.has_records else None
    return pcapng_file(anonymizer.rewritten(_Source(files).items()), link_type, source.ports)


def _check(options: argparse.Namespace) -> None:
    """Exit on usage errors, before the capture is read."""
    if any(map(is_pipe, options.files)):
        usage("IN is read twice, so it must be a file and not a pipe")
    if not options.out.endswith((_PCAP, _PCAPNG)):
        usage(f"OUT must end in {_PCAPNG} or {_PCAP}, which selects the format")
    os.stat(os.path.dirname(options.out) or os.curdir)
    if os.path.lexists(options.out):
        usage(f"{options.out} already exists, and is not overwritten")


def _check_times(item: Anonymized, out: str) -> None:
    times = item.columns.times[item.begin : item.end] if isinstance(item, PacketBlock) else [item.time_ns or 0]
    if min(times) < 0:
        usage("the capture has a time before 1970, which cannot be written")
    if out.endswith(_PCAP) and max(times) >= _PCAP_END_NS:
        usage(f"the capture has a time after 2106, which {_PCAP} cannot hold; use {_PCAPNG}")


class _Source:
    """One pass over the input files, which also collects their link types and read errors."""

    def __init__(self, files: Sequence[str]) -> None:
        self._files = files
        self.packets = 0
        self.link_types: set[int] = set()
        self.problems: list[CaptureProblem] = []
        self.has_records = False
        """Whether a process was traced, or there are time markers."""
        self.ports: list[int] | None = None

    def items(self) -> Iterator[Anonymized]:
        """Yield the packets, process events and drop records.

        Packets are numbered from 1, and are decapsulated by tshark where necessary.
        """
        with open_capture(self._files) as capture:
            self.ports = capture.ports
            for item in _unwrapped(capture.blocks()):
                if isinstance(item, CaptureProblem) and item.kind == "dropped":
                    yield item
                elif isinstance(item, CaptureProblem):
                    self.problems.append(item)
                elif isinstance(item, (ProcessEvent, TimePassed)):
                    self.has_records = True
                    yield item
                elif isinstance(item, PacketBlock) and len(item):
                    yield self._numbered(item)
                elif isinstance(item, Packet):
                    self.packets += 1
                    self.link_types.add(item.link_type)
                    yield item._replace(frame=self.packets, file=0)

    def _numbered(self, old: PacketBlock) -> PacketBlock:
        block = PacketBlock(old.columns, old.begin, old.end, old.buffer, old.link_type, self.packets + 1, 0)
        block.is_from_process = old.is_from_process
        self.packets += len(block)
        self.has_records |= block.is_from_process
        self.link_types.add(block.link_type)
        return block


def _unwrapped(items: Iterator[Item]) -> Iterator[Item]:
    """Yield the items, decapsulated by tshark if the first packets require it.

    Raises UnavailableError if tshark is required but missing, because anonymizing would discard every packet.
    """
    from raft_dissect.capture.tshark.unwrapping import TsharkUnwrapper  # imported lazily: start-up time

    for first in items:
        if isinstance(first, PacketBlock):
            break
        yield first  # such as TLS secrets or a process event
    else:
        return
    unwrapping = TsharkUnwrapper() if is_wrapped(first) else None
    try:
        for item in chain((first,), items):
            yield from (item,) if unwrapping is None else unwrapping.feed(item)
    finally:
        if unwrapping is not None:
            unwrapping.stop()
