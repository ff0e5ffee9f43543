"""`health --local` and `health --probe` at each member of real clusters, healthy and faulty."""
