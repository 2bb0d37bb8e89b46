"""`zlayerd import`: converts a Compose file into service and job files.

`reading` runs Compose to resolve the file, and `importing` converts the result. Each converter
removes the keys that it handles from a `Draft`; every key that remains gets a note.
"""
