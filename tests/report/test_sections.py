"""The sections of the report show the same facts in text and HTML."""

from __future__ import annotations

from typing import Any

from raft_dissect.cluster.facts import AddressChange, ClusterFacts
from raft_dissect.report import Report
from raft_dissect.report.html.context import NOTHING, Context
from raft_dissect.report.html.tables import Tables
from raft_dissect.report.names import ServerNames
from raft_dissect.report.sections import SECTIONS, TOPICS
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from tests.support.build import facts as made

FACTS = made.NOTHING._replace(
    replication=(made.REPLICATION._replace(lag=()),), catch_ups=(made.CATCH_UP,), truncations=(made.TRUNCATION,)
)


def page(facts: ClusterFacts = FACTS) -> dict[str, list[list[str]]]:
    """Return the cells of each table of the page, header first."""
    parts = Tables(facts, Context(Clock(), (), ServerNames())).sections()
    return {
        part.key: [["".join(cell.itertext()) for cell in row] for row in part.content[0].iter("tr")] for part in parts
    }


def text(title: str, facts: ClusterFacts = FACTS) -> list[str]:
    """The words of the first row of a section."""
    lines = list(report_text(Report(made.CAPTURE, (facts,)), Clock(), Style(), 100))
    return lines[lines.index(title) + 2].split()


def test_every_section_has_a_known_topic() -> None:
    assert {section.topic for section in SECTIONS.values()} == set(TOPICS)


def test_catch_ups_and_truncations_are_on_the_page() -> None:
    assert page()["catchups"][1][1:8] == ["1", "2", "7", "13", "104", "88", "yes"]
    assert page()["truncations"][1][1:6] == ["2", "1", "7", "107", "12"]


def test_an_unknown_lag_is_not_shown_as_0() -> None:
    facts = FACTS._replace(replication=(*FACTS.replication, made.REPLICATION._replace(follower=3)))
    assert text("Replication", facts)[-2] == "-"
    assert page(facts)["replication"][1][-2] == NOTHING


def test_an_empty_column_is_left_out_with_its_legend() -> None:
    lines = report_text(Report(made.CAPTURE, (FACTS,)), Clock(), Style(), 100)
    assert not [line for line in lines if "lag" in line]
    assert "max lag" not in page()["replication"][0]


def test_a_server_that_moved_is_shown_with_both_addresses() -> None:
    moved = AddressChange(3, "10.0.0.3:9001", "db3:9001", 9, made.at(1, 40), made.at(1, 40))
    facts = FACTS._replace(address_changes=(moved,))
    assert text("Address changes", facts)[1:] == ["3", "10.0.0.3:9001", "db3:9001", "9", "40"]
    assert page(facts)["addresses"][1][1:5] == ["3", "10.0.0.3:9001", "db3:9001", "9"]
    assert "addresses" not in page()


def test_a_family_is_stated_once_unless_the_servers_differ() -> None:
    def words(*families: Any) -> list[str]:
        servers = tuple(FACTS.servers[0]._replace(name=n, family=name, releases="") for n, name in enumerate(families))
        lines = report_text(Report(made.CAPTURE, (FACTS._replace(servers=servers),)), Clock(), Style())
        return [word for word in " ".join(lines).split() if word in families]

    assert words("cowsql", "unknown", "cowsql") == ["cowsql"]
    assert words("cowsql", "unknown", "canonical") == ["cowsql", "unknown", "canonical"]


def test_servers_are_removed_only_by_a_configuration() -> None:
    assert text("Servers")[2] == page()["servers"][1][2] == "voter"
