"""Real clusters for the tests: servers in network namespaces, which log what they do while it is captured."""

from __future__ import annotations

from tests.support.rig.dqlite import DqliteCluster
from tests.support.rig.network import Network
from tests.support.rig.raft import Cluster
from tests.support.rig.servers import ServerError

__all__ = ["Cluster", "DqliteCluster", "Network", "ServerError"]
