"""Replicas on this machine: receives their assignments, runs them, and reports their state."""
