"""Reading of job files."""

from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services.reading import read_declared


def read_jobs(path: str) -> list[Job]:
    """Read and check the jobs of a file, a folder or standard input (`-`), as `read_services` does.

    Raises:
        ConfigError: the file can't be read, holds no job, or is invalid; a line for each problem.
    """
    return [declared.service for declared in read_declared([path], Job)]
