"""The launcher, which runs inside a batch job as the script's parent process, and `srun`.

This directory is sent with the job as one zip file, so that workers of any version can run it. It
imports only the standard library, and must run on Python 3.9.

Each node has one launcher. `srun` talks to the first node's launcher over a Unix socket. That
launcher places the step, and relays messages to and from the launchers of the other nodes.
"""
