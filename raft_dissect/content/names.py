"""Infer table and index names without the schema, from the pages that are written together."""

from __future__ import annotations

import re
from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.content.trees import Tree
from raft_dissect.wire import MalformedError
from raft_dissect.wire.btree import LEAF_INDEX, LEAF_TABLE, Btree, values

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from raft_dissect.content.trees import Trees
    from raft_dissect.wire.btree import Btree, Cell, Value

MAX_SEQUENCES = 200
"""Maximum rows in a page that may belong to sqlite_sequence, which has one row per table."""
MAX_SEQUENCE_PAGES = 8
"""Maximum possible sqlite_sequence pages per entry.

If an entry has more, they are taken to be from an ordinary table.
"""
_SEQUENCES = Tree("sqlite_sequence")
_MIN_VOTES = 2
"""Number of entries that must agree on a name. One entry is not enough, because two tables can share a row id."""
_NAMES = """auth_groups auth_groups_identity_provider_groups auth_groups_permissions certificates cluster_groups
cluster_groups_config cluster_links config core_cluster_members core_token_records identities identities_auth_groups
identities_projects identity_provider_groups images images_aliases images_nodes images_properties images_source
instances instances_backups instances_config instances_devices instances_devices_config instances_profiles
instances_snapshots instances_snapshots_config instances_snapshots_devices instances_snapshots_devices_config
internal_cluster_members internal_token_records kine networks networks_acls networks_acls_config networks_address_sets
networks_address_sets_config networks_config networks_forwards networks_forwards_config networks_integrations
networks_integrations_config networks_load_balancer_pools networks_load_balancers networks_load_balancers_config
networks_nodes networks_peers networks_peers_config networks_zones networks_zones_config networks_zones_records
networks_zones_records_config nodes nodes_cluster_groups nodes_config nodes_failure_domains oidc_sessions operations
placement_groups placement_groups_config profiles profiles_config profiles_devices profiles_devices_config projects
projects_config replicators schema schemas secrets storage_buckets storage_buckets_backups storage_buckets_config
storage_buckets_keys storage_pools storage_pools_config storage_pools_nodes storage_volumes storage_volumes_backups
storage_volumes_config storage_volumes_snapshots_config warnings"""
PUBLIC_TABLES = frozenset(_NAMES.split())
"""Tables with AUTOINCREMENT in kine, LXD, Incus and microcluster.

These names are public, so showing one reveals nothing, even if it was read from a page that only resembles
sqlite_sequence.
"""


class Names:
    """The evidence for the name of one b-tree."""

    def __init__(self) -> None:
        self._counted: Counter[Tree] = Counter()
        self._looks_like: set[str] = set()

    def add(self, other: Names) -> None:
        self._counted.update(other._counted)
        self._looks_like |= other._looks_like

    def count(self, name: Tree) -> None:
        """Record that an entry added a row to this tree, and advanced the sequence of table `name`."""
        self._counted[name] += 1

    def match_known(self, tree: Btree, encoding: str) -> None:
        """Compare a page's rows with the signatures of well-known tables."""
        name = known_table(tree, encoding)
        if name is not None:
            self._looks_like.add(name)

    @property
    def certain(self) -> Tree | None:
        """The name that several entries agree on and none contradicts, or None."""
        (name, votes), *others = self._counted.most_common(2) or ((None, 0),)
        return name if votes >= _MIN_VOTES and not others else None

    @property
    def likely(self) -> str | None:
        """The name of the table, if all evidence points to a single one; otherwise None.

        For an index, the indexed table.
        """
        tables = {name.table for name in self._counted} | self._looks_like
        return tables.pop() if len(tables) == 1 else None


