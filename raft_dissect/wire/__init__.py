"""The C-Raft wire format: one declarative table, and the decoders and encoders that it drives."""

from raft_dissect.wire.codec import (
    DecodedMessage,
    EntryHeader,
    Header,
    Preamble,
    decode_header,
    decode_message,
    decode_preamble,
    encode_message,
    encode_preamble,
    form_of,
    is_consistent,
    is_plausible,
    payload_length,
    writers,
)
from raft_dissect.wire.configuration import (
    ConfigurationServer,
    decode_configuration,
    encode_configuration,
    printable,
    text_of,
)
from raft_dissect.wire.errors import MalformedError
from raft_dissect.wire.handshake import (
    BrokenHandshake,
    Handshake,
    Opening,
    broken_handshake,
    encode_handshake,
    is_sealed,
    may_be_statement,
    recognise,
)
from raft_dissect.wire.table import LAYOUTS, MESSAGE_NAMES, MESSAGE_NUMBERS, MESSAGES
from raft_dissect.wire.unused import Unused, configuration_padding, unused_bytes, unused_mask

# The names under which these classes were first released.
Entry = EntryHeader
Server = ConfigurationServer

__all__ = [
    "LAYOUTS",
    "MESSAGES",
    "MESSAGE_NAMES",
    "MESSAGE_NUMBERS",
    "BrokenHandshake",
    "ConfigurationServer",
    "DecodedMessage",
    "Entry",
    "EntryHeader",
    "Handshake",
    "Header",
    "MalformedError",
    "Opening",
    "Preamble",
    "Server",
    "Unused",
    "broken_handshake",
    "configuration_padding",
    "decode_configuration",
    "decode_header",
    "decode_message",
    "decode_preamble",
    "encode_configuration",
    "encode_handshake",
    "encode_message",
    "encode_preamble",
    "form_of",
    "is_consistent",
    "is_plausible",
    "is_sealed",
    "may_be_statement",
    "payload_length",
    "printable",
    "recognise",
    "text_of",
    "unused_bytes",
    "unused_mask",
    "writers",
]
