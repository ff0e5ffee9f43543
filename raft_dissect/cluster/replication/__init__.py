"""What a leader replicates to its followers: entries and snapshots, their answers, commits, lags and silences.

`steady.py` and `steady_streams.py` resemble `audit/quiet.py` and `audit/talks.py`. Both pairs recognize steady-state
messages with `values/steady.py`, but they update different state, and so stay separate.
"""
