"""Reading of job files."""

from __future__ import annotations

from zlayer_native.applications.order import Cycle, in_order
from zlayer_native.errors import ConfigError
from zlayer_native.jobs.declaration import Job
from zlayer_native.services.reading import Declared, read_declared


def read_jobs(path: str) -> list[Job]:
    """Read and check the jobs of a file, a folder or standard input (`-`), as `read_services` does.

    Each job comes after those that it needs.

    Raises:
        ConfigError: the file can't be read, holds no job, or is invalid; a line for each problem.
    """
    return [declared.service for declared in read_in_order([path])]


def read_in_order(paths: list[str]) -> list[Declared[Job]]:
    """Read jobs in the order in which to apply them; raises as `read_jobs`."""
    read = {one.service.name: one for one in read_declared(paths, Job)}
    try:
        return [read[name] for name in in_order({job.name: job.needs for job, _ in read.values()})]
    except Cycle as cycle:
        _, places = read[cycle.names[0]]
        raise ConfigError(f"{places[('name',)]}: needs: {cycle}") from None
