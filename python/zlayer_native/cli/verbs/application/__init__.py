"""`zlayerd apply`."""
