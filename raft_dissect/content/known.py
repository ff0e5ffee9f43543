"""Well-known tables of dqlite applications: their names, and row signatures that identify some of them."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire import MalformedError
from raft_dissect.wire.btree import LEAF_TABLE, values

if TYPE_CHECKING:
    from raft_dissect.wire.btree import Btree, Value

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
