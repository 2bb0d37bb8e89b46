"""Identities: the cluster's CA, bootstrap tokens, requests, certificates, and their files.

This package uses no sockets and no cluster state, and never puts a key or a token into a message, a
log or a repr.
"""
