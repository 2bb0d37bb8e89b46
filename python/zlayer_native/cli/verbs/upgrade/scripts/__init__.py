"""Programs that `zlayerd upgrade` runs on each machine, as root."""
