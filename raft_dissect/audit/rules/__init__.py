"""The audit's rules, one module per rule group: their declarations and the code that checks them."""
