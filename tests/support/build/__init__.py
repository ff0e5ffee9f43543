"""Synthetic input: packets, capture files, scripts of messages, and facts."""
