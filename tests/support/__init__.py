"""Everything that is not a test: `build/` makes input, `drive/` runs the program, `rig/` runs real clusters."""
