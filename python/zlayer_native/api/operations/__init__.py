"""The operations on a cluster, each implemented once for both the HTTP API and `Cluster`.

The *actor* is the caller's name, which events and versions record.
"""
