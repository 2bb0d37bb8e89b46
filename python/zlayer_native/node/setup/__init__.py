"""`zlayerd setup`: the accounts, folders, configuration and systemd units of a daemon."""
