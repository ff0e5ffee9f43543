"""Accuracy benchmark: inflict known faults on real clusters, and judge the diagnosis from every member's view."""
