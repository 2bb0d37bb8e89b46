"""Programs that `zlayerd upgrade` sends to each machine as source code, and runs there as root."""
