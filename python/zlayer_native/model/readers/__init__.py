"""Readers of YAML, TOML and JSON that record the line of each value."""
