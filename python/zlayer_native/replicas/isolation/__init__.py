"""Keeps a hang or an error in one replica's work from affecting the others."""
