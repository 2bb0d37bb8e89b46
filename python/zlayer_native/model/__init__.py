"""Code shared by servers, workers and clients: service and job files, views, and readers.

It runs on any operating system.
"""
