"""Helpers that hold no pipeline state and import nothing from the rest of the package."""
