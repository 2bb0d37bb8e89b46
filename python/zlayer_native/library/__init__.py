"""The library: `Client`, values, locks, elections and replicated objects.

    client.py    `Client`, which enrols and connects
    access.py    `ClusterAccess`: the calls of a client and of a worker
    values/      keys and values, watches and mirrors
    locks/       locks and elections
    replicated/  replicated objects, on top of values
    discovery/   nodes and endpoints, as a client reads and watches them
    blocking/    all of these without asyncio

It imports nothing that declares or runs services and jobs, and nothing of the HTTP API. `Cluster`,
`Worker` and `connect` are built on it. Programs import its names from `zlayer_native`.
"""
