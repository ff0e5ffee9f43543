"""Conclusions from the other facts: absences, quorum and health."""
