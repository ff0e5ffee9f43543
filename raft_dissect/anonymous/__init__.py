"""Anonymized captures, built from an allow-list.

The modules in this package never edit a copy of their input. Each one builds its protocol layer from the fields that
are known to be harmless, and every other byte of the output is zero or a constant filler. A field that is later added
to a protocol is therefore dropped until it is added to the allow-list.
"""

from raft_dissect.anonymous.rewriting import Anonymizer

__all__ = ["Anonymizer"]
