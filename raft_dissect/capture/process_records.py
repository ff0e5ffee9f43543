"""Encodes process events as text, for the comments of Interface Statistics Blocks in a pcapng file.

Such a block has a timestamp, does not consume a frame number, and is skipped by programs that do not understand the
comment. The format is described in docs/compatibility.md.
"""

from __future__ import annotations

from typing import cast, get_args

from raft_dissect.values import ConnectError, Endpoint, Place, ProcessEvent, ProcessEventKind, TimePassed

_RECORDING = "recording"
_INSPECTED = b"inspected "
_LARGEST_PORT = 65535


def encode_record(item: ProcessEvent | TimePassed) -> bytes:
    """Return the comment for an event, or for a marker showing that the recording was still running."""
    if isinstance(item, TimePassed):
        return _RECORDING.encode()
    if item.facts is not None:
        from raft_dissect.capture.host_records import MAX_RECORD_BYTES, encode_facts  # imported lazily: start-up time

        record = _INSPECTED + encode_facts(item.facts)
        return record if len(record) <= MAX_RECORD_BYTES else _RECORDING.encode()
    fields = {"hosts": ",".join(item.hosts), "peer": item.peer, "error": item.error, "followed": int(item.is_followed)}
    return " ".join([item.kind, *(f"{key}={value}" for key, value in fields.items() if value)]).encode()


def decode_record(comment: bytes, place: Place) -> ProcessEvent | TimePassed:
    """Parse a comment into an event. An unknown comment, such as one from a later release, becomes `TimePassed`."""
    kind, *words = comment.decode(errors="replace").split(" ")
    fields = {key: value for key, _, value in (word.partition("=") for word in words)}
    if kind not in get_args(ProcessEventKind):
        return TimePassed(place.time_ns)
    try:
        if kind == "inspected":
            from raft_dissect.capture.host_records import decode_facts  # imported lazily: start-up time

            return ProcessEvent("inspected", place, (), facts=decode_facts(comment.removeprefix(_INSPECTED)))
        hosts = tuple(_host(host) for host in fields.get("hosts", "").split(",") if host)
        peer, error = _failure(fields) if kind == "connect_failed" else (None, None)
    except ValueError:
        return TimePassed(place.time_ns)
    return ProcessEvent(cast("ProcessEventKind", kind), place, hosts, peer, error, is_followed="followed" in fields)


def is_loopback(host: str) -> bool:
    return host.startswith("127.") or host == "::1"


def _failure(fields: dict[str, str]) -> tuple[Endpoint, ConnectError]:
    host, _, port = fields.get("peer", "").rpartition(":")
    error = fields.get("error")
    if error not in get_args(ConnectError) or not 0 <= int(port) <= _LARGEST_PORT:
        raise ValueError("no connection failure")
    return Endpoint(_host(host.strip("[]")), int(port)), cast("ConnectError", error)


def _host(text: str) -> str:
    """Return `text` if it is an IP address, or raise ValueError. Zones are rejected, as they can hold any text."""
    from ipaddress import ip_address  # imported lazily: start-up time

    ip_address(text.replace("%", " "))
    return text
