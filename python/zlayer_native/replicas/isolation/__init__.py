"""Keeps a hang or an error in the work for one replica away from all others."""
