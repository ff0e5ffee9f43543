"""The optional stages before the stream engine, which use tshark: unwrapping tunnels, and decrypting TLS."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.capture import UnavailableError
from raft_dissect.streams.wrappers import SAMPLED_PACKETS, is_wrapped
from raft_dissect.values import (
    TlsSecrets,
)
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from raft_dissect.capture.running_time import Item
    from raft_dissect.capture.tshark.unwrapping import TsharkUnwrapper
    from raft_dissect.dissection.sources import Path
    from raft_dissect.tls.decryption import Decryption
    from raft_dissect.tls.keylog import KeyLog


class Plaintext:
    """Replaces packets by their readable content. Each stage starts when it is first needed."""

    def __init__(self, ports: Collection[int] | None) -> None:
        self._ports = ports
        self._may_unwrap = False
        self.unwrapping: TsharkUnwrapper | None = None
        self.decryption: Decryption | None = None

    def start(self, via_tshark: bool | None, keys: Path | KeyLog | None, *, keys_grow: bool) -> None:
        """Start the stages that were requested. Raises UnavailableError if tshark or the key log is missing."""
        self._may_unwrap = via_tshark is None
        if via_tshark:
            self.unwrapping = _begin_unwrapping()
        if keys is not None:
            self.decryption = self._begin_decryption(keys, keys_grow)

    def stop(self) -> None:
        for stage in (self.unwrapping, self.decryption):
            if stage is not None:
                stage.stop()

    def take_removed(self) -> int:
        """Return the number of bytes that the stages have removed from packets since the last call."""
        if self.unwrapping is None and self.decryption is None:
            return 0
        return sum(stage.take_removed() for stage in (self.unwrapping, self.decryption) if stage is not None)

    def read(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the items, after decrypting the TLS connections whose secrets are available."""
        if self.unwrapping is not None or self._may_unwrap:
            items = self._unwrapped(items)
        for item in items:
            if isinstance(item, TlsSecrets):
                self.decryption = self.decryption or self._begin_decryption()
                self.decryption.add(item)
            elif self.decryption is None:
                yield item
            else:
                yield from self.decryption.feed(item)
        if self.decryption is not None:
            yield from self.decryption.close()

    def _begin_decryption(self, keys: Path | KeyLog | None = None, grows: bool = False) -> Decryption:
        from raft_dissect.tls.decryption import Decryption  # imported lazily: few captures have TLS
        from raft_dissect.tls.keylog import KeyLog

        log = KeyLog(os.fspath(keys), grows=grows) if isinstance(keys, (str, os.PathLike)) else keys
        return Decryption(log, self._ports)

    def _unwrapped(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the items, after unwrapping the link types and tunnels that only tshark supports."""
        examined = 0
        for item in items:
            if self.unwrapping is None and isinstance(item, PacketBlock) and examined < SAMPLED_PACKETS:
                examined += len(item)
                if is_wrapped(item):
                    with suppress(UnavailableError):  # the report suggests installing tshark
                        self.unwrapping = _begin_unwrapping()
            if self.unwrapping is None:
                yield item
            else:
                yield from self.unwrapping.feed(item)


def _begin_unwrapping() -> TsharkUnwrapper:
    from raft_dissect.capture.tshark.unwrapping import TsharkUnwrapper  # imported lazily: few need it

    return TsharkUnwrapper()
