"""Text from the wire is harmless wherever it is shown: in terminals, spreadsheets, diagrams and timelines."""

from __future__ import annotations

import csv
import io
import json
import re
import unicodedata
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raft_dissect.util.escape import cell, mermaid_text, visible
from tests.support.build import hostile
from tests.support.drive.command import run, run_on_terminal

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

# Escapes


@given(st.text())
def test_visible_text_is_one_line_without_control_characters(text: str) -> None:
    shown = visible(text)
    assert not {unicodedata.category(c) for c in shown} & {"Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp", "Mn", "Me", "Mc"}


@given(st.text(alphabet=st.characters(min_codepoint=32, max_codepoint=126), max_size=200))
def test_plain_text_is_shown_as_it_is(text: str) -> None:
    assert visible(text) == text


@pytest.mark.parametrize(
    "name", ["b\u00fcro-2:9001", "\u0441\u0435\u0440\u0432\u0435\u0440.example", "\u6771\u4eac1:9001"]
)
def test_a_host_name_of_one_script_is_readable(name: str) -> None:
    assert visible(name) == name


@pytest.mark.parametrize(
    "name",
    [
        "p\u0430ypal",  # a Cyrillic a
        "\u0441\u043e\u0441\u043e",  # Cyrillic letters that are all like Latin ones
        "\uff11\uff10",  # digits of double width
        "a\u0301\u0301\u0301",  # accents that pile up
        "10.0.0.\u05d01",  # a right-to-left letter
    ],
)
def test_a_homograph_is_escaped(name: str) -> None:
    assert visible(name).isascii()


@pytest.mark.parametrize("text", ["a" * 5000, "a " * 2500, "\x1b" * 5000])
def test_long_text_is_truncated(text: str) -> None:
    assert max(map(len, visible(text).split(" "))) <= 200
    assert len(visible(text)) <= 2000
    assert visible(text).endswith("...")


@pytest.mark.parametrize("first", ["=", "+", "-", "@"])
def test_formula_text_gets_an_apostrophe(first: str) -> None:
    assert cell(f"{first}1+1") == f"'{first}1+1"
    assert cell(f" {first}1+1") == f" '{first}1+1"  # some spreadsheets drop the blank
    assert cell(f"a; {first}1+1") == f"a; '{first}1+1"  # some end a cell there


@pytest.mark.parametrize("first", ["\t=", "\r=", "\n=", "\uff1d", "\uff0b", "\uff0d", "\uff20", "\ufe62", "\u207c"])
def test_full_width_signs_start_no_formula(first: str) -> None:
    """Japanese and Chinese spreadsheets treat full-width signs as the normal ones."""
    assert str(cell(f"{first}1+1")).startswith("\\")


@given(st.text(min_size=1))
def test_no_text_begins_a_formula_and_numbers_stay_numbers(text: str) -> None:
    shown = cell(text)
    assert isinstance(shown, str)
    assert shown[0] not in "=+-@\t\r"
    assert cell(-5) == -5
    assert cell(1e-9) == 1e-9


@given(st.text())
def test_mermaid_reads_the_text_that_is_visible(text: str) -> None:
    """An entity code is `#`, a number and `;`, which stands for the character of that number."""
    written = mermaid_text(text)
    assert re.fullmatch(r"(?:[A-Za-z0-9 ,.:()\[\]/_+-]|#\d+;)*", written)
    assert re.sub(r"#(\d+);", lambda code: chr(int(code[1])), written) == visible(text)


# End to end, from a capture


@pytest.fixture
def file(tmp_path: Path) -> str:
    return hostile.write(tmp_path / "hostile.pcap")


COMMANDS = [
    ["report"],
    ["report", "--json"],
    ["report", "--csv", "configurations"],
    ["report", "--csv", "servers"],
    ["report", "--trace", "-"],
    ["report", "--at", "2023-11-14T22:13:20.004"],
    ["ladder"],
    ["ladder", "--mermaid"],
    ["messages"],
    ["messages", "--json"],
]


@pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
def test_no_output_has_control_characters(command: list[str], file: str) -> None:
    done = run(*command, file)
    assert (done.code, done.err) == (0, "")
    assert done.out
    assert done.out.replace("\n", "").isprintable()


@pytest.mark.parametrize("option", [[], ["--html", "-"], ["--csv", "configurations"], ["--trace", "-"]], ids=" ".join)
def test_addresses_are_neither_homographs_nor_overlong(option: list[str], file: str) -> None:
    out = run("report", *option, file).out
    assert not {"\u0430", "\u0301"} & set(out)
    assert "a" * 201 not in out


@pytest.mark.parametrize("command", [["report"], ["ladder"], ["messages"]], ids=" ".join)
def test_hostile_addresses_fit_the_terminal(command: list[str], file: str) -> None:
    done = run_on_terminal(*command, file, env={"NO_COLOR": "1"})
    assert done.out.replace("\n", "").isprintable()
    assert max(map(len, done.lines)) <= 80


def test_addresses_are_shown_unambiguously(file: str) -> None:
    out = run("report", file).out
    assert r"\x1b[2J\x1b]0;owned\x07" in out
    assert r"10.0.0.\u202e1\u2066:9001\u200b" in out


def rows(text: str) -> Iterator[dict[str, str]]:
    return csv.DictReader(io.StringIO(text))


def test_addresses_are_not_formulas_in_a_table(file: str) -> None:
    found = {row["server"]: row["address"] for row in rows(run("report", "--csv", "configurations", file).out)}
    assert found["1"] == "10.0.0.1:9001"
    assert found["2"] == "'" + hostile.FORMULA
    assert all(address[0] not in "=+-@\t\r" for address in found.values())


def test_file_names_are_escaped_like_addresses(tmp_path: Path) -> None:
    name = "a\x1b[31m\n\u202eb.pcap"
    hostile.write(tmp_path / name)
    for command in (["report"], ["report", "--trace", "-"]):
        done = run(*command, str(tmp_path / name))
        assert done.code == 0
        assert done.out.replace("\n", "").isprintable()
    done = run("report", str(tmp_path / (name + "2")))
    assert done.code == 3
    assert done.err.removesuffix("\n").isprintable()


def test_ascii_only_output_gets_ascii(tmp_path: Path) -> None:
    hostile.write(tmp_path / "\u65e5\u672c\u00e9.pcap")
    done = run("report", str(tmp_path / "\u65e5\u672c\u00e9.pcap"), env={"PYTHONIOENCODING": "ascii"})
    assert (done.code, done.err) == (0, "")
    assert r"\u65e5\u672c\xe9.pcap" in "".join(done.out.split())  # a long path wraps to the next line


def test_a_trace_is_json_without_injected_markup(file: str) -> None:
    trace = json.loads(run("report", "--trace", "-", file).out)
    names = [event["args"]["name"] for event in trace["traceEvents"] if event["name"] == "thread_name"]
    assert {"server 1", "server 2", "server 7"} <= set(names)
