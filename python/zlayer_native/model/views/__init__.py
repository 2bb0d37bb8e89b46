"""`cluster.jobs`, and the values that it returns."""
