"""Tar archives of folders, for copies, outputs and volumes."""
