"""Checks a capture against Raft's safety properties and C-Raft's protocol.

This package contains the rules, the cluster model that they query, and their verdicts.

`fast_path.py` and `steady_streams.py` handle steady-state messages. They update the audit's own state, and so are
separate from `cluster/replication/steady.py`. `defects.py` is a data table, kept apart from the rules.
"""

from raft_dissect.audit.catalogue import RULES
from raft_dissect.audit.rule import SEVERITIES, Rule, Severity
from raft_dissect.audit.verdicts import REASONS, AuditFinding, Reason, Tally, Verdict, Verdicts
from raft_dissect.util.callable_package import make_callable

make_callable(__name__)

Finding = AuditFinding  # the name under which it was first released

__all__ = [
    "REASONS",
    "RULES",
    "SEVERITIES",
    "AuditFinding",
    "Finding",
    "Reason",
    "Rule",
    "Severity",
    "Tally",
    "Verdict",
    "Verdicts",
]
