"""From a folder to an artifact: which files go in, and the bytes that they make."""
