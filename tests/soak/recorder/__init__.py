"""Checks of the flight recorder that take too long for the test suite. Each module is a command of its own."""
