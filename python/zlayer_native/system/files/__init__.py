"""Files and folders: private ones, whole ones, and those that others can change meanwhile."""
