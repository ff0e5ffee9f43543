"""Assigns the interface numbers that the packets of a live capture carry."""

from __future__ import annotations

from typing import NamedTuple

MAX_NAMES = 4096
"""Maximum number of interfaces remembered. A container host creates new ones all the time."""


class CapturedInterface(NamedTuple):
    name: str
    file: int
    """The index of its source in the capture's list of files."""
    process: int = 0
    """The PID, if this entry represents a process instead of an interface."""
    description: str = ""

    @property
    def title(self) -> str:
        """The display name."""
        return f"{self.name}[{self.process}]" if self.process else self.name


_FORGOTTEN = CapturedInterface("a removed interface", 0)


class InterfaceNames:
    """Maps numbers, starting at 0, to interfaces. An interface recreated with the same name keeps its number."""

    def __init__(self) -> None:
        self._interfaces: dict[int, CapturedInterface] = {}
        self._numbers: dict[CapturedInterface, int] = {}
        self._gone: dict[int, None] = {}
        self._next = 0
        self.received: dict[int, int] = {}

    def __getitem__(self, number: int) -> CapturedInterface:
        return self._interfaces.get(number, _FORGOTTEN)

    def number(self, name: str, file: int, process: int = 0, description: str = "") -> int:
        """Return an interface's number, assigning one if needed. If the table is full, evict a removed interface."""
        interface = CapturedInterface(name, file, process, description)
        known = self._numbers.get(interface)
        if known is not None:
            self._gone.pop(known, None)
            return known
        if len(self._interfaces) >= MAX_NAMES and self._gone:
            self._forget(next(iter(self._gone)))
        number, self._next = self._next, self._next + 1
        self._interfaces[number] = interface
        self._numbers[interface] = number
        return number

    def leave(self, number: int) -> None:
        self._gone[number] = None

    def _forget(self, number: int) -> None:
        del self._gone[number]
        del self._numbers[self._interfaces.pop(number)]
        self.received.pop(number, None)

    def of(self, file: int) -> list[int]:
        return [number for number, interface in self._interfaces.items() if interface.file == file]
