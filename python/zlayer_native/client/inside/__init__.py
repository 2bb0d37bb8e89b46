"""The client side of `exec`, `cp`, `port-forward`, `top` and job outputs. It loads no core."""
