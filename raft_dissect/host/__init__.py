"""Direct evidence: inspects the local server and its host, and probes the other members. Draws no conclusions."""
