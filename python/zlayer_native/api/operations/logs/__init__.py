"""Reads the logs of replicas from their workers, and merges them by time.

A *piece* is a chunk of text that one replica wrote to one stream. A *part* is one response to a
client: a batch of pieces, with the cursors from which to continue. A *brief* part has a lower size
limit, for browsers. A replica is identified by its *fence* (fencing token).
"""
