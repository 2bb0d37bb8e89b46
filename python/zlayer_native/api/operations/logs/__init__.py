"""Reads the logs of replicas from their workers, and merges them by time."""
