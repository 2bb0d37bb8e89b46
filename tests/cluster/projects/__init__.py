"""Projects on a real cluster."""