class Sequences:
    """Follows sqlite_sequence, which holds the last row id of each table with AUTOINCREMENT.

    Without the schema, any table with a text column and an integer column looks like sqlite_sequence, and its text
    values may be private. A text value is therefore used as a name only if it is in `PUBLIC_TABLES`, if the schema
    confirms that the page belongs to sqlite_sequence, or if private values may be shown.
    """

    def __init__(self, trees: Trees, *, with_values: bool) -> None:
        self._trees = trees
        self._with_values = with_values
        self._last: dict[str, int] = {}

    def names(self, btrees: Mapping[int, Btree]) -> Iterator[tuple[int, Tree]]:
        """Yield (page, tree) for each page of an entry that can be attributed to a table.

        A page is attributed to a table if its new row id equals the table's new sequence value.
        """
        candidates = [page for page, tree in btrees.items() if self._may_be_sequences(page, tree)]
        if len(candidates) > MAX_SEQUENCE_PAGES:
            return
        counted = [(page, *row) for page in candidates for row in self._counted(page, btrees[page])]
        if not counted:
            return
        by_newest: dict[int | None, list[int]] = {}
        for page, tree in btrees.items():
            by_newest.setdefault(_newest_row(tree), []).append(page)
        row_ids = {page: _row_ids(tree) for page, tree in btrees.items()}
        for page, table, number in counted:
            new = [other for other in by_newest.get(number, ()) if other != page]
            tables = [other for other in new if btrees[other].kind == LEAF_TABLE]
            if len(tables) != 1:
                continue
            yield page, _SEQUENCES
            yield tables[0], Tree(table)
            # The index could also belong to another table that has the same row id.
            if sum(number in ids for other, ids in row_ids.items() if other != page) == 1:
                yield from ((other, Tree(table, "")) for other in new if other != tables[0])

    def _may_be_sequences(self, page: int, tree: Btree) -> bool:
        if tree.kind != LEAF_TABLE or not 0 < len(tree) <= MAX_SEQUENCES:
            return False
        try:
            return self._trees.owner(page) in (None, _SEQUENCES) and self._row(tree.newest()) is not None
        except MalformedError:
            return False

    def _counted(self, page: int, tree: Btree) -> list[tuple[str, int]]:
        """Return the changed rows of a sqlite_sequence page whose names may be shown."""
        try:
            found, newest = [self._row(cell) for cell in tree.cells()], self._row(tree.newest())
        except MalformedError:
            return []
        if None in found:
            return []
        rows = dict(filter(None, found))
        changed = [row for row in rows.items() if self._last.get(row[0], row[1]) != row[1]]
        if self._last.keys().isdisjoint(rows):  # the previous content is unknown
            changed = [newest] if newest and list(rows.values()).count(newest[1]) == 1 else []
        self._last.update(rows)
        return [row for row in changed if self._is_name(row[0], page)]

    def _row(self, cell: Cell) -> tuple[str, int] | None:
        match list(islice(values(cell.record, self._trees.encoding), 3)):
            case [str(table), int(last)]:
                return table, last
            case _:
                return None

    def _is_name(self, text: str, page: int) -> bool:
        is_certain = text in PUBLIC_TABLES or self._trees.owner(page) == _SEQUENCES
        return is_certain or (self._with_values and text.isidentifier())


def _row_ids(tree: Btree) -> set[int | None]:
    try:
        return {span.key for span in tree.spans()} if tree.kind == LEAF_TABLE else set()
    except MalformedError:
        return set()


def _newest_row(tree: Btree) -> int | None:
    """Return the id of the row that was probably written last; None if there is none."""
    try:
        if tree.kind == LEAF_TABLE:
            return tree.last().key if len(tree) else None
        if tree.kind == LEAF_INDEX and len(tree):
            *_, row = values(tree.newest().record)
            return row if isinstance(row, int) else None
    except MalformedError, ValueError:
        pass
    return None


class _Known(NamedTuple):
    table: str
    columns: str
    """A pattern with a letter for each column, as in `_LETTERS`."""
    texts: dict[int, str]
    """A pattern for the start of the text, by column number."""


_LETTERS = {type(None): "n", int: "i", float: "f", str: "t", bytes: "b"}
_ADDRESS, _TIME = r"\S+:\d+$", r"\d{4}-\d\d-\d\d[ T]\d\d:"
_KNOWN = (
    # id, name, created, deleted, create_revision, prev_revision, lease, value, old_value
    _Known("kine", "nti{5}[btn]{2}", {1: "/registry/"}),
    # LXD and Incus: id, name, description, address, schema, api_extensions, heartbeat, state, arch, failure_domain_id
    _Known("nodes", "nt{3}i{2}ti{2}[in]", {3: _ADDRESS, 6: _TIME}),
    # microcluster: id, name, address, certificate, schema_internal, schema_external, heartbeat, role, api_extensions
    _Known("core_cluster_members", "nt{3}i{2}t{3}", {2: _ADDRESS, 3: "-----BEGIN CERTIFICATE", 6: _TIME}),
)


def known_table(tree: Btree, encoding: str) -> str | None:
    """Guess a page's table from its most recently written row; None if it matches no known table."""
    if tree.kind != LEAF_TABLE or not len(tree):
        return None
    try:
        row = list(values(tree.newest().record, encoding))
    except MalformedError:
        return None
    letters = "".join(_LETTERS[type(value)] for value in row)
    return next((known.table for known in _KNOWN if re.fullmatch(known.columns, letters) and _has(row, known)), None)


def _has(row: list[Value], known: _Known) -> bool:
    return all(re.match(begin, str(row[column])) for column, begin in known.texts.items())
