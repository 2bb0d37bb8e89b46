"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from typing import Any, Unpack

import zlayer_native.client.remote.projects as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.projects import Project, ProjectSettings
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterProjects(ProcessBound):
    """The same as `zlayer_native.ClusterProjects`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterProjects = cluster.projects
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def create(self, name: str, **settings: Unpack[ProjectSettings]) -> Project:
        """Create a project, with settings such as `quota={"gpu": 4, "memory": "1TiB"}`."""
        return self._loop.run(self._inner.create(name, **settings))

    def update(self, name: str, **settings: Unpack[ProjectSettings]) -> Project:
        """Change some settings. None removes a setting, or one limit of the quota."""
        return self._loop.run(self._inner.update(name, **settings))

    def list(self) -> Sequence[Project]:
        """Return the projects. A project's token sees only its own."""
        return self._loop.run(self._inner.list())

    def get(self, name: str) -> Project:
        """Return a project's settings, and what is in it."""
        return self._loop.run(self._inner.get(name))

    def remove(self, name: str) -> None:
        """Remove a project; the values below `NAME/` are kept."""
        self._loop.run(self._inner.remove(name))
