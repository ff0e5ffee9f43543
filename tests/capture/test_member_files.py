"""Member lists as the products write them, and as people save them."""

from __future__ import annotations

import csv
import io
import json
import random
from itertools import zip_longest
from typing import TYPE_CHECKING

import pytest

from raft_dissect import CaptureError
from raft_dissect.capture.member_files import read_members
from raft_dissect.values import Member, MemberList
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    Read = Callable[[str | bytes], tuple[Member, ...]]

FOLDER = TEST_DATA / "members"
LXD = (
    Member("10.66.0.11:8443", "voter", name="node1"),
    Member("10.66.0.12:8443", "voter", name="node2"),
    Member("10.66.0.13:8443", "voter", name="node3"),
    Member("10.66.0.14:8443", "standby", name="node4"),
    Member("[fd00::15]:8443", "standby", name="node5"),
    Member("10.66.0.16:8443", "spare", name="node6"),
)
"""As in that cluster's table `raft_nodes`."""
GO_DQLITE = (
    Member("10.77.0.1:9000", "voter", 3297041220608546238),
    Member("10.77.0.2:9000", "spare", 7373976292989955376),
    Member("10.77.0.3:9000", "spare", 13138015965513907300),
)
FILES = {"lxd.csv": LXD, "lxd.json": LXD, "lxd.yaml": LXD, "lxd.txt": LXD, "cluster.yaml": GO_DQLITE}
HEADER = ["NAME", "URL", "ROLES", "ARCHITECTURE", "FAILURE DOMAIN", "DESCRIPTION", "STATUS", "MESSAGE"]


@pytest.fixture
def read(tmp_path: Path) -> Read:
    def read_content(content: str | bytes) -> tuple[Member, ...]:
        path = tmp_path / "members"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return read_members(path).members

    return read_content


def text_of(name: str) -> str:
    return (FOLDER / name).read_text()


def lxd_rows() -> list[list[str]]:
    return list(csv.reader(io.StringIO(text_of("lxd.csv"))))


def as_csv(rows: list[list[str]], delimiter: str = ",") -> str:
    text = io.StringIO()
    csv.writer(text, delimiter=delimiter).writerows(rows)
    return text.getvalue()


@pytest.mark.parametrize("name", FILES)
def test_output_of_the_products(name: str) -> None:
    assert read_members(FOLDER / name) == MemberList(FILES[name], place=None, responder=None)


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "cp1252"])
def test_saved_on_windows(name: str, encoding: str, read: Read) -> None:
    assert read(text_of(name).replace("Rack", "Büro").replace("\n", "\r\n").encode(encoding)) == FILES[name]


@pytest.mark.parametrize("delimiter", ",;\t")
@pytest.mark.parametrize("header", [[], HEADER, ["NOM", "URL", "RÔLES"]])
def test_csv_from_a_spreadsheet(delimiter: str, header: list[str], read: Read) -> None:
    rows = [["Production", "", ""], [], header, *lxd_rows(), [""] * 8]
    assert read(as_csv(rows, delimiter)) == LXD


def test_csv_of_incus_with_a_header_has_one_role_per_line(read: Read) -> None:
    rows = [[*row[:2], row[2].replace(",", "\n"), *row[3:]] for row in lxd_rows()]
    assert read(as_csv([HEADER, *rows])) == LXD


@pytest.mark.parametrize(("columns", "header"), [((2, 6, 1, 0), [HEADER]), ((6, 2, 0, 1), []), ((0, 1, 2), [])])
def test_columns_in_another_order(columns: tuple[int, ...], header: list[list[str]], read: Read) -> None:
    assert read(as_csv([[row[column] for column in columns] for row in header + lxd_rows()])) == LXD


def printed(style: str, rows: list[list[str]]) -> str:
    """Lay out rows as the library tablewriter does for `lxc` and `incus`. Each role is on a line of its own."""
    cells = [[cell.replace("database,", "database\n").replace(",database", "\ndatabase") for cell in r] for r in rows]
    lines = [line for row in cells for line in zip_longest(*(cell.split("\n") for cell in row), fillvalue="")]
    widths = [max(map(width, column)) for column in zip(*lines, strict=True)]
    padded = [[f" {cell}{' ' * (w - width(cell))} " for cell, w in zip(line, widths, strict=True)] for line in lines]
    if style == "compact":
        return "".join(f"{''.join(line)}\n" for line in padded)
    bordered = [f"|{'|'.join(line)}|\n" for line in padded]
    if style == "table":
        return f"+{'+'.join('-' * (w + 2) for w in widths)}+\n".join(["", *bordered, ""])
    return "".join([bordered[0], f"|{'|'.join(':' + '-' * (w + 1) for w in widths)}|\n", *bordered[1:]])


def width(text: str) -> int:
    return len(text) + text.count("東")


@pytest.mark.parametrize("style", ["table", "compact", "markdown", "csv"])
@pytest.mark.parametrize("header", [[], [HEADER]], ids=["noheader", "header"])
def test_every_format_of_incus_with_any_columns(style: str, header: list[list[str]], read: Read) -> None:
    rows = lxd_rows()
    for row, description in zip(
        rows, ["", "rack 4 | 東東,  A\nrow 2", "https://wiki", "", "", "database"], strict=True
    ):
        row[5] = description
    chance = random.Random(1)
    for _ in range(60):
        columns = [1, 2, *chance.sample([0, 3, 4, 5, 6, 7], chance.randint(0, 6))]
        chance.shuffle(columns)
        chosen = [[row[column] for column in columns] for row in header + rows]
        found = read(as_csv(chosen) if style == "csv" else printed(style, chosen))
        assert [member[:2] for member in found] == [member[:2] for member in LXD], columns
        assert all(member.name in (None, true.name) for member, true in zip(found, LXD, strict=True))


