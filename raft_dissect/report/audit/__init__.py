"""Output formats for audit results (text, JSON, SARIF and JUnit), and a trace for formal verification."""
