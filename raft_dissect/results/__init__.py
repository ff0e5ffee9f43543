"""Builds the `Report` of a capture from facts and findings; `report/` renders it."""
