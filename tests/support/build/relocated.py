"""Real captures moved to other addresses and times, to put several clusters into one capture."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import Packet
from tests.support.build.transformations import tcp_of

if TYPE_CHECKING:
    from collections.abc import Sequence


Captured = list[Packet]


def moved(capture: Sequence[Packet], hosts: tuple[str, str], ports: dict[int, int] | None = None) -> Captured:
    """The same cluster on other hosts, by replacing an address prefix of equal length, or on other ports."""
    old, new = hosts
    names = {old.encode(): new.encode()}
    raw = {_start(old): _start(new)}
    for before, after in (ports or {}).items():
        names[f":{before}\0".encode()] = f":{after}\0".encode()
    return [_moved(packet, names, raw, ports or {}) for packet in capture]


def _start(host: str) -> bytes:
    return bytes(int(part) for part in host.strip(".").split("."))


def _moved(packet: Packet, names: dict[bytes, bytes], raw: dict[bytes, bytes], ports: dict[int, int]) -> Packet:
    segment = tcp_of(packet)
    if segment is None:
        return packet
    ends, data = packet.data[26:34], packet.data[34:]
    for before, after in raw.items():
        ends = b"".join(after + end[len(before) :] if end.startswith(before) else end for end in (ends[:4], ends[4:]))
    for old, new in names.items():
        data = data.replace(old, new)
    numbers = [int.from_bytes(data[at : at + 2], "big") for at in (0, 2)]
    data = b"".join(ports.get(number, number).to_bytes(2, "big") for number in numbers) + data[4:]
    return packet._replace(data=packet.data[:26] + ends + data)


def begun_at(capture: Sequence[Packet], time_ns: int) -> Captured:
    """The same capture at another time."""
    late = time_ns - capture[0].time_ns
    return [packet._replace(time_ns=packet.time_ns + late) for packet in capture]
