"""The model of jobs: the job file, the core's spec, runs and their output.

Importing this package loads none of its modules, so that `zlayerd run` starts without pydantic.
"""
