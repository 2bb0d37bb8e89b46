"""Streams between a caller and a worker: their frames, and how a server opens one."""
