"""Services and jobs that are applied together: their files, and their order."""
