"""Volumes and host paths of replicas."""
