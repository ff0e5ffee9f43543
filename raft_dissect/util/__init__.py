"""Helpers that hold no state of the pipeline, and import no other part of the package."""
