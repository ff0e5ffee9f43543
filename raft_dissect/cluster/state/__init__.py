"""Conclusions derived from the other cluster facts: server absences, quorum and health."""
