"""Live analysis: the loop that reads packets as they arrive, and the views that present its results."""
