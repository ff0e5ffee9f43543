# scapy.contrib.description = C-Raft, the consensus protocol of dqlite and cowsql
# scapy.contrib.status = loads
"""The module that `load_contrib("raft_dissect")` loads.

Scapy executes this file under another module name, so it only re-exports: a class defined here would exist twice.
"""

from scapy.config import conf
from scapy.packet import Packet

from raft_dissect import layers
from raft_dissect.layers import *  # noqa: F403 - the names of the layers are what this module is for
from raft_dissect.layers import __all__ as _layers
from raft_dissect.scapy_session import RaftSession

__all__ = [*_layers, "RaftSession"]

# explore() looks for layers under the name of this module, and its menu fails on modules that are not Scapy's.
for _module in [name for name in conf.layers.ldict if name.startswith("raft_dissect.")]:
    del conf.layers.ldict[_module]
_public = [getattr(layers, name) for name in _layers]
conf.layers.ldict[__name__] = [item for item in _public if isinstance(item, type) and issubclass(item, Packet)]
