"""Talking to a cluster: HTTP, streams, `connect`, `apply` and waits. Runs on any system."""
