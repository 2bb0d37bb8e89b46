"""Where a worker puts a replica's identity, and where a `Client` in the replica finds it."""

#: The variable with the path of the replica's folder, which holds the two files.
VARIABLE = "REPLICA_IDENTITY"
IDENTITY_FILE = "identity.json"
SERVERS_FILE = "servers.json"
