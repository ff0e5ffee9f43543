"""Programs for development and packaging. Run them from the root of a checkout."""
