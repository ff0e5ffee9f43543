"""One module per command, and their shared parts: arguments, exit codes, reading the capture, output files."""
