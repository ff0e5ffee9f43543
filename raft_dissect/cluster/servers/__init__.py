"""Server identity: ids, addresses, restarts, duplicates and release compatibility."""
