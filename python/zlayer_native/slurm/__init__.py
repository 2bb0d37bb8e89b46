"""Runs Slurm batch scripts as jobs: parsing, submission, and the launcher on the node."""
