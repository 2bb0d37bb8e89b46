"""Replicas that are handlers of the program that embeds the worker."""
