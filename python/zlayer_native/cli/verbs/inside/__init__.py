"""Verbs that reach into replicas."""
