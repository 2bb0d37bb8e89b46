"""`zlayerd upgrade`: installs a wheel on every machine of a cluster, in a safe order."""
