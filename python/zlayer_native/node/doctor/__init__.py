"""`zlayerd doctor`: checks this machine, and its daemons' systemd units, keys and network."""
