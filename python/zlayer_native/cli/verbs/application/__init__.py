"""`zlayerd apply` and `zlayerd app`."""
