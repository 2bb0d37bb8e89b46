"""The server's HTTP port: its listener, TLS, and the limits on connections."""
