"""`squeue`, `sacct`, `scancel`, `scontrol` and `sinfo`: views of jobs and nodes, with no state.

Each command's module has its `SYNTAX`, and a `run` that returns the lines of its output.
"""
