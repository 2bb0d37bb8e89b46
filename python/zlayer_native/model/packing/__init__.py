"""Packs a folder as an artifact: which files are included, and the resulting bytes."""
