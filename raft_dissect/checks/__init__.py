"""Pass/fail checks of whole captures: an assertion for tests, and batch checks that produce one row per capture."""
