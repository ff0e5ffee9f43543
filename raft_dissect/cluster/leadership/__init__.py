"""Terms, leaders, elections, leadership transfers and periods without a leader."""
