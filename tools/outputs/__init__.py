"""Store the JSON output for the captures of the repository, and compare it between commits."""
