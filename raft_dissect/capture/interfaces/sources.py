"""What is captured on: one interface, all that match patterns, or any, each with a ring of its own."""

from __future__ import annotations

import math
import time
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.interfaces.devices import is_pattern, matches
from raft_dissect.capture.interfaces.kernel_filter import MOST_INTERFACES, cooked_filter, device_filter, empty_filter
from raft_dissect.capture.interfaces.ring import Ring
from raft_dissect.capture.interfaces.ring_scan import LINK_COOKED

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.capture.interfaces.devices import Device
    from raft_dissect.capture.interfaces.names import InterfaceNames
    from raft_dissect.values.batches import PacketBlock

_GONE_SECONDS = 1.0
"""When an interface is told of as gone at the latest; before that its last packets are waited for."""
_RETURN_SECONDS = 2.0
"""How long the capture waits for its last interface to be made anew, as by a restart of the network, before it ends."""

ANY = "any"


class Options(NamedTuple):
    ports: Collection[int] | None
    """Of TCP; None takes all."""
    ring_size: int
    """Bytes."""
    promiscuous: bool = True


class Change(NamedTuple):
    is_gone: bool
    """Otherwise it was set down."""
    interface: str


class _Leaving(NamedTuple):
    """An interface that is gone, of which there may still be packets in the ring."""

    device: Device
    mark: int
    """Packets that had been taken when it was seen to be gone."""
    deadline: float
    """When it is told of in any case, in monotonic seconds."""


class InterfaceSource(ABC):
    """One ring, and what it captures on; the packets of one come in the order of the kernel."""

    def __init__(self, name: str, file: int, ring: Ring, numbers: dict[int, int] | None, names: InterfaceNames) -> None:
        self.name = name
        """As the user gave it."""
        self.ring = ring
        self._file = file
        self._names = names
        self._numbers = numbers
        self._scan = ring.scan(numbers, names.received)
        self._blocks: list[PacketBlock] = []
        self._delivered = self._dropped = 0
        self._leaving: list[_Leaving] = []
        self._ends = 0.0
        """Until when an interface that is gone may come back, in monotonic seconds."""
        self._down: set[int] = set()
        self._changes: list[Change] = []

    @property
    @abstractmethod
    def link_types(self) -> set[int]:
        """The LINKTYPE_ numbers that packets have, as far as there are interfaces."""

    @property
    @abstractmethod
    def is_over(self) -> bool:
        """Whether there is no interface any more, and none came back in time."""

    @abstractmethod
    def look(self, devices: dict[str, Device]) -> None:
        """See what became of the interfaces."""

    @property
    def is_empty(self) -> bool:
        """Whether all packets that the kernel has taken were taken from here, too."""
        return not self._blocks and self._delivered >= self.ring.counts().taken

    def head(self) -> PacketBlock | None:
        if not self._blocks:
            self._delivered = self.ring.passed
            while not self._blocks and self.ring.is_ready:
                self._blocks = self.ring.take(self._scan, self._file)
        return self._blocks[0] if self._blocks else None

    def pop_all(self) -> PacketBlock | None:
        return None if self.head() is None else self._blocks.pop(0)

    def pop_until(self, time_ns: int) -> PacketBlock:
        """Take the next packets, which are there, up to a time, but one at least."""
        block = self._blocks[0]
        times = block.columns.times
        end = block.end if times[block.end - 1] <= time_ns else block.begin + 1
        while end < block.end and times[end] <= time_ns:
            end += 1
        if end == block.end:
            return self._blocks.pop(0)
        self._blocks[0] = block.part(end, block.end)
        return block.part(block.begin, end)

    def new_drops(self) -> int:
        """Packets that the kernel had to drop since this was asked last."""
        dropped = self.ring.counts().dropped
        new, self._dropped = dropped - self._dropped, dropped
        return new

    def discard(self) -> int:
        """Count the packets that are still unread as dropped, and return their number. The source must be stopped."""
        count = self.ring.discard(sum(map(len, self._blocks)))
        self._blocks.clear()
        return count

    def changes(self) -> list[Change]:
        """What happened to interfaces, once all that was captured on them before was taken from here."""
        now = time.monotonic()
        while self._leaving and (self._delivered >= self._leaving[0].mark or now >= self._leaving[0].deadline):
            gone = self._leaving.pop(0)
            self._forget(gone.device.ifindex)
            self._changes.append(Change(True, gone.device.name))
        changes, self._changes = self._changes, []
        return changes

    def stop(self) -> None:
        self.ring.attach(empty_filter())

    def close(self) -> None:
        self._blocks.clear()
        self._scan.ring.release()
        self.ring.close()

    def _leaves(self, device: Device) -> None:
        self._down.discard(device.ifindex)
        now = time.monotonic()
        self._ends = now + _RETURN_SECONDS
        self._leaving.append(_Leaving(device, self.ring.counts().taken, now + _GONE_SECONDS))

    def _forget(self, ifindex: int) -> None:
        if self._numbers is None:
            return
        number = self._numbers.pop(ifindex, None)
        if number is not None and number not in self._numbers.values():  # it may have been made anew meanwhile
            self._names.leave(number)

    def _look_whether_up(self, device: Device) -> None:
        if device.is_up:
            self._down.discard(device.ifindex)
        elif device.ifindex not in self._down:
            self._down.add(device.ifindex)
            self._changes.append(Change(False, device.name))


