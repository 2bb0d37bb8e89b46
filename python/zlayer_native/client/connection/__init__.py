"""`Connection` and its parts, which `connect` and `Cluster` share."""
