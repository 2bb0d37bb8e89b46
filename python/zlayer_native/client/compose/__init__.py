"""`zlayerd import`: service and job files from a Compose file.

`reading` asks Compose what the file means, and `importing` maps the answer. Each part of the
mapping takes the keys that it carries over out of a `Draft`; all that is left gets a note.
"""
