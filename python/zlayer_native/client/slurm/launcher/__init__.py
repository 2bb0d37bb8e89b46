"""What runs inside the job of a batch script: its parent process, and `srun`.

The folder is sent with the job as one zip file, so that workers of any version can run it. It
imports only the standard library, and keeps to what Python 3.9 has.

Each node has one launcher. `srun` talks to that of the first node, over a Unix socket. That one
places the step, and passes its messages to and from the others, which have connected to it.
"""
