"""The server's and the worker's process: start, signals, reload and logging."""
