"""A data folder that several processes have open: its lock, its sockets, and who serves it.

A guest loads this package first, so it imports nothing of a server.
"""
