"""Aliases from the first release, for names that are now in `raft_dissect.api` and `raft_dissect.audit`."""

from raft_dissect.api import audit
from raft_dissect.audit.builder import AuditBuilder, Whereabouts

__all__ = ["AuditBuilder", "Whereabouts", "audit"]
