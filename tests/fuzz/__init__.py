"""Coverage-guided fuzzing of the parsers and commands; `python -m tests.fuzz --help` shows how to run it."""
