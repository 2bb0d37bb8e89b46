"""Files and folders: private files, atomic writes, and folders that others can change."""
