"""The sources of a live capture, each with its own ring: one interface, all that match some patterns, or `any`."""

from __future__ import annotations

import math
import time
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.interfaces.devices import is_pattern, matches
from raft_dissect.capture.interfaces.kernel_filter import MAX_INTERFACES, cooked_filter, device_filter, empty_filter
from raft_dissect.capture.interfaces.ring import Ring
from raft_dissect.capture.interfaces.ring_scan import LINK_COOKED

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.capture.interfaces.devices import Device
    from raft_dissect.capture.interfaces.names import InterfaceNames
    from raft_dissect.values.batches import PacketBlock

_GONE_SECONDS = 1.0
"""How long to wait for the last packets of a removed interface before reporting its removal."""
_RETURN_SECONDS = 2.0
"""How long to wait for the last interface to be recreated, as in a network restart, before the capture ends."""

ANY = "any"


class Options(NamedTuple):
    ports: Collection[int] | None
    """TCP ports; None for all."""
    ring_size: int
    """The ring size in bytes."""
    promiscuous: bool = True


class Change(NamedTuple):
    is_gone: bool
    """Whether the interface was removed, as opposed to being brought down."""
    interface: str


class _Removal(NamedTuple):
    """A removed interface that may still have packets in the ring."""

    device: Device
    mark: int
    """The ring's packet count when the removal was noticed."""
    deadline: float
    """The deadline for reporting the removal, in monotonic seconds."""


class InterfaceSource(ABC):
    """One ring and the interfaces that feed it. Its packets are in the kernel's order."""

    def __init__(self, name: str, file: int, ring: Ring, numbers: dict[int, int] | None, names: InterfaceNames) -> None:
        self._rejected: Collection[int] = ()
        self._is_stopped = False
        self.name = name
        """The name as the user specified it."""
        self.ring = ring
        self._file = file
        self._names = names
        self._numbers = numbers
        self._scan = ring.scan(numbers, names.received)
        self._blocks: list[PacketBlock] = []
        self._delivered = self._dropped = 0
        self._removals: list[_Removal] = []
        self._ends = 0.0
        """The deadline for a removed interface to reappear, in monotonic seconds."""
        self._down: set[int] = set()
        self._changes: list[Change] = []

    @property
    @abstractmethod
    def link_types(self) -> set[int]:
        """The LINKTYPE_ numbers of the current interfaces."""

    @property
    @abstractmethod
    def is_over(self) -> bool:
        """Whether all interfaces have been removed, and none has reappeared in time."""

    @abstractmethod
    def update(self, devices: dict[str, Device]) -> None:
        """Update the interfaces from the current list of devices."""

    @abstractmethod
    def _filter(self) -> bytes:
        """Return the kernel's filter for the current interfaces and exceptions."""

    def reject(self, pairs: Collection[int]) -> None:
        """Replace the pairs of ports that are not captured; see `device_filter`."""
        self._rejected = pairs
        if not self._is_stopped:
            self.ring.attach(self._filter())

    @property
    def is_empty(self) -> bool:
        """Whether every packet that the kernel captured has been read."""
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
        """Return the pending packets up to a given time, and always at least one. `head` must have returned a block."""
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
        """Return the number of packets that the kernel dropped since the last call."""
        dropped = self.ring.counts().dropped
        new, self._dropped = dropped - self._dropped, dropped
        return new

    def discard(self) -> int:
        """Count the packets that are still unread as dropped, and return their number. The source must be stopped."""
        count = self.ring.discard(sum(map(len, self._blocks)))
        self._blocks.clear()
        return count

    def changes(self) -> list[Change]:
        """Return the interface changes. A removal is withheld until that interface's last packets have been read."""
        now = time.monotonic()
        while self._removals and (self._delivered >= self._removals[0].mark or now >= self._removals[0].deadline):
            gone = self._removals.pop(0)
            self._forget(gone.device.ifindex)
            self._changes.append(Change(True, gone.device.name))
        changes, self._changes = self._changes, []
        return changes

    def stop(self) -> None:
        self._is_stopped = True
        self.ring.attach(empty_filter())

    def close(self) -> None:
        self._blocks.clear()
        self._scan.ring.release()
        self.ring.close()

    def _removed(self, device: Device) -> None:
        self._down.discard(device.ifindex)
        now = time.monotonic()
        self._ends = now + _RETURN_SECONDS
        self._removals.append(_Removal(device, self.ring.counts().taken, now + _GONE_SECONDS))

    def _forget(self, ifindex: int) -> None:
        if self._numbers is None:
            return
        number = self._numbers.pop(ifindex, None)
        if number is not None and number not in self._numbers.values():  # the interface may have been recreated
            self._names.leave(number)

    def _check_up(self, device: Device) -> None:
        if device.is_up:
            self._down.discard(device.ifindex)
        elif device.ifindex not in self._down:
            self._down.add(device.ifindex)
            self._changes.append(Change(False, device.name))


