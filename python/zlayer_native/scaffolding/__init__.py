"""`zlayerd new`: a first service or job file, from the files of a project."""
