"""The report, messages and ladders as text for a terminal."""
