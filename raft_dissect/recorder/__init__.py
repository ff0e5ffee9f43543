"""The flight recorder: a ring of recent packets on disk, and a bundle of capture and reports for each incident."""
