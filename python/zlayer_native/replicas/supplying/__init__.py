"""What a replica gets before its start: secrets, identity, needs and its root folder."""
