"""TLS in a capture: record parsing, key logs and decryption."""
