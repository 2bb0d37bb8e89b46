"""Reads and watches of nodes, replicas and endpoints."""
