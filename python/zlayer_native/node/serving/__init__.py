"""What runs beside a server's core, in the daemon or in a program: the HTTP API and the backups."""
