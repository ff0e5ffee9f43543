"""The timed program: decode every message of a capture, with its fields, and print how many were complete."""

import sys

from raft_dissect import Dissection

print(sum(len(batch) - batch.partial for batch in Dissection(sys.argv[1], ports=[9001]).batches()))
