"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from typing import Any

import zlayer_native.client.connection.applications as original
from zlayer_native._public import public_blocking
from zlayer_native.client.connection.service_output import OutputLine
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.applications import ApplicationSummary, ApplicationView, Release
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterApps(ProcessBound):
    """The same as `zlayer_native.ClusterApps`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterApps = cluster.apps
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def list(self, *, all_projects: bool = False) -> Sequence[ApplicationSummary]:
        """Return the project's applications, sorted by name."""
        return self._loop.run(self._inner.list(all_projects=all_projects))

    def status(self, name: str) -> ApplicationView:
        """Return an application with its releases, and its services and jobs."""
        return self._loop.run(self._inner.status(name))

    def logs(
        self,
        name: str,
        *,
        follow: bool = False,
        since: Duration | None = None,
        tail: int | None = None,
    ) -> ClosableIterator[OutputLine]:
        """Yield the output of its services, and of the newest run of each of its jobs."""
        return self._loop.each(self._inner.logs(name, follow=follow, since=since, tail=tail))

    def wait(
        self, name: str, release: int | None = None, timeout: Duration | None = None
    ) -> Release:
        """Wait until a release, by default the newest, has succeeded and has pruned."""
        return self._loop.run(self._inner.wait(name, release, timeout))

    def rollback(
        self,
        name: str,
        to: int | None = None,
        *,
        wait: bool = False,
        timeout: Duration | None = None,
        force: bool = False,
    ) -> int:
        """Make a release with the declarations of an earlier one, and return its number."""
        return self._loop.run(
            self._inner.rollback(name, to, wait=wait, timeout=timeout, force=force)
        )

    def remove(
        self, name: str, *, wait: bool = False, timeout: Duration | None = None, force: bool = False
    ) -> Sequence[str]:
        """Remove an application with its services and jobs, and return their names."""
        return self._loop.run(self._inner.remove(name, wait=wait, timeout=timeout, force=force))
