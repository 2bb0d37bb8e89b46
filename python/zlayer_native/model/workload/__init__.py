"""The keys that the service file and the job file share, one file for each group."""
