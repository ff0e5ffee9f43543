"""Transport-level evidence that accumulates during a capture. `streams` records it, and later stages query it."""
