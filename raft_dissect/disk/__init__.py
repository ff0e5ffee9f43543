"""Reads the data directories of Raft servers, and predicts what a start does with them. Nothing is ever written.

`sources` finds the directories, and parses their files with `segments`, `snapshots` and `small_files`. `startup`
replays the libraries' loading procedure on the result. `repair`, `assessment` and `comparison` build on that, and
`analysis` assembles the report.
"""
