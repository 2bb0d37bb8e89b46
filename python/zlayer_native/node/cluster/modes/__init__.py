"""The start of a cluster, one file for each mode."""
