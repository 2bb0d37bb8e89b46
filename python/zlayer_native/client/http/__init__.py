"""The HTTP client: selecting servers and credentials, sending requests, and reading streams."""
