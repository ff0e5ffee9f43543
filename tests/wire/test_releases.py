"""Version ranges, and the wire layouts that their releases write."""

from __future__ import annotations

from raft_dissect.wire.releases import CANONICAL, COWSQL, DQLITE, Versions, layouts_of, layouts_of_some, listed
from raft_dissect.wire.table import NOT_RELEASED


def test_a_layout_matches_only_if_all_its_releases_do() -> None:
    """c-0.11.3 is written up to v0.17.1, c-0.9.21 up to v0.11.2."""
    before = Versions(CANONICAL, before="v0.17.1")
    assert layouts_of(before) == {"c-0.9.0", "c-0.9.15", "c-0.9.21"}
    assert layouts_of_some(before) == {"c-0.11.3"}
    assert layouts_of(Versions(CANONICAL, "v0.9.21", "v0.11.3")) == {"c-0.9.21"}


def test_a_layout_of_several_lineages_needs_all_of_them() -> None:
    """c-0.18.0 is that of canonical/raft v0.18, of dqlite and of two releases of cowsql/raft."""
    assert "c-0.18.0" in layouts_of_some(Versions(CANONICAL), Versions(DQLITE))
    assert "c-0.18.0" in layouts_of(Versions(CANONICAL), Versions(DQLITE), Versions(COWSQL, before="v0.17.4"))


def test_unreleased_versions_sort_last() -> None:
    """c-main is written by dqlite after v1.18.6."""
    assert layouts_of(Versions(DQLITE, "v1.18.7")) == {"c-main"}
    assert layouts_of(Versions(DQLITE, before=NOT_RELEASED)) == frozenset()


def test_ranges_are_formatted_as_text() -> None:
    assert str(Versions(DQLITE, before=NOT_RELEASED)) == "dqlite up to v1.18.6"
    versions = Versions(CANONICAL, "v0.9.22"), Versions(DQLITE), Versions(COWSQL, before="v0.19.0")
    assert listed([str(version) for version in versions]) == (
        "canonical/raft from v0.9.22, dqlite, and cowsql/raft before v0.19.0"
    )
    assert listed([]) == ""
