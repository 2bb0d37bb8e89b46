"""A cluster inside a Python process: members, leader, services, locks, elections, keys, values.

async with Cluster.open(config) as cluster:
await cluster.wait_ready()
"""
