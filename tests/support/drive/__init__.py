"""Run the program as its users do, and read what it prints."""
