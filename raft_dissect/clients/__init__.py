"""What dqlite's clients had executed: statements and transactions, and why they took so long.

Client traffic passes the same separate stages as Raft: framing in `streams/`, values in `values/clients.py`,
statements here, and output in `report/clients/`.
"""

from raft_dissect.clients.heard import Heard
from raft_dissect.clients.statements import Failure, Statement, Transaction, Waits

__all__ = ["Failure", "Heard", "Statement", "Transaction", "Waits"]
