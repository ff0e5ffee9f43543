"""The exception that the decoders raise."""

from __future__ import annotations


class MalformedError(ValueError):
    """The bytes are complete, but invalid.

    `offset` is the position in bytes from the start of the structure being decoded. A truncated message is not
    malformed: in that case the decoders return None or a partial result.
    """

    def __init__(self, detail: str, offset: int = 0) -> None:
        super().__init__(f"{detail} (at byte {offset})")
        self.detail = detail
        self.offset = offset
