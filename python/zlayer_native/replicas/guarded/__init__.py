"""Replicas that are processes under the guard."""
