"""Changes of nodes and services, each implemented once, for the HTTP API and `Cluster` alike.

The actor is who asks: events and versions record that name.
"""
