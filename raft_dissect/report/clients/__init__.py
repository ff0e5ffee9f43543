"""Clients' SQL statements as text, JSON and CSV."""