class OneInterface(InterfaceSource):
    """A single interface; when it is made anew before the capture has ended, it is captured on again."""

    def __init__(self, name: str, file: int, options: Options, names: InterfaceNames) -> None:
        numbers: dict[int, int] = {}
        super().__init__(name, file, Ring(name, options.ring_size), numbers, names)
        self.ring.attach(device_filter(options.ports))
        self._indexes = numbers
        self._promiscuous = options.promiscuous
        self._device: Device | None = None

    @property
    def is_over(self) -> bool:
        return self._device is None and time.monotonic() >= self._ends

    @property
    def link_types(self) -> set[int]:
        return set() if self._device is None else {self._device.link_type}

    def look(self, devices: dict[str, Device]) -> None:
        device = devices.get(self.name)
        if self._device is not None and (device is None or device.ifindex != self._device.ifindex):
            self._leaves(self._device)
            self._device = None
        if self._device is None and device is not None:
            self._begin(device)
        if device is not None and self._device is not None:
            self._look_whether_up(device)

    def _begin(self, device: Device) -> None:
        self._indexes[device.ifindex] = self._names.number(self.name, self._file)
        try:
            self.ring.bind(self.name)
        except CaptureError:
            return  # it is gone again
        self._device = device
        if self._promiscuous:
            self.ring.see_all(device.ifindex)


class MatchingInterfaces(InterfaceSource):
    """All interfaces whose names match patterns and that are not captured on by their names."""

    def __init__(
        self, patterns: Sequence[str], others: Collection[str], file: int, options: Options, names: InterfaceNames
    ) -> None:
        name = " ".join(patterns)
        numbers: dict[int, int] = {}
        super().__init__(name, file, Ring(name, options.ring_size, all_devices=True), numbers, names)
        self._ends = math.inf  # the first one may be made at any time
        self._indexes = numbers
        self._patterns = patterns
        self._others = others
        self._ports = options.ports
        self._promiscuous = options.promiscuous
        self._present: dict[int, Device] = {}

    @property
    def is_over(self) -> bool:
        return not self._present and time.monotonic() >= self._ends

    @property
    def link_types(self) -> set[int]:
        return {device.link_type for device in self._present.values()}

    def look(self, devices: dict[str, Device]) -> None:
        matching = [
            device for name, device in devices.items() if name not in self._others and matches(name, self._patterns)
        ]
        present = {device.ifindex: device for device in matching[:MOST_INTERFACES]}
        gone, new = self._present.keys() - present.keys(), present.keys() - self._present.keys()
        for ifindex in gone:
            self._leaves(self._present[ifindex])
        for ifindex, device in present.items():
            if ifindex in new or device.name != self._present[ifindex].name:
                self._forget(ifindex)
                self._indexes[ifindex] = self._names.number(device.name, self._file)
        for ifindex in new if self._promiscuous else ():
            self.ring.see_all(ifindex)
        if gone or new:
            self.ring.attach(device_filter(self._ports, present))
        self._present = present
        for device in present.values():
            self._look_whether_up(device)


class AllInterfaces(InterfaceSource):
    """The packets of all interfaces, as libpcap's device `any` gives them; there is no end to it."""

    def __init__(self, name: str, file: int, options: Options, names: InterfaceNames) -> None:
        super().__init__(name, file, Ring(name, options.ring_size, cooked=True, all_devices=True), None, names)
        names.number(name, file)
        self.ring.attach(cooked_filter(options.ports))

    @property
    def is_over(self) -> bool:
        return False

    @property
    def link_types(self) -> set[int]:
        return {LINK_COOKED}

    def look(self, devices: dict[str, Device]) -> None:
        """The kernel does."""


def open_sources(
    given: Sequence[str], options: Options, present: dict[str, Device], names: InterfaceNames
) -> list[InterfaceSource]:
    """Begin to capture on what was given by names or patterns; `options.ring_size` is divided among the sources.

    Raises UnavailableError without the permission, CaptureError for what does not exist or when there is no memory.
    """
    if ANY in given and len(given) > 1:
        raise CaptureError(ANY, "it is all interfaces; leave the others out")
    plain = [name for name in given if not is_pattern(name)]
    patterns = [name for name in given if is_pattern(name)]
    for name in plain:
        if name not in present and name != ANY:
            raise CaptureError(name, f"there is no such interface; there are {', '.join(present)}")
    options = options._replace(ring_size=options.ring_size // (len(plain) + bool(patterns)))
    sources: list[InterfaceSource] = []
    try:
        for name in plain:
            kind = AllInterfaces if name == ANY else OneInterface
            sources.append(kind(name, len(sources), options, names))
        if patterns:
            sources.append(MatchingInterfaces(patterns, plain, len(sources), options, names))
        for source in sources:
            source.look(present)
    except BaseException:
        for source in sources:
            source.close()
        raise
    return sources
