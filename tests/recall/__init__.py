"""Measures which share of random protocol violations the audit detects: `python -m tests.recall --help`."""
