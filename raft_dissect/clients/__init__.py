"""The statements and transactions of dqlite clients, and the causes of their latency.

Client traffic goes through the same stages as Raft: framing in `streams/`, values in `values/clients.py`, statements
here, and output in `report/clients/`.
"""

from raft_dissect.clients.statements import Failure, Statement, Transaction, Waits
from raft_dissect.clients.tracker import StatementTracker

Heard = StatementTracker  # its released name

__all__ = ["Failure", "Heard", "Statement", "StatementTracker", "Transaction", "Waits"]
