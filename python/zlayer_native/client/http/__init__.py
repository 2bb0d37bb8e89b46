"""The client of the HTTP API: which server to ask, with which secret, and how."""
