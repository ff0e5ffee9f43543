"""The Wireshark dissector shows dqlite's client protocol as the stream engine reads it."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wireshark
from raft_dissect.capture import open_capture
from raft_dissect.values import Packet
from raft_dissect.values.clients import ClientExchange
from raft_dissect.wire.client_codec import Value, encode_request, encode_response
from raft_dissect.wire.client_table import REQUEST_NUMBERS, RESPONSE_NUMBERS
from tests.support.build.client_messages import MESSAGES
from tests.support.build.clients import KINDS, LXD, Dialogue, client_events
from tests.support.build.packets import MILLISECOND
from tests.support.drive.wireshark import needs_tshark, tshark, write
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from raft_dissect.values.clients import ClientEvent

pytestmark = needs_tshark
FIELDS = (
    *("dqlite.sql", "dqlite.code", "dqlite.rows_affected", "dqlite.n_rows"),
    *("dqlite.response_to", "dqlite.response_in"),
)


def shown(path: Path | str, *fields: str, only: str = "dqlite") -> list[list[str]]:
    """Return the fields of each frame with a message, in two passes as in Wireshark's GUI."""
    asked = [part for field in ("frame.number", *fields) for part in ("-e", field)]
    script = f"lua_script:{wireshark.path()}"
    output = tshark("-2", "-X", script, "-r", str(path), "-Y", only, "-T", "fields", *asked)
    return [line.split("\t") for line in output.splitlines()]


def expected(events: Iterable[ClientEvent]) -> list[list[str]]:
    """Return the corresponding fields from the stream engine."""
    lines = []
    for event in events:
        if not isinstance(event, ClientExchange):
            continue
        request, response = event.request, event.response
        sql = re.sub(r"\s", " ", str(request.fields.get("sql", "")))
        lines.append((request.place.frame, [sql, "", "", "", "", str(response.place.frame) if response else ""]))
        if response is not None:
            numbers = [response.fields.get(name, "") for name in ("code", "rows_affected")]
            rows = len(response.fields["rows"]) if "rows" in response.fields else ""
            lines.append((response.place.frame, ["", *map(str, (*numbers, rows, request.place.frame)), ""]))
    return [[str(frame), *values] for frame, values in sorted(lines)]


@pytest.mark.parametrize("file", [str(PCAPS / "dq1-dqlite-1.18.6.node4.pcap"), KINDS])
def test_statements_and_their_results_are_those_of_the_engine(file: str) -> None:
    with open_capture([file]) as opened:
        right = expected(client_events(item for item in opened if isinstance(item, Packet)))
    found = shown(file, *FIELDS)
    assert len(found) > 50
    assert [line for line in found if any(line[1:5])] == [line for line in right if any(line[1:5])]


def test_a_midstream_connection_is_recognized_after_its_first_statement() -> None:
    """The first statement of each of the three identifies the protocol, and is not shown itself."""
    with open_capture([LXD]) as opened:
        right = expected(client_events(item for item in opened if isinstance(item, Packet)))
    found = {line[0]: line for line in shown(LXD, *FIELDS)}
    assert len(right) - 12 < len(found) < len(right)
    known = [line for line in right if line[0] in found and (line[5] in found or line[6])]
    assert [found[line[0]] for line in known] == known


def test_every_message_shows_its_fields(tmp_path: Path) -> None:
    """All of the protocol's messages, one after the other on one connection."""
    dialogue = Dialogue()
    for name, body, _ in MESSAGES:
        is_request = name in REQUEST_NUMBERS
        number = (REQUEST_NUMBERS if is_request else RESPONSE_NUMBERS)[name]
        message = (len(body) // 8 | number << 32).to_bytes(8, "little") + body
        (dialogue.send if is_request else dialogue.answer)(message)
    path = write(tmp_path / "all.pcap", dialogue.packets())
    inside = {"columns", "rows", "files", "servers", "parameters"}
    names = sorted({key for _, _, fields in MESSAGES for key in fields} - inside)
    lines = shown(path, *(f"dqlite.{name}" for name in names))
    assert len(lines) == len(MESSAGES)
    for (_, _, fields), (_, *values) in zip(MESSAGES, lines, strict=True):
        reported = {name: value for name, value in zip(names, values, strict=True) if name in fields}
        assert reported == {name: str(fields[name]) for name in reported}


def test_client_id_and_welcome_are_shown(tmp_path: Path) -> None:
    """A client's id is at the offset of a server's address length."""
    dialogue = Dialogue().send(encode_request("CLIENT", {"id": 2000}))
    dialogue.answer(encode_response("WELCOME", {"heartbeat_timeout": 15000}))
    path = write(tmp_path / "client.pcap", dialogue.packets())
    assert shown(path, "dqlite.id", "dqlite.heartbeat_timeout") == [["5", "2000", ""], ["6", "", "15000"]]


def test_a_response_that_was_captured_before_its_request_has_a_negative_time(tmp_path: Path) -> None:
    packets = Dialogue().execute("DELETE FROM a").packets()
    packets[-1] = packets[-1]._replace(time_ns=packets[-2].time_ns - 1250 * MILLISECOND)
    path = write(tmp_path / "early.pcap", packets)
    assert [time for _, time in shown(path, "dqlite.response_time")] == ["", "-1.250000000"]


def test_text_has_all_its_characters_for_filters(tmp_path: Path) -> None:
    dialogue = Dialogue().execute("DELETE FROM cafés WHERE name = ?", parameters=(Value(3, "naïve\x1b[2J"),))
    path = write(tmp_path / "text.pcap", dialogue.packets())
    ((_, sql, parameter), *_) = shown(path, "dqlite.sql", "dqlite.parameter")
    assert sql == "DELETE FROM cafés WHERE name = ?"
    assert parameter.replace(r"\\", "\\") == r"'naïve\x1b[2J'"  # tshark 4.4 prints a backslash as two


def test_roles_have_names_in_filters(tmp_path: Path) -> None:
    dialogue = Dialogue()
    for role in (0, 1, 2):
        dialogue.send(encode_request("PROMOTE_OR_ASSIGN", {"id": 7, "role": role})).answer(encode_response("EMPTY", {}))
    path = write(tmp_path / "roles.pcap", dialogue.packets())
    assert shown(path, "dqlite.role", only='dqlite.role == "voter"') == [["5", "0"]]


def test_parameters_are_shown() -> None:
    lines = shown(LXD, "dqlite.sql", "dqlite.parameter")
    (parameters,) = {parameters for _, sql, parameters in lines if "REPLACE INTO config" in sql}
    assert parameters.count("'") == 4  # there are two texts
