"""The values that a cluster returns: nodes, services, jobs and their health."""
