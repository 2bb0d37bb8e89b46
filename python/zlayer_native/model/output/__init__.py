"""Reads the output of services and runs in batches ("parts"), as lines and notes about gaps."""