def test_compact_output_of_lxd(read: Read) -> None:
    expected = tuple(Member(f"10.66.0.1{number}:8443", "voter", name=f"member{number}") for number in (1, 2, 3))
    assert read(text_of("lxd-compact.txt")) == expected
    assert read(f"$ lxc cluster list -f compact\n{text_of('lxd-compact.txt')}root@member1:~# ") == expected


def test_list_without_roles_gives_names_only(read: Read) -> None:
    assert read(as_csv([row[:2] for row in lxd_rows()])) == tuple(member._replace(role=None) for member in LXD)


def test_table_copied_with_its_prompts(read: Read) -> None:
    assert read(f"root@node1:~# lxc cluster list\n{text_of('lxd.txt')}root@node1:~# ") == LXD


def test_table_with_a_line_highlighted_by_grep(read: Read) -> None:
    assert read(text_of("lxd.txt").replace("| node3 |", "\x1b[01;31m| node3\x1b[m\x1b[K |")) == LXD


@pytest.mark.parametrize("name", FILES)
def test_copied_from_a_markdown_code_block(name: str, read: Read) -> None:
    assert read(f"```text\n{text_of(name)}```\n") == FILES[name]


def test_response_of_the_rest_api(read: Read) -> None:
    assert read(f'{{"type": "sync", "metadata": {text_of("lxd.json")}}}') == LXD


@pytest.mark.parametrize(
    ("roles", "role"),
    [
        (["database-leader"], "voter"),
        (["control-plane", "database-voter"], "voter"),
        (["database-client", "database-standby"], "standby"),
        (["database-client"], "spare"),
        (["ovn-chassis"], "spare"),
    ],
)
def test_roles_of_later_releases(roles: list[str], role: str, read: Read) -> None:
    members = [{"url": "https://a.example", "roles": roles}, {"url": "https://b:1", "roles": ["database"]}]
    assert read(json.dumps(members))[0][:2] == ("a.example:8443", role)


def test_yaml_edited_by_hand(read: Read) -> None:
    text = "---\n# ours\n  - id: 18446744073709551615  # new\n    address: '[fd00::1]:9000'\n\n    role: 0\n"
    text += '  -   Role: 1\n      Address: "db-2:9000"\n'
    assert read(text) == (Member("[fd00::1]:9000", "voter", 2**64 - 1), Member("db-2:9000", "standby"))


def test_nested_yaml_does_not_override_a_member(read: Read) -> None:
    nested = (
        "  config:\n    url: https://other:1\n    roles:\n    - database\n  notes: |-\n    - database\n    url: x\n"
    )
    assert read(text_of("lxd.yaml").replace("  config: {}\n", nested)) == LXD


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ("", "no members found"),
        ("[]", "no members found"),
        (b"\xd4\xc3\xb2\xa1\x02\x00\x04\x00", "no members found"),
        ("Address: a:1\nID: 1\nRole: 0\n", "no members found"),
        ('[{"url": "https://a:1"', "line 1, column 23: malformed JSON"),
        ('["/1.0/cluster/members/a"]', "not an array of members"),
        pytest.param('{"a":' * 100_000, "expected go-dqlite's", id="deep"),
        pytest.param("#" * (2**20 + 1), "more than 1 MiB", id="large"),
        ('[{"name": "c1"}]', "member 1: no Address and no url"),
        ('[{"url": "https://a:1", "server_name": "\\u001b[2J"}]', "not printable"),
        ("- Address: a:1\n  ID: 1\n  Role: 3\n", "Role '3' is not 0"),
        ("- Address: a:1\n  ID: 18446744073709551616\n", "not an unsigned 64-bit integer"),
        ("- Address: a:1\n  ID: 1.3e+19\n", "not an unsigned 64-bit integer"),
        ("- Address: a:1\n  ID: 0\n  Role: 0\n", "has not joined yet"),
        ("- Address: a\n", "Address 'a' is not host:port"),
        ("- Address: a:1\n Role: 0\n", "line 2: expected"),
        ("- Address: a:1\n  Address: b:1\n", "line 2: the key Address is repeated"),
        ("- Address: a:1\n  ID: 7\n- Address: b:1\n  ID: 7\n", "7 is listed 2 times"),
        ("- Address: a:1\n  Role: 0\n- Address: b:1\n", "member 2 has no role"),
        ("a,https://a:1,database\nb,https://a:1,database\n", "a:1 is listed 2 times"),
        ("a,https://a:1,database-standby\n", "no member is a voter"),
        ("a,https://a:1,database\nb,https://b:1,database-witness\n", "member 2: unknown role 'database-witness'"),
        ("a,a:1,database\nb,https://b:1,database\n", "no URL in the row 'a,a:1,database'"),
        ("a,https://a:1,database\nb,b:1,database\n", "member 2: URL 'b:1'"),
        ("a,https://a:1,database\nb,,database\n", "member 2: URL ''"),
        ("a,database\nb,database\n", "roles but no URLs"),
        ("| a | https://a:1 | database | x |\n| b | https://b:1 | data", "incomplete row"),
        ("a,https://a:1,database,x86_64\nb,https://b:1,data", "incomplete row"),
        ("a,https://a:1,database\nb;https://b:1;database\n", "incomplete row"),
    ],
)
def test_invalid_list_is_rejected_in_one_line(content: str | bytes, problem: str, read: Read) -> None:
    with pytest.raises(CaptureError) as raised:
        read(content)
    assert problem in str(raised.value)
    assert str(raised.value).isprintable()