class OneInterface(InterfaceSource):
    """A single interface. If it is recreated before the capture ends, capturing resumes."""

    def __init__(self, name: str, file: int, options: Options, names: InterfaceNames) -> None:
        numbers: dict[int, int] = {}
        super().__init__(name, file, Ring(name, options.ring_size), numbers, names)
        self._ports = options.ports
        self.ring.attach(self._filter())
        self._indexes = numbers
        self._promiscuous = options.promiscuous
        self._device: Device | None = None

    @property
    def is_over(self) -> bool:
        return self._device is None and time.monotonic() >= self._ends

    @property
    def link_types(self) -> set[int]:
        return set() if self._device is None else {self._device.link_type}

    def update(self, devices: dict[str, Device]) -> None:
        device = devices.get(self.name)
        if self._device is not None and (device is None or device.ifindex != self._device.ifindex):
            self._removed(self._device)
            self._device = None
        if self._device is None and device is not None:
            self._begin(device)
        if device is not None and self._device is not None:
            self._check_up(device)

    def _filter(self) -> bytes:
        return device_filter(self._ports, rejected=self._rejected)

    def _begin(self, device: Device) -> None:
        self._indexes[device.ifindex] = self._names.number(self.name, self._file)
        try:
            self.ring.bind(self.name)
        except CaptureError:
            return  # the interface has been removed again
        self._device = device
        if self._promiscuous:
            self.ring.set_promiscuous(device.ifindex)


class MatchingInterfaces(InterfaceSource):
    """The interfaces that match patterns, except those that are captured by name."""

    def __init__(
        self, patterns: Sequence[str], others: Collection[str], file: int, options: Options, names: InterfaceNames
    ) -> None:
        name = " ".join(patterns)
        numbers: dict[int, int] = {}
        super().__init__(name, file, Ring(name, options.ring_size, all_devices=True), numbers, names)
        self._ends = math.inf  # the first interface may appear at any time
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

    def update(self, devices: dict[str, Device]) -> None:
        matching = [
            device for name, device in devices.items() if name not in self._others and matches(name, self._patterns)
        ]
        present = {device.ifindex: device for device in matching[:MAX_INTERFACES]}
        gone, new = self._present.keys() - present.keys(), present.keys() - self._present.keys()
        for ifindex in gone:
            self._removed(self._present[ifindex])
        for ifindex, device in present.items():
            if ifindex in new or device.name != self._present[ifindex].name:
                self._forget(ifindex)
                self._indexes[ifindex] = self._names.number(device.name, self._file)
        for ifindex in new if self._promiscuous else ():
            self.ring.set_promiscuous(ifindex)
        self._present = present
        if gone or new:
            self.ring.attach(self._filter())
        for device in present.values():
            self._check_up(device)

    def _filter(self) -> bytes:
        return device_filter(self._ports, self._present, self._rejected)


class AllInterfaces(InterfaceSource):
    """All interfaces, like libpcap's device `any`. This source never ends."""

    def __init__(self, name: str, file: int, options: Options, names: InterfaceNames) -> None:
        super().__init__(name, file, Ring(name, options.ring_size, cooked=True, all_devices=True), None, names)
        names.number(name, file)
        self._ports = options.ports
        self.ring.attach(self._filter())

    @property
    def is_over(self) -> bool:
        return False

    @property
    def link_types(self) -> set[int]:
        return {LINK_COOKED}

    def update(self, devices: dict[str, Device]) -> None:
        """Do nothing: the kernel tracks the devices."""

    def _filter(self) -> bytes:
        return cooked_filter(self._ports, self._rejected)


def open_sources(
    given: Sequence[str], options: Options, present: dict[str, Device], names: InterfaceNames
) -> list[InterfaceSource]:
    """Start capturing on the given interface names and patterns. `options.ring_size` is divided among the sources.

    Raises UnavailableError if capturing is not permitted, and CaptureError for an unknown interface or insufficient
    memory.
    """
    if ANY in given and len(given) > 1:
        raise CaptureError(ANY, "it already includes all interfaces; omit the others")
    plain = [name for name in given if not is_pattern(name)]
    patterns = [name for name in given if is_pattern(name)]
    for name in plain:
        if name not in present and name != ANY:
            raise CaptureError(name, f"no such interface; available: {', '.join(present)}")
    options = options._replace(ring_size=options.ring_size // (len(plain) + bool(patterns)))
    sources: list[InterfaceSource] = []
    try:
        for name in plain:
            kind = AllInterfaces if name == ANY else OneInterface
            sources.append(kind(name, len(sources), options, names))
        if patterns:
            sources.append(MatchingInterfaces(patterns, plain, len(sources), options, names))
        for source in sources:
            source.update(present)
    except BaseException:
        for source in sources:
            source.close()
        raise
    return sources
