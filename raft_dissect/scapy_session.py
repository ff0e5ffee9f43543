"""`sniff(session=RaftSession)`: every RPC message of a capture as one Scapy packet, whatever the segmentation."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from scapy.config import conf
from scapy.packet import Packet
from scapy.sessions import DefaultSession
from scapy.utils import EDecimal

from raft_dissect import values
from raft_dissect.layers import from_message
from raft_dissect.layers.frames import Envelopes
from raft_dissect.layers.pairing import Pairing
from raft_dissect.layers.ports import checked
from raft_dissect.streams import Engine
from raft_dissect.util.reprs import brief

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence

    from scapy.supersocket import SuperSocket

    from raft_dissect.layers import RaftMessage

_MAX_PACKET = 1 << 18
"""Receive buffer size in bytes. Scapy's default of 65535 truncates packets that offloading has merged."""


class RaftSession(DefaultSession):
    """A Scapy session that yields RPC messages instead of TCP segments.

    It reassembles streams with this package's engine, which handles retransmissions, reordering, gaps and several
    messages per segment. Each packet has `frame`, `stream`, `src`, `dst`, `evidence`, and the `time` at which it was
    completed. It is the message's layer alone, but `wrpcap`, `sessions()` and `packet[TCP]` see synthesized Ethernet,
    IP and TCP headers.

    - `ports`: one port or several. By default Raft is recognised by its content, on any port.
    - `layout`: the wire layout to assume when a message is ambiguous.
    - `keep_payload`: if false, entries and snapshots have no data, which saves memory.
    - `on_event`: called with every other engine event, such as diagnostics and streams that open or close.

    Raises ValueError for an invalid port or an unknown layout.
    """

    def __init__(
        self,
        ports: int | Collection[int] | None = None,
        *,
        layout: str | None = None,
        keep_payload: bool = True,
        on_event: Callable[[values.Event], object] | None = None,
    ) -> None:
        super().__init__()
        self._ports = None if ports is None else checked(*((ports,) if isinstance(ports, int) else ports))
        self._layout = layout
        self._keep_payload = keep_payload
        self._on_event = on_event
        self._engine = self._new_engine()
        self._pairing, self._envelopes = Pairing(), Envelopes()
        self._frames: list[int] = []
        """The number of packets so far, per file or interface."""
        self._sources: WeakKeyDictionary[Any, int] = WeakKeyDictionary()
        """The sockets that have not ended, with the index of each."""

    def __repr__(self) -> str:
        return brief(self, ports=self._ports, packets=sum(self._frames))

    def recv(self, sock: SuperSocket) -> Iterator[Packet]:
        """Scapy's hook: read one packet from a socket, and yield the messages that it completes."""
        if sock not in self._sources:
            self._sources[sock] = len(self._frames)
            self._frames.append(0)
        source = self._sources[sock]
        try:
            # Dissect only the link layer: the engine parses the rest from the raw bytes.
            packet = sock.recv(_MAX_PACKET, stop_dissection_after=Packet)
        except EOFError:
            del self._sources[sock]
            if not self._sources:
                yield from self.close()
            raise
        if packet is not None:
            yield from self.feed(packet, source)

    def feed(self, packet: Packet, source: int = 0) -> list[RaftMessage]:
        """Process one captured packet, including its link layer, and return the messages that it completes.

        `source` is the 0-based index of the file or interface.
        """
        self._frames.extend([0] * (source + 1 - len(self._frames)))
        self._frames[source] += 1
        return self._packets(self._engine.feed(_as_value(packet, self._frames[source], source)))

    def close(self) -> list[RaftMessage]:
        """End the capture, and return the messages that were still pending. Later packets start a new capture."""
        engine, self._engine = self._engine, self._new_engine()
        self._frames = []
        found = self._packets(engine.close())
        self._pairing, self._envelopes = Pairing(), Envelopes()
        return found

    def _new_engine(self) -> Engine:
        return Engine(self._ports, layout=self._layout, keep_payload=self._keep_payload)

    def _packets(self, events: Sequence[values.Event]) -> list[RaftMessage]:
        found = []
        for event in events:
            if isinstance(event, values.Message):
                found.append(from_message(event))
                found[-1].envelope = self._envelopes.add(event)
                self._pairing.add(found[-1], event.stream)
                continue
            if (stream := _interrupted(event)) is not None:
                self._pairing.interrupt(stream)
                self._envelopes.interrupt(event)
            if self._on_event is not None:
                self._on_event(event)
        return found


def _interrupted(event: values.Event) -> values.Stream | None:
    """The stream that an event shows to have ended, or to have lost whole messages."""
    if isinstance(event, values.Diagnostic) and event.gap is not None and event.gap.cost in ("framing", "unframed"):
        return event.stream
    return event.stream if isinstance(event, values.StreamClosed) else None


def _as_value(packet: Packet, frame: int, source: int) -> values.Packet:
    data = packet.original or bytes(packet)
    link_type = conf.l2types.layer2num.get(type(packet), -1)
    time_ns = int(EDecimal(packet.time) * 1_000_000_000)
    return values.Packet(data, time_ns, link_type, packet.wirelen or len(data), frame, source)
