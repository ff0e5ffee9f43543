"""Anonymized captures, built from an allow-list.

No module here edits a copy of its input. Each one builds its layer from the fields that it knows to be harmless, and
every other byte of the output is zero or a constant filler. A field that a protocol gains later is therefore dropped
until it is listed.
"""

from raft_dissect.anonymous.rewriting import Anonymizer

__all__ = ["Anonymizer"]
