"""A server's scheduled backups."""
